//! Finds the topics and queues that a file uses but does not declare, so that tests can have them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Resource, Rollout};
use crate::config::key::Key;
use crate::config::listing::{ACCOUNTS, DEFAULT_ACCOUNT, SUBSCRIPTIONS, TOPICS};

const QUEUES: &str = "queues";

/// Returns plain resources in place of the missing ones, with the accounts that they need.
pub(super) fn find(resources: &BTreeMap<Key, Resource>) -> BTreeMap<Key, Resource> {
    let accounts = BTreeSet::from_iter(resources.keys().map(|key| key.account.as_deref()));
    let mut stand_ins = BTreeMap::new();

    for (user_key, user) in resources {
        let mut needed = Vec::from_iter(account_of(user_key));
        for (kind, name) in references(user_key, &user.body) {
            let key = Key::parse(user_key.account.as_deref(), kind, name);
            if resources.contains_key(&key) {
                continue;
            }
            if kind == QUEUES && key.account != user_key.account {
                needed.push(open_policy(&key, &accounts));
            }
            needed.extend(account_of(&key));

            // A dead-letter queue has the kind of its source.
            match user.body.get("kind") {
                Some(queue_kind) if kind == QUEUES => {
                    needed.push((key, json!({ "kind": queue_kind })));
                }
                _ => needed.push((key, json!({}))),
            }
        }

        needed.retain(|(key, _)| !resources.contains_key(key));
        for (key, body) in needed {
            if body.get("kind").is_some() || !stand_ins.contains_key(&key) {
                stand_ins.insert(key, stand_in(body, user));
            }
        }
    }
    stand_ins
}

/// Builds a resource whose errors are reported at its `user`.
fn stand_in(body: Value, user: &Resource) -> Resource {
    Resource {
        source: user.source.clone(),
        ..Resource::plain(body, Rollout::Switch)
    }
}

fn account_of(key: &Key) -> Option<(Key, Value)> {
    Some((Key::new(None, ACCOUNTS, key.account.as_ref()?), json!({})))
}

/// Lets the topics of `accounts` deliver to a queue.
fn open_policy(queue: &Key, accounts: &BTreeSet<Option<&str>>) -> (Key, Value) {
    let numbers = accounts
        .iter()
        .map(|account| account.unwrap_or(DEFAULT_ACCOUNT));
    let principals = Vec::from_iter(numbers.map(|number| format!("topic/{number}:*")));

    let key = Key::new(queue.account.as_deref(), "queue_policies", &queue.name);
    let statement = json!({"principals": principals, "actions": ["queue:send"]});
    (key, json!({ "statements": [statement] }))
}

/// Returns the kind and name of each topic and queue that a resource needs.
pub(super) fn references<'r>(key: &'r Key, body: &'r Value) -> Vec<(&'static str, &'r str)> {
    let mut names = Vec::new();
    let mut destinations = Vec::new();
    match key.kind.as_str() {
        SUBSCRIPTIONS => {
            names.extend(key.name.split_once('/').map(|(topic, _)| (TOPICS, topic)));
            destinations.push(&body["to"]);
            if let Some(named) = body["to"]["destinations"].as_object() {
                destinations.extend(named.values());
            }
        }
        "links" => {
            names.extend(body["dead_letter"].as_str().map(|queue| (QUEUES, queue)));
            destinations.push(&body["local"]);
        }
        QUEUES => {
            destinations.extend([&body["dead_letter"], &body["push"], &body["push"]["reply"]]);
        }
        "schedules" => destinations.push(&body["to"]),
        "notifiers" => destinations.push(body),
        "queue_policies" => names.push((QUEUES, key.name.as_str())),
        "topic_policies" => names.push((TOPICS, key.name.as_str())),
        _ => {}
    }

    for destination in destinations {
        names.extend(destination["queue"].as_str().map(|queue| (QUEUES, queue)));
        names.extend(destination["topic"].as_str().map(|topic| (TOPICS, topic)));
    }
    names
}

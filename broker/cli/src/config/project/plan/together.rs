//! Handles the changes of a plan that affect each other. A *new reader* is a subscription or an
//! outbound link that the plan creates, or a subscription that gets a new version.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::Project;
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::merge::VersionState;

/// Returns the topic that `item` reads, if `item` is a new reader.
fn topic_of_new_reader(item: &Item) -> Option<Key> {
    let topic = match item.key.kind.as_str() {
        SUBSCRIPTIONS if item.action == Action::Create || item.merge.writes(VERSION) => {
            item.key.name.split_once('/')?.0
        }
        "links" if item.action == Action::Create && item.result.get("direction") == "outbound" => {
            item.result.get("local")["topic"].as_str()?
        }
        _ => return None,
    };
    Some(Key::new(item.key.account.as_deref(), TOPICS, topic))
}

/// The project's topics and subscriptions through which events reach each topic.
pub(super) struct Upstream(BTreeMap<Key, Vec<Key>>);

impl Upstream {
    pub(super) fn new(project: &Project) -> Self {
        let mut feeders = BTreeMap::<Key, Vec<Key>>::new();
        let resources = project.resources.iter();
        for (key, resource) in resources.filter(|(key, _)| key.kind == SUBSCRIPTIONS) {
            let topic = |name: &str| Key::new(key.account.as_deref(), TOPICS, name);
            let to = &resource.body["to"];
            let named_destinations = to["destinations"].as_object().into_iter().flatten();
            let destinations = named_destinations.map(|(_, to)| to).chain([to]);
            for name in destinations.filter_map(|it| it["topic"].as_str()) {
                let source = key.name.split_once('/').map(|(name, _)| topic(name));
                let entry = feeders.entry(topic(name)).or_default();
                entry.extend(source.into_iter().chain([key.clone()]));
            }
        }
        Self(feeders)
    }

    /// Returns the topics and subscriptions upstream of the new readers among `items`. A reader may
    /// rely on the file's versions of those, for example to redact a field before it gets an event.
    pub(super) fn needed_by<'i>(&self, items: impl IntoIterator<Item = &'i Item>) -> BTreeSet<Key> {
        let mut pending = Vec::from_iter(items.into_iter().filter_map(topic_of_new_reader));
        let mut upstream = BTreeSet::new();
        while let Some(key) = pending.pop() {
            if !upstream.contains(&key)
                && let Some(feeders) = self.0.get(&key)
            {
                pending.extend(feeders.iter().cloned());
            }
            upstream.insert(key);
        }
        upstream
    }
}

/// Blocks the new readers that may rely on a version of the file that is not in force.
pub(super) fn block_on_upstream(items: &mut [Item], project: &Project) {
    let key_and_state = |it: &Item| Some((it.key.clone(), it.merge.version_state?));
    let not_in_force = Vec::from_iter(items.iter().filter_map(key_and_state));
    let upstream = Upstream::new(project);
    for item in items {
        let needed = upstream.needed_by([&*item]);
        if let Some((key, version_state)) = not_in_force.iter().find(|(it, _)| needed.contains(it))
        {
            let (exit, state) = match version_state {
                VersionState::OnTrial => {
                    (Exit::Running, "is still on trial: repeat the command later")
                }
                VersionState::RolledBack => (Exit::Unsafe, "was rolled back: fix or revert it"),
            };
            let detail = format!("it may rely on the file's version of {key}, which {state}");
            item.block(exit, "upstream_not_in_force", detail);
        }
    }
}

/// Notes what is lost if a deletion and a creation are meant as a rename.
pub(super) fn note_renames(items: &mut [Item]) {
    // A rename keeps the account, the kind, and the topic of a subscription.
    let scope = |key: &Key| {
        let topic = key.name.split_once('/').map(|(topic, _)| topic.to_owned());
        (key.account.clone(), key.kind.clone(), topic)
    };
    let creations = items.iter().filter(|it| it.action == Action::Create);
    let creation_scopes = BTreeSet::from_iter(creations.map(|it| scope(&it.key)));
    let deletions = items.iter_mut().filter(|it| it.action == Action::Delete);
    for item in deletions.filter(|it| creation_scopes.contains(&scope(&it.key))) {
        let effect = match item.key.kind.as_str() {
            "queues" => "its messages and consumers do not move: keep both until it is drained",
            SUBSCRIPTIONS => "both deliver until it is deleted, so some events arrive twice",
            _ => continue,
        };
        item.notes.push(format!("if this is a rename, {effect}"));
    }
}

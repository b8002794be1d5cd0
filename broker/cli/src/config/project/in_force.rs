//! Finds out whether the users of a lookup agree on its version.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use super::pins;
use crate::client::Client;
use crate::client::lookups::{self, Lookup, LookupUser};
use crate::config::key::{Key, in_account};
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};

/// The most users that are named for one version.
const NAMED_MAX: usize = 3;

/// The versions of one lookup that are in force, each with a resource that pins it.
pub(super) struct Pinned {
    name: String,
    pins: BTreeSet<(Key, String)>,
}

/// Returns the subscription, topic or link that has a pin.
pub(super) fn user_key(account: Option<&str>, user: &LookupUser) -> Key {
    match (&user.link, &user.subscription) {
        (Some(link), _) => Key::new(account, "links", link),
        (_, Some(name)) => Key::new(account, SUBSCRIPTIONS, &format!("{}/{name}", user.topic)),
        _ => Key::new(account, TOPICS, &user.topic),
    }
}

impl Pinned {
    pub(super) fn new(key: &Key, lookup: &Lookup) -> Self {
        let current = lookup.users.iter().filter(|user| user.role == "current");
        let pins =
            current.map(|user| (user_key(key.account.as_deref(), user), user.version.clone()));
        Self {
            name: key.name.clone(),
            pins: pins.collect(),
        }
    }

    /// Gives a resource the pins in `body`.
    pub(super) fn set(&mut self, user: &Key, body: &Value) {
        self.pins.retain(|(key, _)| key != user);
        for (name, version) in pins::of(body) {
            if name == self.name {
                self.pins.insert((user.clone(), version.to_owned()));
            }
        }
    }

    /// Lists the versions with their users, if there are several.
    pub(super) fn disagreement(&self) -> Option<String> {
        let mut users_by_version = BTreeMap::<&str, Vec<String>>::new();
        for (user, version) in &self.pins {
            users_by_version
                .entry(version)
                .or_default()
                .push(user.to_string());
        }

        let mut parts = Vec::new();
        for (version, users) in users_by_version {
            let named = users[..users.len().min(NAMED_MAX)].join(", ");
            parts.push(match users.len().saturating_sub(NAMED_MAX) {
                0 => format!("{version} in {named}"),
                more => format!("{version} in {named} and {more} more"),
            });
        }
        (parts.len() > 1).then(|| parts.join("; "))
    }
}

/// Asks the broker, and returns a sentence if a lookup has several versions in force.
pub(super) async fn check(client: &mut Client, key: &Key) -> Result<Option<String>> {
    let show = async |client: &mut Client| lookups::show(client, &key.name).await;
    let lookup = in_account(client, key.account.as_ref(), show).await?;
    let versions = lookup.and_then(|lookup| Pinned::new(key, &lookup).disagreement());
    Ok(versions.map(|versions| format!("{key} has several versions in force: {versions}")))
}

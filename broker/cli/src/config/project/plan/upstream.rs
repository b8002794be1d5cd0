//! Follows the paths on which events reach a topic.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};

/// The topics and subscriptions that feed each topic directly.
pub(super) struct Upstream(BTreeMap<Key, Vec<Key>>);

impl Upstream {
    /// Builds the graph from resources, each with a value that has a subscription's `to`.
    pub(super) fn new<'r>(resources: impl Iterator<Item = (&'r Key, &'r Value)>) -> Self {
        let mut feeders = BTreeMap::<Key, Vec<Key>>::new();
        for (key, version) in resources.filter(|(key, _)| key.kind == SUBSCRIPTIONS) {
            let topic = |name: &str| Key::new(key.account.as_deref(), TOPICS, name);
            for name in destinations(version).filter_map(|to| to["topic"].as_str()) {
                let source = key.name.split_once('/').map(|(name, _)| topic(name));
                let entry = feeders.entry(topic(name)).or_default();
                entry.extend(source.into_iter().chain([key.clone()]));
            }
        }
        Self(feeders)
    }

    /// Returns `topics`, and all topics and subscriptions through which events reach them.
    pub(super) fn of(&self, topics: impl IntoIterator<Item = Key>) -> BTreeSet<Key> {
        let mut pending = Vec::from_iter(topics);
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

/// Returns each `{queue}` or `{topic}` to which a version delivers.
pub(super) fn destinations(version: &Value) -> impl Iterator<Item = &Value> {
    let to = &version["to"];
    match to["destinations"].as_object() {
        Some(named) => Vec::from_iter(named.values()).into_iter(),
        None => vec![to].into_iter(),
    }
}

//! The changes of a plan that affect each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::Project;
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::merge::Standing;

/// The topic whose events a new or changed resource starts to pass on.
fn source(item: &Item) -> Option<Key> {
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
    pub(super) fn of(project: &Project) -> Self {
        let mut feeders = BTreeMap::<Key, Vec<Key>>::new();
        let all = project.resources.iter();
        for (key, resource) in all.filter(|it| it.0.kind == SUBSCRIPTIONS) {
            let topic = |name: &str| Key::new(key.account.as_deref(), TOPICS, name);
            let to = &resource.body["to"];
            let named = to["destinations"].as_object().into_iter().flatten();
            for name in named
                .map(|it| it.1)
                .chain([to])
                .filter_map(|it| it["topic"].as_str())
            {
                let own = key.name.split_once('/').map(|it| topic(it.0));
                let entry = feeders.entry(topic(name)).or_default();
                entry.extend(own.into_iter().chain([key.clone()]));
            }
        }
        Self(feeders)
    }

    /// The versions that the new readers among the items may rely on, such as for a redaction. No
    /// event of another version than the file's may reach those readers.
    pub(super) fn of_readers<'i>(
        &self,
        items: impl IntoIterator<Item = &'i Item>,
    ) -> BTreeSet<Key> {
        let mut open = Vec::from_iter(items.into_iter().filter_map(source));
        let mut found = BTreeSet::new();
        while let Some(key) = open.pop() {
            let feeders = self.0.get(&key).filter(|_| !found.contains(&key));
            open.extend(feeders.into_iter().flatten().cloned());
            found.insert(key);
        }
        found
    }
}

/// Stops the new readers that may rely on a version of the file that is not in force.
pub(super) fn await_upstream(items: &mut [Item], project: &Project) {
    let open = items
        .iter()
        .filter_map(|it| Some((it.key.clone(), it.merge.standing?)));
    let (open, upstream) = (Vec::from_iter(open), Upstream::of(project));
    for item in items {
        let needed = upstream.of_readers([&*item]);
        if let Some((key, standing)) = open.iter().find(|it| needed.contains(&it.0)) {
            let (exit, state) = match standing {
                Standing::OnTrial => (Exit::Running, "is still on trial: repeat the command later"),
                Standing::RolledBack => (Exit::Unsafe, "was rolled back: fix or revert it"),
            };
            let detail = format!("it may rely on the file's version of {key}, which {state}");
            item.block(exit, "upstream_not_in_force", detail);
        }
    }
}

/// A rename is a creation and a deletion. This notes what it does not carry over.
pub(super) fn note_renames(items: &mut [Item]) {
    let scope = |key: &Key| {
        let topic = key.name.split_once('/').map(|it| it.0.to_owned());
        (key.account.clone(), key.kind.clone(), topic)
    };
    let created = items.iter().filter(|it| it.action == Action::Create);
    let created = BTreeSet::from_iter(created.map(|it| scope(&it.key)));
    let deleted = items.iter_mut().filter(|it| it.action == Action::Delete);
    for item in deleted.filter(|it| created.contains(&scope(&it.key))) {
        let effect = match item.key.kind.as_str() {
            "queues" => "its messages and consumers do not move: keep both until it is drained",
            SUBSCRIPTIONS => "both deliver until it is deleted, so some events arrive twice",
            _ => continue,
        };
        item.notes.push(format!("if this is a rename, {effect}"));
    }
}

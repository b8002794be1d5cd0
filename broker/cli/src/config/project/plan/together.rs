//! Handles the changes of a plan that affect each other. A *new reader* is a subscription or an
//! outbound link that the plan creates, or a subscription that gets a new version.

use std::collections::BTreeSet;

use super::routing::source_topic;
use super::upstream::{Upstream, destinations};
use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::Project;
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::merge::VersionState;

/// Returns the topic that `item` reads, if `item` is a new reader. It may rely on the file's
/// versions upstream, for example to redact a field before it gets an event.
pub(super) fn topic_of_new_reader(item: &Item) -> Option<Key> {
    let is_new = item.action == Action::Create || item.merge.writes(VERSION);
    if !is_new || item.key.kind == TOPICS {
        return None;
    }
    source_topic(&item.key, &item.result)
}

/// Blocks the new readers that may rely on a version of the file that is not in force.
pub(super) fn block_on_upstream(items: &mut [Item], project: &Project) {
    let key_and_state = |item: &Item| Some((item.key.clone(), item.merge.version_state?));
    let not_in_force = Vec::from_iter(items.iter().filter_map(key_and_state));
    let upstream = Upstream::new(project.bodies());

    for item in items {
        let needed = upstream.of(topic_of_new_reader(item));
        if let Some((key, version_state)) =
            not_in_force.iter().find(|(key, _)| needed.contains(key))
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

/// Notes that the deletions wait, if a version of the file is not in force at once.
pub(super) fn note_postponed_deletions(items: &mut [Item]) {
    let Some(pending) = items.iter().find(|item| item.delays_deletions()) else {
        return;
    };

    let note = format!(
        "it stays until the file's version of {} is in force",
        pending.key
    );
    for item in items
        .iter_mut()
        .filter(|item| item.action == Action::Delete && !item.is_retired_first())
    {
        item.notes.push(note.clone());
    }
}

/// Notes the deleted queues and topics that a rollback of the plan's changes would need.
pub(super) fn note_deleted_destinations(items: &mut [Item]) {
    let mut needed = BTreeSet::new();
    let replaced = items
        .iter()
        .filter(|item| item.action != Action::Delete && item.merge.writes(VERSION));
    for item in replaced {
        let versions = item.current.iter().map(|stored| stored.fields.get(VERSION));
        for to in versions.flat_map(destinations) {
            for (member, kind) in [("queue", "queues"), ("topic", TOPICS)] {
                let account = item.key.account.as_deref();
                needed.extend(
                    to[member]
                        .as_str()
                        .map(|name| Key::parse(account, kind, name)),
                );
            }
        }
    }

    for item in items {
        if item.action == Action::Delete && needed.contains(&item.key) {
            let note = "once it is deleted, `millrace rollback` cannot restore the old routing: to \
                        keep that way back, remove it with a later apply";
            item.notes.push(note.to_owned());
        }
    }
}

/// Notes what is lost if a deletion and a creation are meant as a rename.
pub(super) fn note_renames(items: &mut [Item]) {
    let creations = items.iter().filter(|item| item.action == Action::Create);
    let creation_scopes = BTreeSet::from_iter(creations.map(|item| rename_scope(&item.key)));

    let deletions = items
        .iter_mut()
        .filter(|item| item.action == Action::Delete);
    for item in deletions.filter(|item| creation_scopes.contains(&rename_scope(&item.key))) {
        let effect = match item.key.kind.as_str() {
            "queues" => "its messages and consumers do not move: keep both until it is drained",
            SUBSCRIPTIONS if !item.is_retired_first() => {
                "both deliver until it is deleted, so until then events arrive twice"
            }
            _ => continue,
        };
        item.notes.push(format!("if this is a rename, {effect}"));
    }
}

/// Returns what a rename keeps: the account, the kind, and the topic of a subscription.
fn rename_scope(key: &Key) -> (Option<String>, String, Option<String>) {
    let topic = key.name.split_once('/').map(|(topic, _)| topic.to_owned());
    (key.account.clone(), key.kind.clone(), topic)
}

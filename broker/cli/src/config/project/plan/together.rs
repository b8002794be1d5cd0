//! The changes of a plan that affect each other.

use std::collections::BTreeSet;

use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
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

/// The topics that get new readers. These may rely on the file's admission, such as on a redaction,
/// so no event of another admission may reach them.
pub(super) fn topics_with_new_readers(items: &[Item]) -> BTreeSet<Key> {
    items.iter().filter_map(source).collect()
}

/// Stops the new readers of a topic in which the file's admission is not in force yet.
pub(super) fn await_admissions(items: &mut [Item]) {
    let open = items.iter().filter(|it| it.key.kind == TOPICS);
    let open = Vec::from_iter(open.filter_map(|it| Some((it.key.clone(), it.merge.standing?))));
    for item in items {
        let topic = source(item);
        if let Some((topic, standing)) = open.iter().find(|it| Some(&it.0) == topic.as_ref()) {
            let (exit, state) = match standing {
                Standing::OnTrial => (Exit::Running, "is still on trial: repeat the command later"),
                Standing::RolledBack => (Exit::Unsafe, "was rolled back: fix or revert it"),
            };
            let detail = format!("it may rely on the file's admission of {topic}, which {state}");
            item.block(exit, "admission_not_in_force", detail);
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

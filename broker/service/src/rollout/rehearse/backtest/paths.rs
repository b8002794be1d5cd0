//! Groups the edits of a backtest by operation and path.

use std::collections::BTreeSet;

use json_patch::PatchOperation;
use millrace_model::exact::lossless;
use millrace_model::rollout::backtest::{Edits, PathEdit};
use serde_json::Value;

use crate::rollout::rehearse::rehearsal::passage::Sent;

/// The maximum number of examples in a group.
pub(super) const EXAMPLES_MAX: usize = 10;

/// The maximum number of groups of each kind.
pub(super) const GROUPS_MAX: usize = 100;

/// The maximum size of the names in all groups of one kind. A plugin may name hundreds of
/// destinations.
pub(super) const NAMES_BYTES_MAX: usize = 64 << 10;

/// An event, or a timer that fired after it.
#[derive(Clone, Copy)]
pub(in crate::rollout) struct Example<'e> {
    pub(in crate::rollout) sequence: u64,
    pub(in crate::rollout) timer: Option<&'e str>,
}

impl Example<'_> {
    /// Counts the example in a group, and keeps it if the group has few.
    pub(super) fn count(self, count: &mut u64, examples: &mut Vec<u64>, timers: &mut Vec<String>) {
        *count += 1;
        if examples.len() < EXAMPLES_MAX {
            examples.push(self.sequence);
            timers.extend(self.timer.map(str::to_owned));
        }
    }
}

/// Counts each distinct edit between the outputs of two versions.
pub(super) fn add(edits: &mut Edits, event: Example<'_>, from: &[Sent<'_>], to: &[Sent<'_>]) {
    let mut path_bytes: usize = edits.paths.iter().map(|group| group.path.len()).sum();
    let mut has_ungrouped = false;

    for (op, path) in distinct_edits(from, to) {
        let existing = edits
            .paths
            .iter()
            .position(|group| group.op == op && group.path == path);
        let index = existing.unwrap_or(edits.paths.len());
        if existing.is_none() {
            if index == GROUPS_MAX || path_bytes + path.len() > NAMES_BYTES_MAX {
                has_ungrouped = true;
                continue;
            }
            path_bytes += path.len();
            edits.paths.push(PathEdit {
                op: op.to_owned(),
                path,
                ..PathEdit::default()
            });
        }

        let group = &mut edits.paths[index];
        event.count(&mut group.count, &mut group.examples, &mut group.timers);
    }

    if has_ungrouped {
        edits.other_paths += 1;
    }
}

/// Returns each operation and path in which a new output differs from its old one.
fn distinct_edits(from: &[Sent<'_>], to: &[Sent<'_>]) -> BTreeSet<(&'static str, String)> {
    let mut edits = BTreeSet::new();
    let mut last_compared = None;
    for (old, new) in pairs(from, to) {
        if old.delay_ms != new.delay_ms {
            edits.insert(("replace", "/delay_ms".to_owned()));
        }

        // Several destinations often get the same output, which is compared only once.
        let events = Some((old.event, new.event));
        if old.event != new.event && last_compared != events {
            last_compared = events;
            edits.extend(between(old.event, new.event));
        }
    }
    edits
}

/// Pairs the outputs for the same destination, and then the others in order.
fn pairs<'s, 'p>(from: &'s [Sent<'p>], to: &'s [Sent<'p>]) -> Vec<(&'s Sent<'p>, &'s Sent<'p>)> {
    let mut pairs = Vec::new();
    let mut unpaired_old = Vec::new();
    let mut unpaired_new = Vec::new();

    // Both lists are sorted by destination.
    let mut new_outputs = to.iter().peekable();
    for old in from {
        while let Some(new) = new_outputs.next_if(|new| new.to < old.to) {
            unpaired_new.push(new);
        }
        match new_outputs.next_if(|new| new.to == old.to) {
            Some(new) => pairs.push((old, new)),
            None => unpaired_old.push(old),
        }
    }
    unpaired_new.extend(new_outputs);

    pairs.extend(unpaired_old.into_iter().zip(unpaired_new));
    pairs
}

/// Returns the JSON Patch operations that turn one stored event into another, each with its
/// generalized path.
fn between(old: &[u8], new: &[u8]) -> Vec<(&'static str, String)> {
    let [before, after] = [old, new].map(|text| lossless::parse(text).unwrap_or_default());
    let operations = json_patch::diff(&before, &after).0.into_iter();
    let named = operations.map(|operation| {
        let op = match operation {
            PatchOperation::Add(_) => "add",
            PatchOperation::Remove(_) => "remove",
            _ => "replace",
        };
        (op, general(operation.path().as_str(), &before))
    });
    named.collect()
}

/// Replaces each array index in a JSON Pointer into `document` with `*`.
fn general(pointer: &str, document: &Value) -> String {
    let mut path = String::new();
    let mut parent = Some(document);
    for token in pointer.split('/').skip(1) {
        path.push('/');
        let is_index = parent.is_some_and(Value::is_array);
        path.push_str(if is_index { "*" } else { token });
        parent = parent.and_then(|value| value.pointer(&format!("/{token}")));
    }
    path
}

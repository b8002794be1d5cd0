//! Groups the edits of a backtest by operation and path.

use std::collections::BTreeSet;

use bytes::Bytes;
use json_patch::PatchOperation;
use millrace_model::exact::lossless;
use millrace_model::rollout::backtest::{Edits, PathEdit};
use serde_json::Value;

/// The maximum number of examples in a group.
pub(super) const EXAMPLES_MAX: usize = 10;

/// The maximum number of groups of each kind.
pub(super) const GROUPS_MAX: usize = 100;

/// The maximum size of the names in all groups of one kind. A plugin may name hundreds of
/// destinations.
pub(super) const NAMES_BYTES_MAX: usize = 64 << 10;

/// An event at one destination.
#[derive(Debug, PartialEq)]
pub(in crate::rollout) struct Sent<'p> {
    pub(in crate::rollout) to: &'p str,
    pub(in crate::rollout) event: &'p Bytes,
    pub(in crate::rollout) delay_ms: Option<u64>,
}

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
pub(super) fn add(all: &mut Edits, event: Example<'_>, from: &[Sent<'_>], to: &[Sent<'_>]) {
    let (mut edits, mut last) = (BTreeSet::new(), None);
    for (one, other) in pairs(from, to) {
        if one.delay_ms != other.delay_ms {
            edits.insert(("replace", "/delay_ms".to_owned()));
        }
        // Several destinations often get the same output.
        let both = Some((one.event, other.event));
        if one.event != other.event && std::mem::replace(&mut last, both) != both {
            edits.extend(between(one.event, other.event));
        }
    }
    let mut bytes: usize = all.paths.iter().map(|it| it.path.len()).sum();
    let mut has_other = false;
    for (op, path) in edits {
        let known = all
            .paths
            .iter()
            .position(|it| it.op == op && it.path == path);
        let at = known.unwrap_or(all.paths.len());
        if known.is_none() {
            if at == GROUPS_MAX || bytes + path.len() > NAMES_BYTES_MAX {
                has_other = true;
                continue;
            }
            bytes += path.len();
            all.paths.push(PathEdit {
                op: op.to_owned(),
                path,
                ..PathEdit::default()
            });
        }
        let group = &mut all.paths[at];
        event.count(&mut group.count, &mut group.examples, &mut group.timers);
    }
    all.other_paths += u64::from(has_other);
}

/// Pairs the outputs for the same destination, and then the others in order.
fn pairs<'s, 'p>(from: &'s [Sent<'p>], to: &'s [Sent<'p>]) -> Vec<(&'s Sent<'p>, &'s Sent<'p>)> {
    let (mut all, mut unpaired, mut left) = (Vec::new(), Vec::new(), Vec::new());
    // Both are sorted by destination.
    let mut others = to.iter().peekable();
    for one in from {
        left.extend(std::iter::from_fn(|| others.next_if(|it| it.to < one.to)));
        match others.next_if(|it| it.to == one.to) {
            Some(other) => all.push((one, other)),
            None => unpaired.push(one),
        }
    }
    all.extend(unpaired.into_iter().zip(left.into_iter().chain(others)));
    all
}

/// Returns the JSON Patch operations that turn one stored event into another, each with its
/// generalized path.
fn between(one: &[u8], other: &[u8]) -> Vec<(&'static str, String)> {
    let [before, after] = [one, other].map(|it| lossless::value(it).unwrap_or_default());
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
    let (mut path, mut parent) = (String::new(), Some(document));
    for token in pointer.split('/').skip(1) {
        path.push('/');
        let is_index = parent.is_some_and(Value::is_array);
        path.push_str(if is_index { "*" } else { token });
        parent = parent.and_then(|it| it.pointer(&format!("/{token}")));
    }
    path
}

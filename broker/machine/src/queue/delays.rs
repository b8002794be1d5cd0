//! The delayed entries of a queue.

use std::collections::BTreeSet;

use millrace_model::Timestamp;

use super::runs::Runs;
use super::time_index::{TimeIndex, TimeKey};

/// The delayed entries, by sequence and by due time.
///
/// Invariant: both indexes hold the same entries as the delay rows from the queue's head on.
#[derive(Debug, Default)]
pub(crate) struct Delays {
    entries: Runs,
    pub(super) ends: TimeIndex,
}

impl Delays {
    pub(crate) fn insert(&mut self, sequence: u64, due: Timestamp) {
        self.entries.insert(sequence);
        self.ends.insert((due, sequence));
    }

    pub(crate) fn remove(&mut self, sequence: u64, due: Timestamp) {
        let was_delayed = self.entries.remove(sequence);
        assert!(was_delayed, "entry {sequence} was delayed");
        self.ends.remove((due, sequence));
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.entries.contains(sequence)
    }

    pub(crate) fn first_sequence(&self) -> Option<u64> {
        self.entries.first()
    }

    /// Returns the first sequence from `from` on that is not delayed, so that scans can skip to it.
    pub(crate) fn next_absent(&self, from: u64) -> u64 {
        self.entries.next_absent(from)
    }

    pub(crate) fn sequences(&self, from: u64) -> impl Iterator<Item = u64> {
        self.entries.iter_from(from)
    }

    pub(crate) fn len(&self) -> u64 {
        self.entries.len()
    }

    pub(crate) fn is_consistent(&self, rows: &BTreeSet<TimeKey>) -> bool {
        self.len() == rows.len() as u64
            && rows.iter().all(|(_, sequence)| self.contains(*sequence))
            && self.ends.is_consistent(rows)
    }
}

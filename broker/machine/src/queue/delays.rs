//! The delayed entries of a queue.

use std::collections::BTreeSet;

use millrace_model::Timestamp;

use super::runs::Runs;
use super::time_index::{End, Ends};

/// Delayed entries: which they are, and which are ready next.
///
/// Invariants: both lists hold the same entries, and so do the rows of delays from the queue's head
/// on.
#[derive(Debug, Default)]
pub(crate) struct Delays {
    entries: Runs,
    pub(super) ends: Ends,
}

impl Delays {
    pub(crate) fn insert(&mut self, sequence: u64, due: Timestamp) {
        self.entries.insert(sequence);
        self.ends.insert((due, sequence));
    }

    pub(crate) fn remove(&mut self, sequence: u64, due: Timestamp) {
        let was_delayed = self.entries.remove(sequence);
        assert!(was_delayed, "a delay that ends had begun");
        self.ends.remove((due, sequence));
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.entries.contains(sequence)
    }

    pub(crate) fn first_sequence(&self) -> Option<u64> {
        self.entries.first()
    }

    /// The first sequence from `from` on that is not delayed: what lies between need not be read.
    pub(crate) fn past(&self, from: u64) -> u64 {
        self.entries.past(from)
    }

    /// Sequences from `from` on.
    pub(crate) fn sequences(&self, from: u64) -> impl Iterator<Item = u64> {
        self.entries.from(from)
    }

    pub(crate) fn len(&self) -> u64 {
        self.entries.len()
    }

    /// Whether memory has what the rows have.
    pub(crate) fn agree(&self, rows: &BTreeSet<End>) -> bool {
        self.len() == rows.len() as u64
            && rows.iter().all(|(_, sequence)| self.contains(*sequence))
            && self.ends.agree(rows)
    }
}

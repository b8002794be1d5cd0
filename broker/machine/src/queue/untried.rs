//! Finds the ready entries that were never received, in a queue without lanes.
//!
//! Most are fresh. Those that were delayed or released lie in `returned`, among the tried ones.

use std::collections::BTreeSet;

use millrace_model::{Fault, Tables};

use super::{Entry, Queue};

/// The entries of `returned` that may be untried, so that each tried one is read once. This is only
/// a cache: no outcome depends on it. `None` until a receive has asked for untried entries.
#[derive(Debug, Default)]
pub(super) struct Unexamined(Option<BTreeSet<u64>>);

impl Unexamined {
    pub(super) fn note_returned(&mut self, sequence: u64) {
        if let Some(sequences) = &mut self.0 {
            sequences.insert(sequence);
        }
    }

    pub(super) fn remove(&mut self, sequence: u64) {
        if let Some(sequences) = &mut self.0 {
            sequences.remove(&sequence);
        }
    }

    fn first(&mut self, returned: &BTreeSet<u64>) -> Option<u64> {
        let sequences = self.0.get_or_insert_with(|| returned.clone());
        sequences.first().copied()
    }
}

impl Queue {
    /// Returns the first ready entry that was never received.
    pub(super) fn next_untried(
        &mut self,
        tables: &dyn Tables,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        while let Some(sequence) = self.unexamined.first(&self.returned)
            && sequence < self.row.fresh
        {
            let entry = self.read(tables, sequence)?;
            if entry.receive_count == 0 {
                return Ok(Some((sequence, entry)));
            }
            self.unexamined.remove(sequence);
        }
        self.next_ready(tables, self.row.fresh)
    }
}

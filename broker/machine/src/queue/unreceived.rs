//! Finds the first ready entry that was never received, in a queue with lanes.
//!
//! Any number of retried entries can precede it, so the search resumes where it last stopped, and
//! passes each entry once. Only the queue's age depends on the result.

use millrace_model::{Fault, Tables, Timestamp};

use super::runs::Runs;
use super::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// The progress of the search.
///
/// Invariant: `ready` has exactly the ready entries below `searched_to` that were never received.
#[derive(Debug, Default)]
pub(super) struct Unreceived {
    searched_to: u64,
    ready: Runs,
    /// The sequence that was last found, and when that entry became ready.
    cached: Option<(u64, Timestamp)>,
}

impl Unreceived {
    /// Must be called when an entry's delay ends, or its lease is undone.
    pub(super) fn note_ready(&mut self, sequence: u64, entry: &Entry) {
        if sequence < self.searched_to && entry.receive_count == 0 {
            self.ready.insert(sequence);
        }
    }

    /// Must be called when an entry is leased or deleted.
    pub(super) fn note_gone(&mut self, sequence: u64) {
        self.ready.remove(sequence);
        self.cached.take_if(|(cached, _)| *cached == sequence);
    }

    /// Must be called when the rules change, since the format decides from when an entry waits.
    pub(super) fn forget_time(&mut self) {
        self.cached = None;
    }
}

impl Queue {
    /// Returns since when the first ready entry that was never received has been ready.
    pub(super) fn find_unreceived(
        &mut self,
        tables: &dyn Tables,
    ) -> Result<Option<Timestamp>, Fault> {
        let Some(first) = self.unreceived.ready.first() else {
            return self.search_unreceived(tables);
        };
        if let Some((sequence, since)) = self.unreceived.cached
            && sequence == first
        {
            return Ok(Some(since));
        }

        let since = self.ready_at(&self.read(tables, first)?);
        self.unreceived.cached = Some((first, since));
        Ok(Some(since))
    }

    /// Continues the search up to the next such entry, and returns since when it has been ready.
    fn search_unreceived(&mut self, tables: &dyn Tables) -> Result<Option<Timestamp>, Fault> {
        let end = self.receivable_end();
        let mut next = self.unreceived.searched_to.max(self.row.head);

        while let Some((sequence, entry)) = self.first_ready_in(tables, next, end)? {
            next = sequence + 1;
            if entry.receive_count == 0 {
                let since = self.ready_at(&entry);
                self.unreceived.searched_to = next;
                self.unreceived.ready.insert(sequence);
                self.unreceived.cached = Some((sequence, since));
                return Ok(Some(since));
            }
        }

        self.unreceived.searched_to = end;
        Ok(None)
    }

    /// Returns the first ready entry in `from..end`.
    fn first_ready_in(
        &self,
        tables: &dyn Tables,
        mut from: u64,
        end: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        loop {
            // Delays and leases are in memory, so they are skipped without a read.
            from = self.delays.next_absent(from);
            if from >= end {
                return Ok(None);
            }
            if self.leases.get(from).is_some() {
                from += 1;
                continue;
            }

            let rows = tables.scan(&keys::entry(self.id, from), &keys::entry(self.id, end), 1)?;
            let Some((key, value)) = rows.first() else {
                return Ok(None);
            };
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            if entry.lease.is_none() && !self.is_delayed(sequence) {
                return Ok(Some((sequence, entry)));
            }
            from = sequence + 1;
        }
    }
}

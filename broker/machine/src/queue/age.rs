//! Computes how long ready entries have waited for a consumer, not counting delays and leases.
//!
//! No index orders entries by that time, so only a few are examined. They include the one that has
//! waited longest, unless several delays ended out of order.

use millrace_model::{Fault, Feature, Tables, Timestamp};

use super::Queue;
use super::entry::Entry;

impl Queue {
    /// Returns the end of an entry's last delay or lease. Earlier formats lose it in a move.
    pub(crate) fn ready_again_at(&self, entry: &Entry) -> Option<Timestamp> {
        let is_kept = self.rules.format.has(Feature::FailingMessages);
        entry.due.filter(|_| is_kept)
    }

    /// Returns when a ready entry became ready.
    pub(super) fn ready_at(&self, entry: &Entry) -> Timestamp {
        self.ready_again_at(entry).unwrap_or(entry.enqueued_at)
    }

    /// Updates `waiting_since` at the end of a batch.
    pub(crate) fn update_age(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        if !self.rules.kind.has_lanes() && self.ready() > 0 {
            self.fill_window(tables)?;
        }
        self.update_waiting_since(tables)
    }

    /// Updates `waiting_since` without filling the window.
    pub(super) fn update_waiting_since(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        self.waiting_since = match self.ready() {
            0 => None,
            _ if self.rules.kind.has_lanes() => self.lanes_waiting_since(tables)?,
            _ => self.first_waiting_since(tables)?,
        };
        Ok(())
    }

    /// Examines the first ready entry and, if that is a retry, also the first fresh one.
    pub(super) fn first_waiting_since(
        &self,
        tables: &dyn Tables,
    ) -> Result<Option<Timestamp>, Fault> {
        let count = if self.rules.kind.has_lanes() { 2 } else { 1 };
        let mut sequences = self.ready_from(tables, 0, count)?;
        if sequences.first().is_some_and(|it| *it < self.row.fresh) {
            sequences.extend(self.ready_from(tables, self.row.fresh, 1)?);
        }
        self.earliest(tables, sequences)
    }

    /// Starts from the head, because finding the first ready entry among lanes takes a scan, which
    /// is too slow for each batch.
    fn lanes_waiting_since(&mut self, tables: &dyn Tables) -> Result<Option<Timestamp>, Fault> {
        let head = self.row.head;
        if self.may_be_in_transit(head) {
            return Ok(None);
        }
        let lane = match (self.leases.get(head), self.untouched) {
            (Some(entry), _) => entry.lane,
            (None, Some((known, since))) if known == head => return Ok(Some(since)),
            (None, _) => {
                let entry = self.read(tables, head)?;
                if entry.due.is_none() {
                    self.untouched = Some((head, entry.enqueued_at));
                    return Ok(Some(entry.enqueued_at));
                }
                entry.lane
            }
        };
        let lane = lane.expect("each entry of the queue has a lane");
        self.earliest(tables, self.longest_waiting(tables, lane)?)
    }

    fn earliest(&self, tables: &dyn Tables, ready: Vec<u64>) -> Result<Option<Timestamp>, Fault> {
        let mut earliest = None;
        for sequence in ready {
            let entry = match self.window.front().filter(|it| it.sequence == sequence) {
                Some(fresh) => fresh.clone().into(),
                None => self.read(tables, sequence)?,
            };
            earliest = earliest.into_iter().chain([self.ready_at(&entry)]).min();
        }
        Ok(earliest)
    }
}

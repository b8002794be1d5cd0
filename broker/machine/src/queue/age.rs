//! Computes how long ready entries have waited for a consumer, not counting delays and leases.
//!
//! No index orders entries by that time, so only a few are examined. They include the first one
//! that was never received, so the age rises while retries hold a queue up.

use millrace_model::{Fault, Feature, Tables, Timestamp};

use super::{Entry, Queue};

/// The queue's first entry, if it has been ready since it was accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadyHead {
    pub(super) sequence: u64,
    since: Timestamp,
}

impl Queue {
    /// Returns the end of an entry's last delay or lease. Formats before `FailingMessages` lose
    /// this time in a move, so they never use it.
    pub(crate) fn ready_again_at(&self, entry: &Entry) -> Option<Timestamp> {
        if self.rules.format.has(Feature::FailingMessages) {
            entry.due
        } else {
            None
        }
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
        self.unreceived_since = None;
        self.waiting_since = match self.ready() {
            0 => None,
            _ if self.rules.kind.has_lanes() => self.lanes_waiting_since(tables)?,
            _ => self.first_waiting_since(tables)?,
        };
        Ok(())
    }

    /// Returns when the first ready entry became ready. If that entry is a retry, a later one may
    /// have waited longer, so the first entry that was never received counts too.
    pub(super) fn first_waiting_since(
        &self,
        tables: &dyn Tables,
    ) -> Result<Option<Timestamp>, Fault> {
        let count = if self.rules.kind.has_lanes() { 2 } else { 1 };
        let mut sequences = self.ready_from(tables, 0, count)?;
        if sequences
            .first()
            .is_some_and(|first| *first < self.row.fresh)
        {
            sequences.extend(self.ready_from(tables, self.row.fresh, 1)?);
        }
        let since = self.min_ready_at(tables, sequences)?;

        // A queue with lanes has no `fresh` cursor, but the last batch has found that entry.
        Ok(since.into_iter().chain(self.unreceived_since).min())
    }

    /// Estimates the same time for a queue with lanes (keys or priorities). Starts from the queue's
    /// first entry, because finding the first ready one takes a scan, too slow for each batch.
    fn lanes_waiting_since(&mut self, tables: &dyn Tables) -> Result<Option<Timestamp>, Fault> {
        let head = self.row.head;
        if self.may_be_in_transit(head) {
            return Ok(None);
        }
        let lane = match (self.leases.get(head), self.ready_head) {
            (Some(entry), _) => entry.lane,
            (None, Some(cached)) if cached.sequence == head => return Ok(Some(cached.since)),
            (None, _) => {
                let entry = self.read(tables, head)?;
                if entry.due.is_none() {
                    let sequence = head;
                    let since = entry.enqueued_at;
                    self.ready_head = Some(ReadyHead { sequence, since });
                    return Ok(Some(since));
                }
                entry.lane
            }
        };
        let lane = lane.expect("each entry of the queue has a lane");
        let in_lanes = self.min_ready_at(tables, self.longest_waiting(tables, lane)?)?;
        self.unreceived_since = self.find_unreceived(tables)?;
        Ok(in_lanes.into_iter().chain(self.unreceived_since).min())
    }

    fn min_ready_at(
        &self,
        tables: &dyn Tables,
        ready: Vec<u64>,
    ) -> Result<Option<Timestamp>, Fault> {
        let mut earliest = None;
        for sequence in ready {
            let entry = match self
                .window
                .front()
                .filter(|fresh| fresh.sequence == sequence)
            {
                Some(fresh) => fresh.clone().into(),
                None => self.read(tables, sequence)?,
            };
            let ready_at = self.ready_at(&entry);
            earliest = Some(earliest.map_or(ready_at, |earliest| ready_at.min(earliest)));
        }
        Ok(earliest)
    }
}

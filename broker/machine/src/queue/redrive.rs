//! The view of a redrive on its dead-letter queue: entries in the order of their sequences.

use std::ops::Range;

use millrace_model::{Fault, Tables, Timestamp};

use super::Queue;
use super::entry::Entry;
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Whether a redrive may take an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Ready,
    /// It is ready, but an earlier entry of its FIFO key must go first.
    Blocked,
    /// It is leased or resting in a FIFO queue, and holds back later entries of its key.
    Held,
    /// It is leased, delayed or expired, and holds back nothing.
    Unavailable,
}

impl Queue {
    /// The first `limit` entries in a range of sequences, in any state. Ends at the gap of a move.
    pub(crate) fn entries_in(
        &self,
        tables: &dyn Tables,
        range: Range<u64>,
        limit: usize,
    ) -> Result<Vec<(u64, Entry)>, Fault> {
        let (from, until) = (range.start.max(self.row.head), range.end.min(self.reach()));
        if from >= until {
            return Ok(Vec::new());
        }
        let (from, until) = (keys::entry(self.id, from), keys::entry(self.id, until));
        let rows = tables.scan(&from, &until, limit)?;
        let entries = rows.iter().map(|(key, value)| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            Ok((sequence, Entry::decode(value)?))
        });
        entries.collect()
    }

    /// Ready entries from `retry_from` on were postponed, and must not be overtaken.
    pub(crate) fn availability(
        &self,
        tables: &dyn Tables,
        at: Timestamp,
        (sequence, entry): (u64, &Entry),
        retry_from: Option<u64>,
    ) -> Result<Availability, Fault> {
        let lane = entry.lane.filter(|_| self.rules.is_fifo());
        let is_out = entry.lease.is_some() || self.delays.contains(sequence);
        Ok(match lane {
            Some(_) if is_out && entry.receive_count > 0 => Availability::Held,
            _ if is_out || self.is_overdue(at, entry) => Availability::Unavailable,
            Some(lane) if self.has_predecessor(tables, (lane, sequence), retry_from)? => {
                Availability::Blocked
            }
            _ => Availability::Ready,
        })
    }

    /// Advances the start of the fresh entries past those that have left, so that later scans do
    /// not cross their tombstones.
    pub(crate) fn skip_removed(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let (fresh, reach) = (self.row.fresh, self.reach());
        if !self.rules.kind.has_lanes() && fresh < reach {
            let first = self.entries_in(tables, fresh..reach, 1)?.pop();
            self.row.fresh = first.map_or(reach, |(sequence, _)| sequence);
            self.window.cover(self.window.covered().max(self.row.fresh));
        }
        Ok(())
    }
}

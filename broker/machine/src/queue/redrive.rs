//! Lets a redrive walk over a dead-letter queue in the order of sequences.

use std::ops::Range;

use millrace_model::{Fault, Tables, Timestamp};

use super::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Whether a redrive may take an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Ready,
    /// Ready, but an earlier entry of its FIFO key must go first.
    Blocked,
    /// Leased or in its retry delay in a FIFO queue, so it blocks later entries of its key.
    Held,
    /// Leased, delayed or expired, but it blocks no other entry.
    Unavailable,
}

impl Queue {
    /// Returns the first `limit` entries in a range, in any state. While the queue moves here,
    /// stops before the entries in transit.
    pub(crate) fn entries_in(
        &self,
        tables: &dyn Tables,
        range: Range<u64>,
        limit: usize,
    ) -> Result<Vec<(u64, Entry)>, Fault> {
        let from = range.start.max(self.row.head);
        let until = range.end.min(self.receivable_end());
        if from >= until {
            return Ok(Vec::new());
        }

        let from_key = keys::entry(self.id, from);
        let until_key = keys::entry(self.id, until);
        let rows = tables.scan(&from_key, &until_key, limit)?;
        let entries = rows.iter().map(|(key, value)| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            Ok((sequence, Entry::decode(value)?))
        });
        entries.collect()
    }

    /// Returns whether a redrive may take an entry. Ready entries from `retry_from` on were
    /// postponed, and must not be overtaken.
    pub(crate) fn availability(
        &self,
        tables: &dyn Tables,
        at: Timestamp,
        sequence: u64,
        entry: &Entry,
        retry_from: Option<u64>,
    ) -> Result<Availability, Fault> {
        let fifo_lane = if self.rules.is_fifo() {
            entry.lane
        } else {
            None
        };
        let is_ready = entry.lease.is_none() && !self.delays.contains(sequence);
        Ok(match fifo_lane {
            Some(_) if !is_ready && entry.receive_count > 0 => Availability::Held,
            _ if !is_ready || self.is_overdue(at, entry) => Availability::Unavailable,
            Some(lane) if self.has_predecessor(tables, lane, sequence, retry_from)? => {
                Availability::Blocked
            }
            _ => Availability::Ready,
        })
    }

    /// Advances `row.fresh`, the first sequence that was never received, past removed entries, so
    /// that later scans do not cross their tombstones.
    pub(crate) fn skip_removed(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let fresh = self.row.fresh;
        let receivable_end = self.receivable_end();
        if !self.rules.kind.has_lanes() && fresh < receivable_end {
            let first = self.entries_in(tables, fresh..receivable_end, 1)?.pop();
            self.row.fresh = first.map_or(receivable_end, |(sequence, _)| sequence);
            self.window.cover(self.window.covered().max(self.row.fresh));
        }
        Ok(())
    }
}

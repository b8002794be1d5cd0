//! The figures of a queue, which are published for metrics and history.

use millrace_model::observe::metric::{QueueFigures, QueueState};
use millrace_model::{Fault, Tables, Timestamp};

use super::Queue;

/// The fill ratio of a full queue, in millionths.
const FULL: u64 = 1_000_000;

impl Queue {
    /// The figures, as of the last batch.
    pub(crate) fn figures(&self) -> QueueFigures {
        let coming = self.coming();
        let and = |counted: u64, coming: Option<u64>| counted + coming.unwrap_or(0);
        let state = QueueState {
            ready: and(self.ready() + self.held(), coming.map(|it| it.ready)),
            leased: and(self.leases.len(), coming.map(|it| it.leased)),
            delayed: and(self.delays.len(), coming.map(|it| it.delayed)),
            rewindable: self.row.acked.count,
            bytes: and(self.row.bytes, coming.map(|it| it.bytes)),
            fill: self.fill_ratio(),
            oldest: self
                .next
                .map_or(0, |(_, accepted_at)| accepted_at.0 / 1_000),
        };
        QueueFigures {
            state,
            totals: self.row.totals,
            ..QueueFigures::default()
        }
    }

    /// How full it is, in millionths.
    fn fill_ratio(&self) -> u64 {
        let share = |has: u64, most: Option<u64>| {
            most.map_or(0, |most| has.saturating_mul(FULL) / most.max(1))
        };
        let entries = share(self.row.entries + self.missing(), self.rules.entries_max);
        entries.max(share(self.row.bytes, self.rules.bytes_max))
    }

    /// Counts a request that sent something.
    pub(crate) fn note_send(&mut self, is_batch: bool) {
        self.row.totals.send(is_batch);
    }

    /// Notes which ready entry comes next, and when it was accepted: once a batch. In a queue with
    /// lanes the first entry stands for that, leased or not.
    pub(crate) fn note_next(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let has_lanes = self.rules.kind.has_lanes();
        if self.ready() == 0 {
            self.next = None;
            return Ok(());
        }
        if !has_lanes && self.returned.is_empty() {
            self.fill(tables)?;
        }
        let returned = self.returned.first().copied();
        let first = returned.or(self.arrived_head().filter(|_| has_lanes));
        let fresh = self.window.front();
        let fresh = fresh.map(|fresh| (fresh.sequence, fresh.enqueued_at));
        let fresh = fresh.filter(|(sequence, _)| first.is_none_or(|first| *sequence < first));
        self.next = match (fresh, first) {
            (None, Some(first)) => Some((first, self.accepted_at(tables, first)?)),
            (fresh, _) => fresh,
        };
        Ok(())
    }

    /// The head, unless a move has yet to bring it.
    fn arrived_head(&self) -> Option<u64> {
        Some(self.row.head).filter(|head| !self.is_missing(*head))
    }

    /// When an entry was accepted. Reads no row if the entry is the one cached in `next`.
    fn accepted_at(&self, tables: &dyn Tables, sequence: u64) -> Result<Timestamp, Fault> {
        match self.next {
            Some((known, accepted_at)) if known == sequence => Ok(accepted_at),
            _ => Ok(self.read(tables, sequence)?.enqueued_at),
        }
    }

    /// [`Queue::note_next`] for a queue of which nothing was looked at yet: reads a few rows.
    pub(super) fn open_next(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        if self.ready() == 0 {
            return Ok(());
        }
        let first = match self.rules.kind.has_lanes() {
            true => self.arrived_head(),
            false => self.ready_from(tables, 0, 1)?.first().copied(),
        };
        if let Some(first) = first {
            self.next = Some((first, self.accepted_at(tables, first)?));
        }
        Ok(())
    }
}

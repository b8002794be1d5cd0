//! The figures of a queue, which are published for metrics and history.

use millrace_model::observe::metric::{QueueFigures, QueueState};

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
            oldest: self.waiting_since.map_or(0, |it| it.0 / 1_000),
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
}

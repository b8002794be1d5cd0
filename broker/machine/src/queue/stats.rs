//! The statistics of a queue, for metrics and history.

use millrace_model::observe::metric::{QueueFigures, QueueState};

use super::Queue;

/// The fill ratio of a full queue, in millionths.
const FULL: u64 = 1_000_000;

impl Queue {
    /// Returns the statistics as of the last batch, including entries that a move has yet to bring.
    pub(crate) fn stats(&self) -> QueueFigures {
        let incoming = self.incoming();
        let total = |counted: u64, incoming: Option<u64>| counted + incoming.unwrap_or(0);
        let state = QueueState {
            ready: total(self.ready() + self.blocked(), incoming.map(|it| it.ready)),
            leased: total(self.leases.len(), incoming.map(|it| it.leased)),
            delayed: total(self.delays.len(), incoming.map(|it| it.delayed)),
            rewindable: self.row.acked.count,
            bytes: total(self.row.bytes, incoming.map(|it| it.bytes)),
            fill: self.fill_ratio(),
            oldest: self.waiting_since.map_or(0, |it| it.0 / 1_000),
        };
        QueueFigures {
            state,
            totals: self.row.totals,
            ..QueueFigures::default()
        }
    }

    /// Returns how full the queue is, in millionths of its tighter limit.
    fn fill_ratio(&self) -> u64 {
        let share = |used: u64, max: Option<u64>| {
            max.map_or(0, |max| used.saturating_mul(FULL) / max.max(1))
        };
        let entries = share(self.row.entries + self.in_transit(), self.rules.entries_max);
        entries.max(share(self.row.bytes, self.rules.bytes_max))
    }

    /// Counts a send request that stored at least one message.
    pub(crate) fn note_send(&mut self, is_batch: bool) {
        self.row.totals.send(is_batch);
    }
}

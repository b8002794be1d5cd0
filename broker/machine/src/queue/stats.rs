//! Computes the statistics of a queue, its [`QueueStats`], for metrics and history.

use millrace_model::observe::metric::{QueueState, QueueStats};

use super::Queue;

/// The fill ratio of a full queue, in millionths.
const FULL: u64 = 1_000_000;

impl Queue {
    /// Returns the statistics as of the last batch. While the queue moves to this group, they
    /// include the entries in transit, which are still in the source group.
    pub(crate) fn stats(&self) -> QueueStats {
        let mut state = QueueState {
            ready: self.ready() + self.blocked_count(),
            leased: self.leases.len(),
            delayed: self.delays.len(),
            rewindable: self.row.acked.count,
            bytes: self.row.bytes,
            fill: self.fill_ratio(),
            // When the oldest waiting entry began to wait, in Unix seconds, or 0 if none waits.
            // Readers subtract it from real time.
            oldest: self
                .waiting_since
                .map_or(0, |since| self.rules.sync.to_real(since).0 / 1_000),
        };
        if let Some(in_transit) = self.incoming() {
            state.ready += in_transit.ready;
            state.leased += in_transit.leased;
            state.delayed += in_transit.delayed;
            state.bytes += in_transit.bytes;
        }

        QueueStats {
            state,
            totals: self.row.totals,
            ..QueueStats::default()
        }
    }

    /// Returns how full the queue is, in millionths of its tighter limit.
    fn fill_ratio(&self) -> u64 {
        let share = |used: u64, max: Option<u64>| {
            max.map_or(0, |max| used.saturating_mul(FULL) / max.max(1))
        };
        let entries = share(
            self.row.entries + self.in_transit_count(),
            self.rules.entries_max,
        );
        entries.max(share(self.row.bytes, self.rules.bytes_max))
    }

    /// Counts a send request that stored at least one message.
    pub(crate) fn count_send(&mut self, is_batch: bool) {
        // `send` only increments a counter.
        self.row.totals.send(is_batch);
    }
}

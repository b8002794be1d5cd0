//! Stats of the consumers of each queue, summed over all nodes.

use std::collections::BTreeMap;

use millrace_model::messaging::totals::QueueTotals;
use millrace_model::observe::board::{StatsKey, StatsWriter};
use millrace_model::observe::metric::{QueueStats, ReceiverStats};
use millrace_model::{Catalog, QueueId, Watch};

use super::{last, now, share};

/// The length of a window, in seconds. Recent counts cover the current window and the previous one.
const WINDOW_SECONDS: u64 = 300;

/// Fewer recent redeliveries count as none.
const AGAIN_MIN: u64 = 10;

/// The consumers' stats of the queues that are in use.
#[derive(Default)]
pub(super) struct Receivers(BTreeMap<QueueId, QueueReceivers>);

#[derive(Default)]
struct QueueReceivers {
    stats: ReceiverStats,
    /// The queue's totals at the start of the previous window, and of the current one.
    windows: Option<[WindowStart; 2]>,
}

#[derive(Clone, Copy)]
struct WindowStart {
    /// In seconds since 1970.
    at: u64,
    received: u64,
    redelivered: u64,
}

impl Receivers {
    /// Continues the counters from the history that this node had before it started.
    pub(super) fn restore(&mut self, catalog: &Catalog, watch: &dyn Watch) {
        for queue in catalog.queues.values() {
            let last_stats = last::<QueueStats>(watch, StatsKey::Queue(queue.id));
            let receivers = last_stats.unwrap_or_default().receivers;
            if receivers.receives > 0 {
                self.0.entry(queue.id).or_default().stats = receivers.past();
            }
        }
    }

    /// Resets the gauges before a new round of reports.
    pub(super) fn begin_round(&mut self) {
        for receivers in self.0.values_mut() {
            receivers.stats = receivers.stats.past();
        }
    }

    /// Adds a node's report on a queue. `before` is the node's previous one.
    pub(super) fn add_report(
        &mut self,
        queue: QueueId,
        reported: ReceiverStats,
        before: Option<ReceiverStats>,
        at: u64,
    ) {
        let receivers = self.0.entry(queue).or_default();
        receivers.stats = receivers.stats.combine(reported.news(before, at));
    }

    /// Updates each queue's share of redeliveries, and writes its stats.
    pub(super) fn write(&mut self, at: u64, watch: &dyn Watch, writer: &mut StatsWriter) {
        for (queue, receivers) in &mut self.0 {
            let key = StatsKey::Queue(*queue);
            let queue_stats = now::<QueueStats>(watch, key).unwrap_or_default();
            receivers.stats.again = receivers.again(at, &queue_stats.totals);

            let reported = QueueStats {
                receivers: receivers.stats,
                ..QueueStats::default()
            };
            writer.write(key, Some(&reported));
        }
    }

    /// Forgets queues that are not in the catalog any more.
    pub(super) fn forget(&mut self, catalog: &Catalog, writer: &mut StatsWriter) {
        self.0.retain(|queue, _| {
            let is_live = catalog.queue_names.contains_key(queue);
            if !is_live {
                writer.write::<QueueStats>(StatsKey::Queue(*queue), None);
            }
            is_live
        });
    }
}

impl QueueReceivers {
    /// The share of the recently received messages that had been received before, in millionths.
    fn again(&mut self, at: u64, totals: &QueueTotals) -> u64 {
        let now = WindowStart {
            at,
            received: totals.received,
            redelivered: totals.redelivered,
        };
        let [previous, current] = self.windows.get_or_insert([now; 2]);
        if at >= current.at + WINDOW_SECONDS {
            *previous = *current;
            *current = now;
        }

        let again = now.redelivered.saturating_sub(previous.redelivered);
        if again < AGAIN_MIN {
            0
        } else {
            share(again, now.received.saturating_sub(previous.received))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_part_that_was_received_again_is_that_of_the_last_minutes() {
        let (mut known, mut totals, mut reported) =
            (QueueReceivers::default(), QueueTotals::default(), vec![]);
        for minute in 0..20 {
            // Every second message comes again for five minutes.
            totals.received += 20;
            totals.redelivered += if (4..9).contains(&minute) { 10 } else { 0 };
            reported.push(known.again(minute * 60, &totals));
        }
        assert_eq!(reported[..4], [0; 4]);
        assert!(
            reported[6..12].iter().all(|it| *it > 200_000),
            "{reported:?}"
        );
        assert_eq!(reported[19], 0);
    }
}

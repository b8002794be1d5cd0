//! Stats of the consumers of each queue, summed over all nodes.

use std::collections::BTreeMap;

use millrace_model::messaging::totals::QueueTotals;
use millrace_model::observe::board::{BoardWriter, StatsKey};
use millrace_model::observe::metric::{QueueFigures, ReceiverFigures};
use millrace_model::{Catalog, QueueId, Watch};

use super::{last, now, share};

/// The length of a window, in seconds. "Lately" covers the current window and the previous one.
const TURN: u64 = 300;

/// Fewer messages that were received again are no sign of anything.
const AGAIN_MIN: u64 = 10;

/// Those who receive from the queues that are in use.
#[derive(Default)]
pub(super) struct Receivers(BTreeMap<QueueId, QueueReceivers>);

#[derive(Default)]
struct QueueReceivers {
    figures: ReceiverFigures,
    /// What the queue had counted at the last turn but one, and at the last one.
    turns: Option<[Turn; 2]>,
}

#[derive(Clone, Copy)]
struct Turn {
    /// In seconds since 1970.
    at: u64,
    received: u64,
    redelivered: u64,
}

impl Receivers {
    /// Goes on from what this node knew before it started.
    pub(super) fn restore(&mut self, catalog: &Catalog, watch: &dyn Watch) {
        for queue in catalog.queues.values() {
            let known = last::<QueueFigures>(watch, StatsKey::Queue(queue.id));
            let receivers = known.unwrap_or_default().receivers;
            if receivers.receives > 0 {
                self.0.entry(queue.id).or_default().figures = receivers.past();
            }
        }
    }

    /// Resets the momentary figures before a new round of reports.
    pub(super) fn begin_round(&mut self) {
        let known = self.0.values_mut();
        known.for_each(|known| known.figures = known.figures.past());
    }

    /// Takes in what a node tells of a queue, which had told `before`.
    pub(super) fn add_report(
        &mut self,
        queue: QueueId,
        reported: ReceiverFigures,
        before: Option<ReceiverFigures>,
        at: u64,
    ) {
        let known = self.0.entry(queue).or_default();
        known.figures = known.figures.with(reported.news(before, at));
    }

    /// Writes all of it down.
    pub(super) fn write(&mut self, at: u64, watch: &dyn Watch, writer: &mut BoardWriter) {
        for (queue, known) in &mut self.0 {
            let thing = StatsKey::Queue(*queue);
            let figures = now::<QueueFigures>(watch, thing).unwrap_or_default();
            known.figures.again = known.again(at, &figures.totals);
            let receivers = known.figures;
            let reported = QueueFigures {
                receivers,
                ..QueueFigures::default()
            };
            writer.write(thing, Some(&reported));
        }
    }

    /// Forgets queues that are not in the catalog any more.
    pub(super) fn forget(&mut self, catalog: &Catalog, writer: &mut BoardWriter) {
        self.0.retain(|queue, _| {
            let is_live = catalog.queue_names.contains_key(queue);
            if !is_live {
                writer.write::<QueueFigures>(StatsKey::Queue(*queue), None);
            }
            is_live
        });
    }
}

impl QueueReceivers {
    /// Which part of the messages that were received lately had been received before, in
    /// millionths.
    fn again(&mut self, at: u64, totals: &QueueTotals) -> u64 {
        let now = Turn {
            at,
            received: totals.received,
            redelivered: totals.redelivered,
        };
        let turns = self.turns.get_or_insert([now; 2]);
        if at >= turns[1].at + TURN {
            *turns = [turns[1], now];
        }
        let again = now.redelivered.saturating_sub(turns[0].redelivered);
        if again < AGAIN_MIN {
            0
        } else {
            share(again, now.received.saturating_sub(turns[0].received))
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

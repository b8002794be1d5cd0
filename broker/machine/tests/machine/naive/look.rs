//! What time does, and what is seen from outside.

use std::collections::{BTreeMap, BTreeSet};

use millrace_machine::{Machine, MemoryTables};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::{ParkedEvent, Peeked};
use millrace_model::messaging::totals::Exit;
use millrace_model::observe::metric::{QueueFigures, QueueState};
use millrace_model::{Answer, Outcome, Query, QueueId, SubscriptionId, Timestamp};

use super::Naive;
use super::queue::{Queue, State};

impl Naive {
    /// Everything that is due, the queue whose work is due first being first. How much work that
    /// was is not told: it is bounded in the machine alone.
    pub(super) fn tick(&mut self) -> Outcome {
        self.end_what_is_due();
        self.go_on_redriving();
        self.end_what_is_due();
        Outcome::Ticked { work: 0 }
    }

    fn end_what_is_due(&mut self) {
        while let Some((due, id)) = self.first_due()
            && due <= self.at
        {
            self.end_leases(id);
            let at = self.at;
            let queue = self.queues.get_mut(&id).unwrap();
            let ended = queue.entries.iter().filter_map(|entry| match entry.state {
                State::Delayed(due) if due <= at => Some((due, entry.sequence)),
                _ => None,
            });
            for (_, sequence) in ended.collect::<BTreeSet<_>>() {
                queue.set(sequence, State::Ready);
            }
            let over = queue.entries.iter().filter_map(|entry| match entry.state {
                State::Leased { .. } => None,
                _ => Some((entry.expires_at.filter(|it| *it <= at)?, entry.sequence)),
            });
            for (_, sequence) in over.collect::<BTreeSet<_>>() {
                self.end_life(id, sequence);
            }
            let queue = self.queues.get_mut(&id).unwrap();
            let ms = queue
                .config
                .retention_seconds
                .map_or(u64::MAX, |it| it * 1_000);
            let late = queue.entries.iter().filter(|entry| entry.late);
            let over = late.filter(|entry| entry.enqueued_at.plus_ms(ms) <= at);
            let over = over.map(|entry| (entry.enqueued_at, entry.sequence));
            for (_, sequence) in over.collect::<BTreeSet<_>>() {
                queue.remove(sequence, Exit::Expired);
            }
            while !queue.entries.is_empty() && queue.oldest.plus_ms(ms) <= at {
                queue.oldest = queue.entries[0].enqueued_at;
                if queue.oldest.plus_ms(ms) <= at {
                    queue.remove(queue.entries[0].sequence, Exit::Expired);
                }
            }
            while queue.acked_until().is_some_and(|until| until <= at) {
                queue.acked_oldest = queue.acked[0].enqueued_at;
                if queue.acked_until() <= Some(at) {
                    queue.acked.remove(0);
                }
            }
            queue.trim();
            self.bury();
        }
    }

    fn end_leases(&mut self, id: QueueId) {
        let entries = self.queues[&id].entries.iter();
        let mut ended: Vec<_> = entries
            .filter_map(|entry| match entry.state {
                State::Leased { until, .. } if until <= self.at => Some((until, entry.sequence)),
                _ => None,
            })
            .collect();
        ended.sort_unstable();
        for (_, sequence) in ended {
            self.end_lease(id, sequence, None, None);
        }
    }

    fn first_due(&self) -> Option<(Timestamp, QueueId)> {
        let queues = self.queues.iter();
        queues
            .filter_map(|(id, queue)| Some((queue.due()?, *id)))
            .min()
    }

    /// Every queue as a peek shows it.
    pub(crate) fn peek(&self) -> BTreeMap<QueueId, Vec<Peeked>> {
        let shown = |queue: &Queue| queue.entries.iter().map(|it| it.peek(queue)).collect();
        let queues = self.queues.iter();
        queues.map(|(id, queue)| (*id, shown(queue))).collect()
    }

    /// The sequences of a queue's entries that are higher than `sequence`.
    pub(crate) fn behind(&self, id: QueueId, sequence: Option<u64>) -> Vec<u64> {
        let all = self.queues[&id].entries.iter().map(|it| it.sequence);
        all.filter(|it| Some(*it) > sequence).collect()
    }

    pub(crate) fn receivable(&self, id: QueueId) -> u64 {
        self.queues[&id].receivable() as u64
    }

    pub(crate) fn counters(&self, id: QueueId) -> QueueCounters {
        let entries = &self.queues[&id].entries;
        let count = |wanted: fn(&State) -> bool| {
            entries.iter().filter(|entry| wanted(&entry.state)).count() as u64
        };
        let since = self.queues[&id].first_waiting_since();
        QueueCounters {
            ready: count(|state| matches!(state, State::Ready)),
            leased: count(|state| matches!(state, State::Leased { .. })),
            delayed: count(|state| matches!(state, State::Delayed(_))),
            rewindable: self.queues[&id].acked.len() as u64,
            oldest_ready_age_seconds: since.map(|it| self.at.since(it) / 1_000),
            bytes: entries
                .iter()
                .map(|entry| u64::from(entry.payload.len))
                .sum(),
        }
    }

    /// The machine counts a queue as the model does.
    pub(crate) fn check_figures(&self, machine: &Machine<MemoryTables>, id: QueueId) {
        let answer = machine.query(&Query::Counters(id)).unwrap();
        assert_eq!(answer, Answer::Counters(self.counters(id)));
        assert_eq!(machine.queue_figures(id), Some(self.figures(id)));
        self.check_redrives(machine, id);
    }

    /// What the machine should know of a queue.
    pub(crate) fn figures(&self, id: QueueId) -> QueueFigures {
        let (queue, counters) = (&self.queues[&id], self.counters(id));
        let fill = |has: u64, most: Option<u64>| most.map_or(0, |most| has * 1_000_000 / most);
        let entries = fill(counters.entries(), queue.config.max_entries);
        let state = QueueState {
            ready: counters.ready,
            leased: counters.leased,
            delayed: counters.delayed,
            rewindable: counters.rewindable,
            bytes: counters.bytes,
            fill: entries.max(fill(counters.bytes, queue.config.max_bytes)),
            oldest: queue.waiting_since().map_or(0, |it| it.0 / 1_000),
        };
        QueueFigures {
            state,
            totals: queue.totals,
            ..QueueFigures::default()
        }
    }

    pub(crate) fn parked(&self, id: SubscriptionId) -> Vec<ParkedEvent> {
        self.parked
            .get(&id)
            .map_or(vec![], |(_, events)| events.clone())
    }

    /// How often each log entry is referred to.
    pub(crate) fn references(&self) -> BTreeMap<u64, u64> {
        let queues = self.queues.values();
        let entries = queues.flat_map(|queue| queue.entries.iter().chain(&queue.acked));
        let entries = entries.map(|entry| entry.payload.index);
        let parked = self.parked.values().flat_map(|(_, events)| events);
        let mut references = BTreeMap::new();
        let waiting = self.outboxes.values().flat_map(|outbox| &outbox.waiting);
        let waiting = waiting.map(|waiting| waiting.payload.index);
        let parked = parked.map(|event| event.payload.index);
        let kept = self.kept().map(|payload| payload.index);
        for index in entries.chain(parked).chain(waiting).chain(kept) {
            *references.entry(index).or_default() += 1;
        }
        references
    }
}

//! The model of ticks and queries.

use std::collections::{BTreeMap, BTreeSet};

use millrace_machine::{Machine, MemoryTables};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::{ParkedEvent, PeekedEntry};
use millrace_model::messaging::exit::Exit;
use millrace_model::observe::metric::{QueueState, QueueStats};
use millrace_model::{Outcome, Query, QueryResponse, QueueId, SubscriptionId, Timestamp};

use super::Naive;
use super::queue::{Queue, State};

impl Naive {
    /// Does all due work, earliest queue first. The model has no budget, and reports no work.
    pub(super) fn tick(&mut self) -> Outcome {
        self.run_due_work();
        self.step_redrives();
        self.run_due_work();
        Outcome::Ticked { work: 0 }
    }

    fn run_due_work(&mut self) {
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
                self.expire(id, sequence);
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
            self.move_dead_letters();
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

    /// Returns the expected result of a peek at each queue.
    pub(crate) fn peek(&self) -> BTreeMap<QueueId, Vec<PeekedEntry>> {
        let shown = |queue: &Queue| queue.entries.iter().map(|it| it.peek(queue)).collect();
        let queues = self.queues.iter();
        queues.map(|(id, queue)| (*id, shown(queue))).collect()
    }

    /// Returns the sequences of a queue's entries above `sequence`.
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

    /// Asserts that the machine has the same counters, statistics and redrives for a queue.
    pub(crate) fn check_stats(&self, machine: &Machine<MemoryTables>, id: QueueId) {
        let answer = machine.query(&Query::Counters(id)).unwrap();
        assert_eq!(answer, QueryResponse::Counters(self.counters(id)));
        assert_eq!(machine.queue_stats(id), Some(self.stats(id)));
        self.check_redrives(machine, id);
    }

    /// Returns the expected statistics of a queue.
    pub(crate) fn stats(&self, id: QueueId) -> QueueStats {
        let (queue, counters) = (&self.queues[&id], self.counters(id));
        let fill = |has: u64, max: Option<u64>| max.map_or(0, |max| has * 1_000_000 / max);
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
        QueueStats {
            state,
            totals: queue.totals,
            ..QueueStats::default()
        }
    }

    pub(crate) fn parked(&self, id: SubscriptionId) -> Vec<ParkedEvent> {
        self.parked
            .get(&id)
            .map_or(vec![], |(_, events)| events.clone())
    }

    /// Returns the expected reference count of each log entry.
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

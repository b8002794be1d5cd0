//! Compares the groups with the reference model, during the moves and after them.

use millrace_machine::MemoryTables;
use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::{Feature, Query, QueryResponse, QueueId};

use super::{REWIND_MS, Run, name, payload_of};
use crate::move_steps::{GROUPS, QUEUES};

impl Run {
    /// Asserts that at most one group serves each queue, with the same counts as the model.
    pub(super) fn compare(&self) {
        for queue in (1..=QUEUES).map(QueueId) {
            let serving = self.all.groups.values();
            let serving = serving.filter(|it| it.machine.receivable(queue).is_some());
            let serving: Vec<_> = serving.collect();
            assert!(serving.len() <= 1, "queue {queue} is in two groups");
            for group in serving {
                let answer = group.machine.query(&Query::Counters(queue)).unwrap();
                let QueryResponse::Counters(counters) = answer else {
                    panic!("{answer:?}");
                };
                let expected = self.naive.counters(queue);
                let entries = |it: &millrace_model::config::queue::QueueCounters| {
                    (it.ready + it.leased + it.delayed, it.bytes)
                };
                assert_eq!(entries(&counters), entries(&expected));
            }
        }
    }

    /// Completes all moves, and compares the final state with the model.
    pub(super) fn finish_moves(&mut self) {
        self.all.lags = false;
        for _ in 0..200 {
            (1..=GROUPS).for_each(|group| self.all.adopt(group));
            (1..=QUEUES).for_each(|queue| self.all.hand_over(QueueId(queue), 100, false));
            self.tick();
        }
        let catalog = self.all.meta.machine.catalog();
        for queue in 1..=QUEUES {
            let placed = &catalog.queues[&name(queue)];
            assert_eq!(placed.moving, None, "the move ends");
            let group = &self.all.groups[&placed.group];
            let counters = group.machine.query(&Query::Counters(placed.id)).unwrap();
            let mut expected = self.naive.counters(placed.id);
            if let QueryResponse::Counters(counters) = &counters
                && self.format.has(Feature::CompleteMoves)
            {
                // The count may include expired entries. The rewinds below check the others.
                expected.rewindable = counters.rewindable;
            }
            assert_eq!(counters, QueryResponse::Counters(expected));
            let stats = group.machine.queue_stats(placed.id).unwrap();
            assert_eq!(stats.totals, self.naive.stats(placed.id).totals);
            let query = Query::Peek {
                queue: placed.id,
                states: States::ALL,
                after: None,
                limit: 1_000,
            };
            let QueryResponse::Peeked(entries) = group.machine.query(&query).unwrap() else {
                panic!("entries");
            };
            let known = |entry: PeekedEntry| PeekedEntry {
                payload: payload_of(&group.text(entry.payload)),
                ..entry
            };
            let entries: Vec<_> = entries.into_iter().map(known).collect();
            assert_eq!(entries, self.naive.peek()[&placed.id]);
        }
        (1..=QUEUES).for_each(|queue| self.rewind(queue, REWIND_MS));
        // The source groups have removed the rows of the queues that left.
        for group in self.all.groups.values() {
            let tables: &MemoryTables = group.machine.tables();
            let queues = tables.rows().keys().filter(|key| key[0] == b'q').count();
            let here = catalog.queues.values().filter(|it| it.group == group.id);
            assert_eq!(queues, here.count());
        }
    }
}

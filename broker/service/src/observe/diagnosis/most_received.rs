//! Samples the messages of a queue, and finds the one that has been received most often.

use std::cmp::Reverse;
use std::iter;

use futures::future::join_all;
use millrace_model::Query;
use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::{PeekedEntry, States};

use crate::Observe;

/// How many messages each of the two searches examines, in all partitions together.
const EXAMINED_MAX: u32 = 640;

/// Leased and delayed messages.
const NOT_READY: States = States {
    ready: false,
    ..States::ALL
};

/// A message and its receive count, which is 0 if no message has been received.
#[derive(Clone, Copy, Default)]
pub(super) struct MostReceived {
    pub(super) sequence: u64,
    pub(super) receives: u32,
}

impl Observe<'_> {
    /// Examines the oldest messages, in one read because they change their state. A longer backlog
    /// could hide a message, so its oldest leased and delayed ones are examined too.
    /// `counters` are those of the partitions.
    pub(super) async fn sample_messages(
        self,
        queue: &Queue,
        counters: &[QueueCounters],
    ) -> Vec<PeekedEntry> {
        let limit = EXAMINED_MAX / queue.partition_count();
        let mut reads = Vec::new();
        for (partition, counters) in queue.partitions().zip(counters) {
            let is_long = counters.entries() > u64::from(limit);
            for states in iter::once(States::ALL).chain(is_long.then_some(NOT_READY)) {
                let query = Query::Peek {
                    queue: partition.id,
                    states,
                    after: None,
                    limit,
                };
                reads.push(
                    self.context
                        .read::<Vec<PeekedEntry>>(partition.group, query),
                );
            }
        }
        let pages = join_all(reads).await.into_iter().flatten().flatten();
        pages.flatten().collect()
    }
}

impl MostReceived {
    pub(super) fn among(sample: &[PeekedEntry]) -> Self {
        // Of a batch that fails together, the first message is the likely cause.
        let rank = |entry: &&PeekedEntry| (entry.receive_count, Reverse(entry.sequence));
        let most = sample.iter().max_by_key(rank);
        most.map_or_else(Self::default, |entry| Self {
            sequence: entry.sequence,
            receives: entry.receive_count,
        })
    }
}

//! Finds the message of a queue that has been received most often.

use futures::future::join_all;
use millrace_model::Query;
use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::{Peeked, States};

use crate::Observe;

/// The ready messages that are examined in each partition. Redelivered ones are among the first.
const READY_MAX: u32 = 20;

/// The leased and the delayed messages that are examined, each in all partitions together.
const HELD_MAX: u32 = 1_000;

/// A message and its receive count, which is 0 if no message has been received.
#[derive(Clone, Copy, Default)]
pub(super) struct MostReceived {
    pub(super) sequence: u64,
    pub(super) receives: u32,
}

impl Observe<'_> {
    /// Examines the oldest messages of each state apart, so that a backlog does not hide a message
    /// that is leased or waits for its retry. `counters` are those of the partitions.
    pub(super) async fn most_received(
        self,
        queue: &Queue,
        counters: &[QueueCounters],
    ) -> MostReceived {
        let only = |ready, leased, delayed| States {
            ready,
            delayed,
            leased,
        };
        let held_max = HELD_MAX / queue.partition_count();
        let mut reads = Vec::new();
        for (partition, counters) in queue.partitions().zip(counters) {
            let pages = [
                (counters.ready, only(true, false, false), READY_MAX),
                (counters.leased, only(false, true, false), held_max),
                (counters.delayed, only(false, false, true), held_max),
            ];
            for (_, states, limit) in pages.into_iter().filter(|it| it.0 > 0) {
                let query = Query::Peek {
                    queue: partition.id,
                    states,
                    after: None,
                    limit,
                };
                reads.push(self.context.read::<Vec<Peeked>>(partition.group, query));
            }
        }
        let pages = join_all(reads).await.into_iter().flatten().flatten();
        let most = pages.flatten().max_by_key(|it| it.receive_count);
        most.map_or_else(MostReceived::default, |it| MostReceived {
            sequence: it.sequence,
            receives: it.receive_count,
        })
    }
}

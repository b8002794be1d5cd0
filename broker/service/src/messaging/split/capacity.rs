//! Checks that the queues of a split request have capacity.
//!
//! A *split* stores a large request as a series of batches, its *parts*, with one command for each.
//! Only the first command can be refused for a full queue. This file checks the queues that this
//! command does not see: those of later parts, and the other partitions of a queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::Refusal;
use millrace_model::catalog::Queue;
use millrace_model::messaging::intake::EnqueueReason;

use super::{Split, SplitTarget};
use crate::context::vacancies::is_kept_with_topics;
use crate::{Messaging, ServiceError};

impl Split<'_> {
    /// Refuses the request if a later part goes to a full queue. Those parts are planned ahead only
    /// while a queue is full.
    pub(super) async fn check_later_parts(&self) -> Result<(), ServiceError> {
        let SplitTarget::Topic { topic, .. } = self.target else {
            return Ok(());
        };
        if self.records.is_one_part() {
            return Ok(());
        }

        let context = self.messaging.context;
        let catalog = context.full_catalog();
        let reachable = catalog.reachable(&topic.name.full(context.account()));
        let mut seen = BTreeSet::new();
        // Like a publish, ignore limits in other groups, unless a move has separated the queue from
        // its topic.
        let limited = reachable
            .into_iter()
            .filter(|queue| queue.rejects_when_full() && seen.insert(queue.id))
            .flat_map(|queue| queue.partitions())
            .filter(|partition| {
                partition.group == topic.group || is_kept_with_topics(&catalog, partition)
            });
        let full = self.messaging.full_queues(Vec::from_iter(limited)).await?;
        if full.is_empty() {
            return Ok(());
        }

        for range in self.parts() {
            let events = self.records.decode(range, self.seed);
            let reached = self.messaging.queues_reached(topic, events).await?;
            if let Some(queue) = full.iter().find(|queue| reached.contains(&queue.id)) {
                let refusal = Refusal::QueueFull(queue.name.to_string()).into();
                self.messaging
                    .count_refused(topic, &refusal, self.records.count() as u64);
                return Err(refusal);
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

impl Messaging<'_> {
    /// Returns those of the queues or partitions that would refuse a new event.
    pub(in crate::messaging) async fn full_queues(
        self,
        queues: Vec<&Queue>,
    ) -> Result<Vec<&Queue>, ServiceError> {
        let mut reads = Vec::with_capacity(queues.len());
        for queue in &queues {
            reads.push(self.context.vacancy(Arc::new(Queue::clone(queue))));
        }
        let capacities = join_all(reads).await;

        let mut full = Vec::new();
        for (queue, capacity) in queues.into_iter().zip(capacities) {
            let capacity = match capacity {
                // A stalled move must not block a request that may never reach this queue.
                Err(ServiceError::Refused(Refusal::QueueMoving(_))) => None,
                result => result?,
            };
            if capacity.is_some_and(|(.., capacity)| !capacity.takes(EnqueueReason::New, 1)) {
                full.push(queue);
            }
        }
        Ok(full)
    }
}

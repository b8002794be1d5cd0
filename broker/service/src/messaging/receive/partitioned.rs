//! Receives from a partitioned queue. All messages of a response come from one partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use millrace_model::catalog::Queue;
use millrace_model::log::command::Receive;
use millrace_model::ports::LeasedEvent;
use millrace_model::{BoxFuture, Refusal, Unavailable};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::messaging::Messaging;

/// The pause before a partition that has failed is watched again.
const RETRY: Duration = Duration::from_millis(250);
/// How long the other partitions may respond before a moving one makes the receive start over.
const HEAD_START: Duration = Duration::from_millis(50);
/// How long a receive waits past its end for a partition that has failed recently.
const FAILED_GRACE: Duration = Duration::from_millis(500);

type Reply<T> = Result<Result<T, Refusal>, Unavailable>;

impl<'a> Messaging<'a> {
    /// Leases entries of a queue with any number of partitions.
    pub(super) fn receive_from(
        self,
        queue: &Arc<Queue>,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'a, Reply<Vec<LeasedEvent>>> {
        if queue.is_partitioned() {
            return Box::pin(self.receive_partitioned(
                Arc::clone(queue),
                receive,
                Instant::now() + wait,
            ));
        }
        self.context.log().receive(queue.group, receive, wait)
    }

    /// Tries one partition at once, and then whichever reports ready entries, up to `until`.
    async fn receive_partitioned(
        self,
        queue: Arc<Queue>,
        receive: Receive,
        until: Instant,
    ) -> Reply<Vec<LeasedEvent>> {
        let lease = |partition: &Queue| {
            self.context.log().receive(
                partition.group,
                Receive {
                    queue: partition.id,
                    ..receive
                },
                Duration::ZERO,
            )
        };

        // A random first choice keeps a busy partition from starving the others.
        let first = self
            .any_partition(&queue, &BTreeSet::new())
            .unwrap_or(&queue);
        match lease(first).await {
            Ok(Ok(messages)) if !messages.is_empty() => return Ok(Ok(messages)),
            Ok(_) => {}
            Err(_) => self.state.partitions.note_failure(first.group),
        }

        // Other consumers may win every race, so the attempts after the deadline are limited.
        let mut late_tries = 0;
        while late_tries <= 2 * queue.partition_count() {
            let leased = match self.ready_partition(&queue, until).await? {
                Ok(Some(partition)) => lease(partition).await?,
                Ok(None) => break,
                Err(refusal) => Err(refusal),
            };
            if !leased.as_ref().is_ok_and(Vec::is_empty) {
                return Ok(leased);
            }
            if Instant::now() >= until {
                late_tries += 1;
            }
        }
        Ok(Ok(Vec::new()))
    }

    /// Waits for a partition with entries to lease; `None` if all available ones are empty at
    /// `until`.
    async fn ready_partition(self, queue: &Queue, until: Instant) -> Reply<Option<&Queue>> {
        // One receiver of this node watches, and the others queue behind it.
        let turn = self.state.partitions.turn(queue);
        let _turn = timeout_at(until, turn.lock()).await;
        let mut watches = FuturesUnordered::new();
        for partition in queue.partitions() {
            watches.push(self.watch(partition, until));
        }

        // A ready partition or a refusal ends the wait. Fail only if all partitions have failed.
        let mut result = Err(Unavailable::NoQuorum);
        while let Some(watched) = watches.next().await {
            if matches!(watched, Ok(Ok(Some(_)) | Err(_))) {
                return watched;
            }
            result = result.or(watched);
        }
        result
    }

    /// Returns `partition` as soon as it has ready entries, or `None` at `until`. Retries while its
    /// group is unavailable.
    async fn watch(self, partition: &Queue, until: Instant) -> Reply<Option<&Queue>> {
        loop {
            let remaining = until.saturating_duration_since(Instant::now());
            let ready = self
                .context
                .log()
                .ready(partition.group, partition.id, remaining);
            let ready = if self.state.partitions.has_failed(partition.group) {
                timeout(remaining + FAILED_GRACE, ready)
                    .await
                    .unwrap_or(Err(Unavailable::NoQuorum))
            } else {
                ready.await
            };

            match ready {
                Ok(Ok(is_ready)) => {
                    self.state.partitions.note_success(partition.group);
                    return Ok(Ok(is_ready.then_some(partition)));
                }
                Ok(Err(refusal)) => {
                    sleep(HEAD_START).await;
                    return Ok(Err(refusal));
                }
                Err(error) => {
                    self.state.partitions.note_failure(partition.group);
                    if Instant::now() + RETRY >= until {
                        return Err(error);
                    }
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Returns whether the queue has more partitions than when it was looked up.
    pub(super) fn was_raised(self, queue: &Queue) -> bool {
        let catalog = self.context.full_catalog();
        catalog
            .placement
            .partitions
            .get(&queue.id)
            .is_some_and(|others| others.len() > queue.partitioning.others.len())
    }
}

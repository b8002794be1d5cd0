//! Finds the group of a queue, and retries while the queue moves.
//!
//! This node's catalog may be stale: a queue that was deleted and recreated has a new id. A moving
//! queue is also briefly in no group, when the old one has stopped serving it and the new one has
//! not started. A request that is refused for either reason had no effect, and is retried with a
//! fresh catalog. Only a fresh catalog proves that the queue does not exist.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::{Catalog, QueueId, Refusal, WhichQueue, messaging::partition};
use tokio::time::Instant;

use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::commit::GroupResult;
use crate::{Context, ServiceError};

/// Maximum wait for a moving queue. Its old group may first have to elect a leader, which takes two
/// seconds.
pub(crate) const MOVE_MAX: Duration = Duration::from_secs(5);

/// Selects the queue that a request applies to if the queue is deleted and recreated meanwhile.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Binding {
    /// The queue that has the name at each attempt.
    Name,
    /// The first queue known to have existed during the request. This node's catalog may be stale,
    /// so the first attempt binds only if the group confirms that it had the queue.
    First,
    /// The queue with this id.
    Id(QueueId),
}

/// How long a request is retried.
#[derive(Default)]
struct RetryBudget {
    until: Option<Instant>,
    late_retries: u32,
}

impl RetryBudget {
    /// Returns whether to retry. A stale plan gets a few retries even after a slow group has used
    /// up the time, because it is not caused by waiting for a move.
    fn allows_retry(&mut self, refusal: &Refusal) -> bool {
        const LATE_RETRIES_MAX: u32 = 3;
        let now = Instant::now();
        if now < *self.until.get_or_insert(now + MOVE_MAX) {
            return true;
        }
        self.late_retries += 1;
        matches!(refusal, Refusal::StalePlan(_)) && self.late_retries <= LATE_RETRIES_MAX
    }
}

impl Context {
    /// Runs `work` on the named queue, and retries while the queue moves.
    ///
    /// # Errors
    /// Errors from `work`, `queue_not_found`, or `queue_moving`.
    pub(crate) fn locate<T, F>(
        &self,
        name: &str,
        work: impl Fn(Arc<Catalog>, Arc<Queue>) -> F,
    ) -> impl Future<Output = Result<T, ServiceError>>
    where
        F: Future<Output = GroupResult<T>>,
    {
        self.locate_as(name, Binding::Name, work)
    }

    /// Refreshes this node's catalog if it lacks the partition of `sequence`.
    pub(crate) async fn learn_partition(
        &self,
        name: &str,
        sequence: u64,
    ) -> Result<(), ServiceError> {
        let index = partition::of_sequence(sequence);
        self.catalog_with(|catalog| {
            catalog
                .queues
                .get(name)
                .is_some_and(|queue| index < queue.partition_count())
        })
        .await
        .map(drop)
    }

    /// As [`Self::locate`]. A queue that replaced the bound one counts as not found.
    pub(crate) async fn locate_as<T, F>(
        &self,
        name: &str,
        mut binding: Binding,
        work: impl Fn(Arc<Catalog>, Arc<Queue>) -> F,
    ) -> Result<T, ServiceError>
    where
        F: Future<Output = GroupResult<T>>,
    {
        let mut catalog = self
            .catalog_with(|catalog| catalog.queues.contains_key(name))
            .await?;
        let mut budget = RetryBudget::default();
        let mut attempt = 0;

        loop {
            let begun = Instant::now();
            let queue = Arc::clone(lookup::queue(&catalog, name)?);
            let id = queue.id;
            match binding {
                Binding::Id(bound) if bound != id => {
                    return Err(Refusal::QueueNotFound(name.to_owned().into()).into());
                }
                Binding::First if attempt > 0 => binding = Binding::Id(id),
                _ => {}
            }

            // `work` takes ownership, so that a long poll does not keep an old catalog alive.
            let refusal = match work(catalog, queue).await? {
                Ok(done) => return Ok(done),
                Err(Refusal::QueueMoving(_)) => {
                    if matches!(binding, Binding::First) {
                        binding = Binding::Id(id);
                    }
                    // Groups know only the id, so put the name into the error.
                    moving(name)
                }
                // Treated as a move. If the queue was deleted, the fresh catalog will say so.
                Err(Refusal::QueueNotFound(WhichQueue::Id(missing)))
                    if self.is_part_of(missing, id) =>
                {
                    moving(name)
                }
                Err(refusal) => refusal,
            };

            let may_be_elsewhere = matches!(
                refusal,
                Refusal::QueueMoving(_)
                    | Refusal::QueueNotFound(_)
                    | Refusal::StalePlan(_)
                    | Refusal::TopicMoving
            );

            if begun.elapsed() >= MOVE_MAX {
                // The attempt was a long poll, not a wait for the move: reset the deadline.
                budget = RetryBudget::default();
                attempt = 0;
            }
            if !may_be_elsewhere || !budget.allows_retry(&refusal) {
                return Err(refusal.into());
            }

            attempt += 1;
            wait(attempt).await;
            catalog = self.fresh().await?;
        }
    }

    /// Returns whether `part` is the queue itself or one of its partitions, which move separately.
    fn is_part_of(&self, part: QueueId, queue: QueueId) -> bool {
        let catalog = self.full_catalog();
        part == queue
            || catalog
                .whole_queue(part)
                .is_some_and(|whole| whole.id == queue)
    }
}

/// Returns the refusal `queue_moving` for the queue of this name.
pub(crate) fn moving(name: &str) -> Refusal {
    Refusal::QueueMoving(name.to_owned().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_raise_after_a_long_wait_is_retried() {
        let (moves, stale) = (moving("q"), Refusal::StalePlan(millrace_model::Revision(1)));
        let mut budget = RetryBudget::default();
        assert!(budget.allows_retry(&moves));
        tokio::time::advance(MOVE_MAX).await;
        assert!(budget.allows_retry(&stale));
        assert!(!budget.allows_retry(&moves));
        assert!((0..3).any(|_| !budget.allows_retry(&stale)));
    }
}

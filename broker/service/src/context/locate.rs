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
use millrace_model::{Catalog, QueueId, Refusal, WhichQueue};
use tokio::time::Instant;

use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::commit::GroupResult;
use crate::{Context, ServiceError};

/// How long a request waits for a queue that moves. The group that it leaves may have to elect a
/// leader first, which takes two seconds.
pub(crate) const MOVE_MAX: Duration = Duration::from_secs(5);

/// Which queue a request means when its queue is deleted and created again.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Binding {
    /// The one that has the name at each attempt.
    Name,
    /// The first one that is known to have existed during the request. This node's catalog does not
    /// prove that, so the first attempt binds only if the group says that it had the queue.
    First,
    /// This one.
    Id(QueueId),
}

impl Context {
    /// Does something with the queue of this name, where it is.
    ///
    /// # Errors
    /// What `work` comes to, `queue_not_found`, or `queue_moving`.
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
        let mut catalog = self.catalog_with(|it| it.queues.contains_key(name)).await?;
        let mut until = None;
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
            // Handed on whole: a long poll must not keep an old catalog alive.
            let refusal = match work(catalog, queue).await? {
                Ok(done) => return Ok(done),
                Err(Refusal::QueueMoving(_)) => {
                    if matches!(binding, Binding::First) {
                        binding = Binding::Id(id);
                    }
                    // The groups know its id alone.
                    moving(name)
                }
                // Treated as a move. If the queue was deleted, the fresh catalog will say so.
                Err(Refusal::QueueNotFound(it)) if it == WhichQueue::Id(id) => moving(name),
                Err(refusal) => refusal,
            };
            let may_be_elsewhere = matches!(
                refusal,
                Refusal::QueueMoving(_) | Refusal::QueueNotFound(_) | Refusal::StalePlan(_)
            );
            if begun.elapsed() >= MOVE_MAX {
                // A long poll that was served all that time.
                (until, attempt) = (None, 0);
            }
            let until = *until.get_or_insert_with(|| Instant::now() + MOVE_MAX);
            if !may_be_elsewhere || Instant::now() >= until {
                return Err(refusal.into());
            }
            attempt += 1;
            wait(attempt).await;
            catalog = self.fresh().await?;
        }
    }
}

/// The refusal `queue_moving` for the queue of this name.
pub(crate) fn moving(name: &str) -> Refusal {
    Refusal::QueueMoving(name.to_owned().into())
}

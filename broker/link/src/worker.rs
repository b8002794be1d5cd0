//! What the requests of one running link share.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Event;
use millrace_model::catalog::Link;
use millrace_model::link::{Cause, LinkConfig};
use millrace_model::subscription::DestinationRef;
use millrace_service::{Pace, Refused, Service, Task};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::client::Client;
use crate::failure::{Backoff, Failure};
use crate::status::{Part, Status};

pub(crate) struct Worker {
    pub(crate) service: Service,
    pub(crate) link: Arc<Link>,
    pub(crate) client: Client,
    pub(crate) status: Status,
    pub(crate) task: Task,
    /// Limits the concurrent requests of all links of the node.
    pub(crate) requests: Arc<Semaphore>,
}

impl Worker {
    pub(crate) fn config(&self) -> &LinkConfig {
        &self.link.settings.config
    }

    pub(crate) fn pace(&self) -> Pace {
        Pace::new(self.config().max_per_second.map(f64::from))
    }

    /// A permit for one more request. The first one is free, so that no link starves another.
    pub(crate) fn permit(&self, in_flight: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.requests)
            .try_acquire_many_owned((in_flight > 0).into())
            .ok()
    }

    /// Runs `work`, unless the link or the node stops first.
    pub(crate) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.task.stopped() => None,
            () = self.service.context().stopped() => None,
            done = work => Some(done),
        }
    }

    /// Records a failure, and returns the time until the next try.
    pub(crate) fn failed(&self, part: Part, failure: &Failure, backoff: &mut Backoff) -> Duration {
        self.status.set(part, Some(&failure.cause));
        backoff.after(failure, self.service.context().entropy())
    }

    /// Moves a rejected event to the dead-letter queue. Fails with `cause` if there is none.
    pub(crate) async fn dead_letter(
        &self,
        id: &str,
        event: Result<Event, Refused>,
        cause: &Cause,
    ) -> Result<(), Failure> {
        let Cause { code, detail, .. } = cause;
        let Some(queue) = &self.config().dead_letter else {
            return Err(Failure::new(
                code,
                format!("{detail}. Fix the destination, or set the link's `dead_letter`"),
            ));
        };
        let stored = self.service.messaging().store_pulled(
            DestinationRef::Queue(queue),
            vec![(id, event)],
            self.config().window_ms(),
        );
        if let Some(stopped) = stored.await? {
            return Err(Failure::new(
                code,
                format!(
                    "{detail}. The dead-letter queue rejects it too: {}",
                    stopped.error
                ),
            ));
        }
        tracing::warn!(link = %self.link.name, code, detail, "a link has dead-lettered an event");
        let since = Some(self.service.context().clock().now());
        self.status.update(|it| {
            it.dead_lettered += 1;
            it.last_dead_letter = Some(Cause {
                since,
                ..Cause::new("dead_lettered", &format!("{detail} ({code})"))
            });
        });
        Ok(())
    }
}

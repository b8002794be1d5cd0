//! What the requests of one running link share.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Link;
use millrace_model::config::link::{Cause, LinkConfig};
use millrace_model::config::subscription::Destination;
use millrace_model::{Event, QueueKind};
use millrace_service::{BatchResult, Pace, Refused, Service, Task};

use crate::client::Client;
use crate::failure::{Backoff, Failure};
use crate::status::{LinkComponent, Status};

pub(crate) struct Worker {
    pub(crate) service: Service,
    pub(crate) link: Arc<Link>,
    pub(crate) client: Client,
    pub(crate) status: Status,
    pub(crate) task: Task,
}

impl Worker {
    pub(crate) fn config(&self) -> &LinkConfig {
        &self.link.settings.config
    }

    pub(crate) fn pace(&self) -> Pace {
        Pace::new(self.config().max_per_second.map(f64::from))
    }

    /// Whether the link has changed, so that this task is about to be stopped.
    pub(crate) fn is_outdated(&self) -> bool {
        let version = self.service.context().link_version(&self.link.name);
        version != Some(self.link.settings.version)
    }

    /// Whether the local end is a FIFO queue.
    pub(crate) fn has_fifo_queue(&self) -> bool {
        let Destination::Queue(name) = &self.config().local else {
            return false;
        };
        let queue = self.service.context().known_queue(name.as_str());
        queue.is_some_and(|queue| queue.settings.config.kind == QueueKind::Fifo)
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
    pub(crate) fn failed(
        &self,
        part: LinkComponent,
        failure: &Failure,
        backoff: &mut Backoff,
    ) -> Duration {
        self.status.set(part, Some(&failure.cause));
        backoff.after(failure, self.service.context().entropy())
    }

    /// Moves a rejected event, which has this `sequence` in the buffer, to the dead-letter queue.
    /// Fails with `cause` if there is none.
    pub(crate) async fn dead_letter(
        &self,
        id: &str,
        event: Result<Event, Refused>,
        sequence: u64,
        cause: &Cause,
    ) -> Result<(), Failure> {
        let Cause {
            code,
            detail,
            quote,
            ..
        } = cause;
        let failure_with =
            |advice: &str| Failure::new(code, format!("{detail}. {advice}")).quoting(quote);
        let Some(queue) = &self.config().dead_letter else {
            return Err(failure_with(
                "Fix the destination, or set the link's `dead_letter`",
            ));
        };

        let messaging = self.service.messaging();
        let stored = messaging.store_rejected(&self.link, queue, id, event, sequence, cause);
        let BatchResult {
            duplicates,
            stopped,
        } = stored.await?;
        if let Some(stopped) = stopped {
            let code = stopped.error.code();
            return Err(failure_with(&format!(
                "The dead-letter queue refuses it with `{code}`"
            )));
        }

        tracing::warn!(link = %self.link.name, code, detail, "a link has dead-lettered an event");
        let since = Some(self.service.context().clock().now());
        self.status.update(|activity| {
            if duplicates == [false] {
                activity.dead_lettered += 1;
            }
            activity.last_dead_letter = Some(Cause {
                since,
                ..Cause::new("dead_lettered", &format!("{detail} with `{code}`")).quoting(quote)
            });
        });
        Ok(())
    }
}

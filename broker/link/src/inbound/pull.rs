//! One pull: receives messages, stores them here, and only then deletes them at their source.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use millrace_model::link::{Cause, ClusterTag, Path};
use millrace_model::subscription::Destination;
use millrace_model::{Event, QueueKind, limit};
use millrace_service::{ServiceError, Stopped};
use tokio::time::{Instant, sleep};

use crate::failure::{Backoff, Failure};
use crate::source::{self, Message, Source, VISIBILITY_SECONDS};
use crate::status::Part;
use crate::worker::Worker;

const DELETE_ATTEMPTS_MAX: u32 = 4;

/// How long the error of a message is shown unless it recurs.
const MESSAGE_ERROR_MAX: Duration = Duration::from_secs(2 * VISIBILITY_SECONDS as u64);

pub(super) struct Puller {
    pub(super) worker: Arc<Worker>,
    pub(super) source: &'static dyn Source,
    /// Each pull that waits for the destination holds a clone.
    blocked: Arc<()>,
    message_failed_at: Mutex<Option<Instant>>,
}

impl Puller {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            source: source::of(worker.config().remote.kind),
            worker,
            blocked: Arc::default(),
            message_failed_at: Mutex::default(),
        }
    }

    /// Whether the destination accepts nothing. Further receives would only use up the messages'
    /// attempts at their source.
    pub(super) fn is_blocked(&self) -> bool {
        Arc::strong_count(&self.blocked) > 1
    }

    /// Returns how many messages were moved.
    pub(super) async fn pull(
        &self,
        remote: Option<ClusterTag>,
        max: u32,
        wait_seconds: u32,
    ) -> Result<usize, Failure> {
        let worker = &*self.worker;
        let Some(received) = worker
            .unless_stopped(self.source.receive(worker, max, wait_seconds))
            .await
        else {
            return Ok(0);
        };
        let mut messages = received?;
        for message in messages.iter_mut().filter(|it| it.problem.is_none()) {
            message.problem = self.stamp(&mut message.event, remote).err();
        }
        worker
            .status
            .update(|it| it.sent_at = messages.first().map(|it| it.sent_at));
        let receipts = self.store(messages).await;
        if !receipts.is_empty() {
            self.delete(&receipts).await?;
        }
        Ok(receipts.len())
    }

    /// Adds the source to the event's path.
    fn stamp(&self, event: &mut Event, remote: Option<ClusterTag>) -> Result<(), ServiceError> {
        let Some(remote) = remote else { return Ok(()) };
        match (
            Path::of(event).visits(remote),
            self.worker.config().on_demand,
        ) {
            (1.., true) => Ok(()),
            // One return is the way back from a move.
            (2.., false) => Err(ServiceError::problem(
                "",
                "link_loop",
                "links pull it back and forth: pause one, or set `on_demand` on both",
            )),
            _ => Path::extend(event, remote).map_err(ServiceError::Problem),
        }
    }

    /// Stores messages in order, and returns the receipts of those that are safe here.
    async fn store(&self, mut messages: Vec<Message>) -> Vec<String> {
        let (worker, config) = (&*self.worker, self.worker.config());
        let (mut receipts, mut backoff, mut blocked, mut most) =
            (Vec::new(), Backoff::default(), None, usize::MAX);
        while !messages.is_empty() {
            let count = fitting(&messages).min(most);
            let events = messages[..count]
                .iter()
                .map(|it| (it.id.as_str(), it.checked()))
                .collect();
            let stored = worker
                .service
                .messaging()
                .store_pulled(config.local.as_ref(), events, config.window_ms())
                .await;
            let done = stored
                .as_ref()
                .map_or(0, |it| it.as_ref().map_or(count, |it| it.at));
            receipts.extend(messages.drain(..done).map(|it| it.receipt));
            worker.status.update(|it| it.transferred += done as u64);
            if done > 0 {
                backoff = Backoff::default();
            }
            let error = match stored {
                Ok(None) => {
                    most = most.saturating_mul(2);
                    continue;
                }
                Ok(Some(stopped)) if stopped.is_permanent() => {
                    if stopped.at == 0 {
                        receipts.extend(self.reject(&mut messages, &stopped).await);
                    }
                    continue;
                }
                Ok(Some(Stopped { error, .. })) | Err(error) => error,
            };
            // The size of the batch may be the cause.
            (most, blocked) = (count.div_ceil(2), Some(Arc::clone(&self.blocked)));
            let pause = worker.failed(Part::Destination, &error.into(), &mut backoff);
            if worker.unless_stopped(sleep(pause)).await.is_none() {
                break;
            }
        }
        if blocked.take().is_some() && !self.is_blocked() {
            worker.status.set(Part::Destination, None);
        }
        receipts
    }

    /// Takes the first message off the list. Returns its receipt if it became a dead letter.
    async fn reject(&self, messages: &mut Vec<Message>, stopped: &Stopped) -> Option<String> {
        let key = |it: &Message| Some(it.event.partition_key()?.into_owned());
        let (
            own_key,
            Message {
                id, receipt, event, ..
            },
        ) = (key(&messages[0]), messages.remove(0));
        let cause = Cause::new(
            stopped.error.code(),
            &format!("message {id} is rejected: {}", stopped.error),
        );

        let Err(failure) = self.worker.dead_letter(&id, Ok(event), &cause).await else {
            return Some(receipt);
        };
        self.note_message_error(&failure.cause);
        // Its successors stay at the source with it.
        if self.is_ordered() {
            messages.retain(|it| key(it).is_none() || key(it) != own_key);
        }
        None
    }

    fn is_ordered(&self) -> bool {
        let Destination::Queue(name) = &self.worker.config().local else {
            return true;
        };
        self.worker
            .service
            .context()
            .known_queue(name.as_str())
            .is_some_and(|it| it.settings.config.kind == QueueKind::Fifo)
    }

    async fn delete(&self, receipts: &[String]) -> Result<(), Failure> {
        let (mut backoff, mut attempts) = (Backoff::default(), 0);
        while let Err(failure) = self.source.delete(&self.worker, receipts).await {
            attempts += 1;
            if attempts == DELETE_ATTEMPTS_MAX {
                self.note_message_error(&Cause::new(
                    &failure.cause.code,
                    &format!("cannot delete stored messages: {}", failure.cause.detail),
                ));
                return Err(failure);
            }
            if failure.cause.code == "unreachable" {
                self.worker.client.rotate();
            }
            sleep(backoff.after(&failure, self.worker.service.context().entropy())).await;
        }
        Ok(())
    }

    fn note_message_error(&self, cause: &Cause) {
        *self
            .message_failed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        self.worker.status.set(Part::Message, Some(cause));
    }

    pub(super) fn expire_message_error(&self) {
        let mut failed_at = self
            .message_failed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if failed_at
            .take_if(|it| it.elapsed() >= MESSAGE_ERROR_MAX)
            .is_some()
        {
            self.worker.status.set(Part::Message, None);
        }
    }
}

/// How many of the first messages go into one command.
fn fitting(messages: &[Message]) -> usize {
    let mut bytes = 0;
    let fits = |it: &&Message| {
        bytes += it.event.data.bytes().len();
        bytes <= limit::LINK_BATCH_BYTES
    };
    messages.iter().take_while(fits).count().max(1)
}

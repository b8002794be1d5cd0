//! One pull: receives messages, stores them here, and only then deletes them at their source.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use millrace_model::config::link::{Cause, ClusterTag, Path};
use millrace_model::config::subscription::Destination;
use millrace_model::{Event, base::digest, limit};
use millrace_service::{BatchResult, ServiceError, Stopped};
use tokio::time::{Instant, sleep};

use crate::failure::{Backoff, Failure};
use crate::source::{self, Message, Poll, Source, VISIBILITY_SECONDS};
use crate::status::Part;
use crate::worker::Worker;

const DELETE_ATTEMPTS_MAX: u32 = 4;

const REFUSED_IDS_MAX: usize = 100;

/// How long a pull retries a destination that is throttled or unavailable.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the error of a message is shown unless it recurs.
const MESSAGE_ERROR_MAX: Duration = Duration::from_secs(2 * VISIBILITY_SECONDS as u64);

pub(super) struct Puller {
    pub(super) worker: Arc<Worker>,
    pub(super) source: &'static dyn Source,
    /// Messages that could not be stored, and that the link keeps leased.
    pub(super) held: tokio::sync::Mutex<Vec<Message>>,
    /// Whether some of them wait for the destination.
    pub(super) is_blocked: AtomicBool,
    /// Digests of the ids in deletions that the source has refused since it last accepted one.
    refused: Mutex<BTreeSet<String>>,
    /// Whether the last attempt to extend or release leases has worked.
    pub(super) can_keep: AtomicBool,
    message_failed_at: Mutex<Option<Instant>>,
}

/// The result of a pull.
#[derive(Default)]
pub(super) struct Pull {
    pub(super) moved: u32,
    /// Their average size.
    pub(super) message_bytes: Option<u64>,
    /// Why the destination has not taken the rest.
    pub(super) blocked: Option<Failure>,
}

/// Messages on their way to the destination.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) open: Vec<Message>,
    /// Those that the destination has rejected, and their successors.
    pub(super) rejected: Vec<Message>,
    pub(super) moved: u32,
    /// Why stored messages are still at their source.
    undeleted: Option<Failure>,
}

impl Batch {
    pub(super) fn new(open: Vec<Message>) -> Self {
        Self {
            open,
            ..Self::default()
        }
    }

    /// Sets the open messages aside that have one of these keys.
    fn set_aside(&mut self, keys: &BTreeSet<Cow<'_, str>>) {
        let follows = |it: &mut Message| {
            it.event
                .partition_key()
                .is_some_and(|it| keys.contains(&it))
        };
        self.rejected.extend(self.open.extract_if(.., follows));
    }
}

impl Puller {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            source: source::of(worker.config().remote.kind),
            worker,
            held: tokio::sync::Mutex::default(),
            is_blocked: false.into(),
            refused: Mutex::default(),
            can_keep: false.into(),
            message_failed_at: Mutex::default(),
        }
    }

    /// Whether the destination accepts nothing. Further receives would only use up the messages'
    /// attempts at their source.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Relaxed)
    }

    /// Whether a rejected message will come back. Its successors must not come with it, and use up
    /// their attempts too.
    pub(super) fn is_careful(&self) -> bool {
        !self.can_keep.load(Relaxed) && self.failed_at().is_some()
    }

    pub(super) async fn pull(
        &self,
        remote: Option<ClusterTag>,
        poll: Poll,
    ) -> Result<Pull, Failure> {
        let worker = &*self.worker;
        let received = worker.unless_stopped(self.source.receive(worker, poll));
        let Some(received) = received.await else {
            return Ok(Pull::default());
        };
        let mut batch = Batch::new(received?);
        for message in batch.open.iter_mut().filter(|it| it.problem.is_none()) {
            message.problem = self.stamp(&mut message.event, remote).err();
        }
        let sent_at = batch.open.first().and_then(|it| it.past.sent_at);
        worker.status.update(|it| it.sent_at = sent_at);
        let bytes: u64 = batch.open.iter().map(|it| size(it) as u64).sum();
        let message_bytes = bytes.checked_div(batch.open.len() as u64);
        if self.is_ordered() {
            let held = self.held.lock().await;
            let keys = held.iter().filter_map(|it| it.event.partition_key());
            batch.set_aside(&keys.collect());
        }
        let (began, mut backoff) = (Instant::now(), Backoff::default());
        let blocked = loop {
            let Err(failure) = self.advance(&mut batch).await else {
                break None;
            };
            let pause = backoff.after(&failure, worker.service.context().entropy());
            if failure.cause.code == "queue_full"
                || began.elapsed() + pause > PATIENCE
                || worker.unless_stopped(sleep(pause)).await.is_none()
            {
                break Some(failure);
            }
        };
        if blocked.is_none() && !self.is_blocked() {
            worker.status.set(Part::Destination, None);
        }
        self.put_back(batch.rejected, batch.open).await;
        batch.undeleted.map_or(Ok(()), Err)?;
        Ok(Pull {
            moved: batch.moved,
            message_bytes,
            blocked,
        })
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

    /// Stores the open messages in order, and deletes each part at once.
    ///
    /// # Errors
    /// Why the destination takes no more.
    pub(super) async fn advance(&self, batch: &mut Batch) -> Result<(), Failure> {
        let mut most = usize::MAX;
        while !batch.open.is_empty() {
            let count = fitting(&batch.open).min(most);
            let (done, stopped) = match self.store(&mut batch.open[..count]).await {
                // The size of the batch may be the cause.
                Err(error) if count > 1 && error.code() == "rate_limited" && most > 1 => {
                    most = count / 2;
                    continue;
                }
                stored => stored?,
            };
            self.finish(batch, done).await;
            match stopped {
                None => most = most.saturating_mul(2),
                Some(stopped) if !stopped.is_permanent() => return Err(stopped.into()),
                Some(stopped) if stopped.at == 0 => {
                    self.reject(batch, &stopped).await;
                    most = 1;
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Returns how many of the messages are safe here.
    async fn store(
        &self,
        messages: &mut [Message],
    ) -> Result<(usize, Option<Stopped>), ServiceError> {
        let (worker, pulled) = (&*self.worker, messages.iter().map(Message::pulled));
        let service = worker.service.for_link(&worker.link);
        let stored = service
            .messaging()
            .store_pulled(&worker.link, pulled.collect());
        let stored = stored.await;
        let were_new = Vec::from_iter(messages.iter_mut().map(|it| std::mem::take(&mut it.is_new)));
        let BatchResult {
            duplicates,
            stopped,
        } = stored?;
        let count = duplicates.iter().filter(|it| !**it).count() as u64;
        worker.status.update(|it| it.transferred += count);
        let mut done = duplicates.len();
        // A first delivery that is known here was sent again on purpose, as by a rewind.
        for at in (0..done)
            .rev()
            .filter(|at| duplicates[*at] && were_new[*at])
        {
            messages[at].id = format!("{}/{}", messages[at].id, messages[at].receipt);
            done = at;
        }
        for (message, was_new) in messages.iter_mut().zip(were_new).skip(duplicates.len()) {
            message.is_new = was_new;
        }
        Ok((done, stopped.filter(|it| it.at == done)))
    }

    /// Deletes the first `count` open messages at their source.
    async fn finish(&self, batch: &mut Batch, count: usize) {
        let done = Vec::from_iter(batch.open.drain(..count));
        batch.moved += count as u32;
        for messages in done.chunks(self.source.limits(&self.worker).batch as usize) {
            if batch.undeleted.is_none() {
                batch.undeleted = self.delete(messages).await.err();
            }
        }
    }

    /// Makes the first open message a dead letter, or else sets it aside.
    async fn reject(&self, batch: &mut Batch, stopped: &Stopped) {
        let (worker, message) = (&*self.worker, &batch.open[0]);
        let quote = worker.client.redact(&stopped.error.to_string());
        let cause = Cause::new(stopped.error.code(), "the destination rejects a message");
        let (event, cause) = (Ok(message.event.clone()), cause.quoting(&quote));
        match worker.dead_letter(&message.id, event, 0, &cause).await {
            Ok(()) => self.finish(batch, 1).await,
            Err(failure) => {
                let message = batch.open.remove(0);
                let quote = format!("{quote}; message {}", worker.client.redact(&message.id));
                self.note_message_error(&failure.quoting(&quote).cause);
                let key = message.event.partition_key().filter(|_| self.is_ordered());
                let keys = BTreeSet::from_iter(key.map(|it| Cow::Owned(it.into_owned())));
                batch.rejected.push(message);
                batch.set_aside(&keys);
            }
        }
    }

    fn is_ordered(&self) -> bool {
        matches!(self.worker.config().local, Destination::Topic(_)) || self.worker.has_fifo_queue()
    }

    async fn delete(&self, messages: &[Message]) -> Result<(), Failure> {
        let receipts = receipts(messages);
        let (mut backoff, mut attempts) = (Backoff::default(), 0);
        let are_valid = loop {
            let failure = match self.source.delete(&self.worker, &receipts).await {
                Ok(are_valid) => break are_valid,
                Err(failure) => failure,
            };
            attempts += 1;
            if attempts == DELETE_ATTEMPTS_MAX {
                let detail = format!("cannot delete stored messages: {}", failure.cause.detail);
                self.note_message_error(&Cause {
                    detail,
                    ..Cause::clone(&failure.cause)
                });
                return Err(failure);
            }
            if failure.cause.code == "unreachable" {
                self.worker.client.rotate();
            }
            sleep(backoff.after(&failure, self.worker.service.context().entropy())).await;
        };
        self.note_deletion(messages, are_valid);
        Ok(())
    }

    /// Receipts expire after a pause, so only a second refusal for one message is an error.
    fn note_deletion(&self, messages: &[Message], are_valid: bool) {
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        if are_valid {
            return refused.clear();
        }
        let ids = messages
            .iter()
            .map(|it| digest::of(it.id.as_bytes()).to_string());
        let is_repeated = ids.clone().any(|it| refused.contains(&it));
        let more = REFUSED_IDS_MAX.saturating_sub(refused.len());
        refused.extend(ids.take(more));
        if is_repeated {
            let detail = "cannot delete stored messages: the source keeps refusing their receipts";
            self.note_message_error(&Cause::new("invalid_receipt", detail));
        }
    }

    fn failed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let failed_at = self.message_failed_at.lock();
        failed_at.unwrap_or_else(PoisonError::into_inner)
    }

    fn note_message_error(&self, cause: &Cause) {
        *self.failed_at() = Some(Instant::now());
        self.worker.status.set(Part::Message, Some(cause));
    }

    pub(super) fn clear_message_error(&self) {
        if self.failed_at().take().is_some() {
            self.worker.status.set(Part::Message, None);
        }
    }

    pub(super) fn expire_message_error(&self) {
        let failed_at = *self.failed_at();
        if failed_at.is_some_and(|it| it.elapsed() >= MESSAGE_ERROR_MAX) {
            self.clear_message_error();
        }
    }
}

pub(super) fn receipts(messages: &[Message]) -> Vec<&str> {
    messages.iter().map(|it| it.receipt.as_str()).collect()
}

fn size(message: &Message) -> usize {
    let event = &message.event;
    let extensions = event.extensions.iter().map(|(_, it)| it.text().len());
    event.data.bytes().len() + extensions.sum::<usize>()
}

/// How many of the first messages go into one command.
fn fitting(messages: &[Message]) -> usize {
    let mut bytes = 0;
    let fits = |it: &&Message| {
        bytes += size(it);
        bytes <= limit::LINK_BATCH_BYTES
    };
    messages.iter().take_while(fits).count().max(1)
}

//! One pull: receives messages, stores them here, and only then deletes them at their source.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use millrace_model::config::link::{Cause, ClusterTag, Path};
use millrace_model::config::subscription::Destination;
use millrace_model::{Event, base::digest, limit};
use millrace_service::{BatchResult, ServiceError, Stopped};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::failure::{Backoff, Failure};
use crate::source::{self, Poll, Source, SourceMessage, VISIBILITY_SECONDS};
use crate::status::LinkComponent;
use crate::worker::Worker;

const DELETE_ATTEMPTS_MAX: u32 = 4;

const REFUSED_IDS_MAX: usize = 100;

/// How long a pull retries a destination that is throttled or unavailable.
const RETRY_DURATION_MAX: Duration = Duration::from_secs(5);

/// How long the error of a message is shown unless it recurs.
const MESSAGE_ERROR_MAX: Duration = Duration::from_secs(2 * VISIBILITY_SECONDS as u64);

/// The state that the concurrent pulls of one link share.
pub(super) struct Puller {
    pub(super) worker: Arc<Worker>,
    pub(super) source: &'static dyn Source,
    /// Messages that could not be stored, and that the link keeps leased.
    pub(super) held: tokio::sync::Mutex<Vec<SourceMessage>>,
    /// Whether some of them wait for the destination.
    pub(super) is_blocked: AtomicBool,
    /// Digests of the ids in deletions that the source has refused since it last accepted one.
    refused_deletions: Mutex<BTreeSet<String>>,
    /// Whether the last attempt to extend or release leases has worked.
    pub(super) can_keep: AtomicBool,
    /// When a single message last failed, while that error is shown.
    message_failed_at: Mutex<Option<Instant>>,
}

/// The result of a pull.
#[derive(Default)]
pub(super) struct Pull {
    /// The number of messages that were stored here.
    pub(super) moved: u32,
    /// The average size of the received messages.
    pub(super) message_bytes: Option<u64>,
    /// Why the destination has not taken the rest.
    pub(super) blocked: Option<Failure>,
}

/// Messages on their way to the destination.
#[derive(Default)]
pub(super) struct Batch {
    /// The messages that have yet to be stored, in order.
    pub(super) open: Vec<SourceMessage>,
    /// The messages that the destination has rejected, and later ones with the same keys.
    pub(super) rejected: Vec<SourceMessage>,
    pub(super) moved: u32,
    /// The first failure to delete stored messages at their source.
    delete_failure: Option<Failure>,
}

impl Batch {
    pub(super) fn new(open: Vec<SourceMessage>) -> Self {
        Self {
            open,
            ..Self::default()
        }
    }

    /// Moves the open messages with one of these partition keys to `rejected`, so that they do not
    /// overtake an earlier message that could not be stored.
    fn set_aside(&mut self, keys: &BTreeSet<Cow<'_, str>>) {
        let has_key = |message: &mut SourceMessage| {
            let key = message.event.partition_key();
            key.is_some_and(|key| keys.contains(&key))
        };
        self.rejected.extend(self.open.extract_if(.., has_key));
    }
}

impl Puller {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            source: source::of(worker.config().remote.kind),
            worker,
            held: tokio::sync::Mutex::default(),
            is_blocked: false.into(),
            refused_deletions: Mutex::default(),
            can_keep: false.into(),
            message_failed_at: Mutex::default(),
        }
    }

    /// Whether the destination accepts nothing. Further receives would only use up the messages'
    /// attempts at their source.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Relaxed)
    }

    /// Whether a rejected message will be delivered again. The link must then receive one message
    /// at a time, or its successors would come with it, and use up their attempts too.
    pub(super) fn must_receive_singly(&self) -> bool {
        !self.can_keep.load(Relaxed) && self.message_failed_at.lock().is_some()
    }

    /// Receives one batch, stores what the destination accepts, and releases or holds the rest.
    /// `remote` is the source's tag, if the source is Millrace.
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

        for message in &mut batch.open {
            if message.problem.is_none() {
                message.problem = self.extend_path(&mut message.event, remote).err();
            }
        }

        let sent_at = batch.open.first().and_then(|first| first.past.sent_at);
        worker.status.update(|activity| activity.sent_at = sent_at);
        let bytes: u64 = batch.open.iter().map(|message| size(message) as u64).sum();
        let message_bytes = bytes.checked_div(batch.open.len() as u64);

        // No message may overtake a held one with the same key.
        if self.is_ordered() {
            let held = self.held.lock().await;
            let keys = held
                .iter()
                .filter_map(|message| message.event.partition_key());
            batch.set_aside(&keys.collect());
        }

        let blocked = self.transfer_with_retries(&mut batch).await.err();
        if blocked.is_none() && !self.is_blocked() {
            worker.status.set(LinkComponent::Destination, None);
        }

        self.put_back(batch.rejected, batch.open).await;
        if let Some(failure) = batch.delete_failure {
            return Err(failure);
        }
        Ok(Pull {
            moved: batch.moved,
            message_bytes,
            blocked,
        })
    }

    /// Adds the source to the event's path, and refuses an event that is caught in a loop.
    fn extend_path(
        &self,
        event: &mut Event,
        remote: Option<ClusterTag>,
    ) -> Result<(), ServiceError> {
        let Some(remote) = remote else { return Ok(()) };
        let visits = Path::of(event).visits(remote);
        let on_demand = self.worker.config().on_demand;

        // On-demand links may pull a message back and forth, following the consumers.
        if on_demand && visits >= 1 {
            return Ok(());
        }

        // For other links, one return is the way back from a move, and a second one is a loop.
        if visits >= 2 {
            return Err(ServiceError::problem(
                "",
                "link_loop",
                "links pull it back and forth: pause one, or set `on_demand` on both",
            ));
        }
        Path::extend(event, remote).map_err(ServiceError::Problem)
    }

    /// Calls [`Self::transfer`], and retries for a short time unless a queue is full.
    async fn transfer_with_retries(&self, batch: &mut Batch) -> Result<(), Failure> {
        let worker = &*self.worker;
        let began = Instant::now();
        let mut backoff = Backoff::default();

        while let Err(failure) = self.transfer(batch).await {
            let pause = backoff.after(&failure, worker.service.context().entropy());
            if failure.cause.code == "queue_full"
                || began.elapsed() + pause > RETRY_DURATION_MAX
                || worker.unless_stopped(sleep(pause)).await.is_none()
            {
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Stores the open messages in order, part by part, and deletes each stored part at the source.
    ///
    /// # Errors
    /// Why the destination takes no more.
    pub(super) async fn transfer(&self, batch: &mut Batch) -> Result<(), Failure> {
        let mut count_max = usize::MAX;
        while !batch.open.is_empty() {
            let count = count_fitting(&batch.open).min(count_max);
            let (stored_count, stopped) = match self.store(&mut batch.open[..count]).await {
                // A smaller part may be within the rate limit.
                Err(error) if count > 1 && error.code() == "rate_limited" && count_max > 1 => {
                    count_max = count / 2;
                    continue;
                }
                stored => stored?,
            };
            self.finish(batch, stored_count).await;

            match stopped {
                None => count_max = count_max.saturating_mul(2),
                Some(stopped) if !stopped.is_permanent() => return Err(stopped.into()),
                Some(stopped) if stopped.at == 0 => {
                    self.reject_first(batch, &stopped).await;
                    count_max = 1;
                }
                // A rejection is certain only for the first message of a part. This one is next.
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Stores `messages` with one command. Returns how many of the first ones are safely stored,
    /// and the error of the next one, if it has one.
    async fn store(
        &self,
        messages: &mut [SourceMessage],
    ) -> Result<(usize, Option<Stopped>), ServiceError> {
        let worker = &*self.worker;
        let pulled = messages.iter().map(SourceMessage::pulled).collect();
        let service = worker.service.for_job(&worker.link.name);
        let result = service.messaging().store_pulled(&worker.link, pulled).await;

        // Even a failed attempt may have stored the messages, so a retry can find real duplicates.
        let were_new: Vec<bool> = messages
            .iter_mut()
            .map(|message| std::mem::take(&mut message.is_new))
            .collect();
        let BatchResult {
            duplicates,
            stopped,
        } = result?;

        let added = duplicates
            .iter()
            .filter(|is_duplicate| !**is_duplicate)
            .count() as u64;
        worker
            .status
            .update(|activity| activity.transferred += added);

        // A first delivery that looks like a duplicate was sent again on purpose, as by a rewind.
        // It gets a new id, and stays open together with all messages after it.
        let mut stored_count = duplicates.len();
        for index in (0..duplicates.len()).rev() {
            if duplicates[index] && were_new[index] {
                let message = &mut messages[index];
                message.id = format!("{}/{}", message.id, message.receipt);
                stored_count = index;
            }
        }

        // The messages that the command did not reach are certainly not stored.
        for (message, was_new) in messages.iter_mut().zip(were_new).skip(duplicates.len()) {
            message.is_new = was_new;
        }
        Ok((
            stored_count,
            stopped.filter(|stopped| stopped.at == stored_count),
        ))
    }

    /// Counts the first `count` open messages as moved, and deletes them at their source.
    async fn finish(&self, batch: &mut Batch, count: usize) {
        let stored = Vec::from_iter(batch.open.drain(..count));
        batch.moved += count as u32;

        for messages in stored.chunks(self.source.limits(&self.worker).batch as usize) {
            if batch.delete_failure.is_none() {
                batch.delete_failure = self.delete(messages).await.err();
            }
        }
    }

    /// Makes the first open message a dead letter, or else sets it aside.
    async fn reject_first(&self, batch: &mut Batch, stopped: &Stopped) {
        let worker = &*self.worker;
        let message = &batch.open[0];
        let quote = worker.client.redact(&stopped.error.to_string());
        let cause =
            Cause::new(stopped.error.code(), "the destination rejects a message").quoting(&quote);

        let event = Ok(message.event.clone());
        let Err(failure) = worker.dead_letter(&message.id, event, 0, &cause).await else {
            return self.finish(batch, 1).await;
        };

        let message = batch.open.remove(0);
        let quote = format!("{quote}; message {}", worker.client.redact(&message.id));
        self.note_message_error(&failure.quoting(&quote).cause);

        // The later messages with the same key must wait for this one.
        let mut keys = BTreeSet::new();
        if let Some(key) = message.event.partition_key()
            && self.is_ordered()
        {
            keys.insert(Cow::Owned(key.into_owned()));
        }
        batch.rejected.push(message);
        batch.set_aside(&keys);
    }

    /// Whether the destination keeps the order of messages with the same key.
    fn is_ordered(&self) -> bool {
        matches!(self.worker.config().local, Destination::Topic(_)) || self.worker.has_fifo_queue()
    }

    /// Deletes stored messages at their source, with a few retries.
    async fn delete(&self, messages: &[SourceMessage]) -> Result<(), Failure> {
        let receipts = receipts(messages);
        let mut backoff = Backoff::default();
        let mut attempts = 0;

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
    fn note_deletion(&self, messages: &[SourceMessage], are_valid: bool) {
        let mut refused = self.refused_deletions.lock();
        if are_valid {
            return refused.clear();
        }

        let ids = messages
            .iter()
            .map(|message| digest::of(message.id.as_bytes()).to_string());
        let is_repeated = ids.clone().any(|id| refused.contains(&id));
        let free = REFUSED_IDS_MAX.saturating_sub(refused.len());
        refused.extend(ids.take(free));

        if is_repeated {
            let detail = "cannot delete stored messages: the source keeps refusing their receipts";
            self.note_message_error(&Cause::new("invalid_receipt", detail));
        }
    }

    fn note_message_error(&self, cause: &Cause) {
        *self.message_failed_at.lock() = Some(Instant::now());
        self.worker.status.set(LinkComponent::Message, Some(cause));
    }

    pub(super) fn clear_message_error(&self) {
        if self.message_failed_at.lock().take().is_some() {
            self.worker.status.set(LinkComponent::Message, None);
        }
    }

    pub(super) fn expire_message_error(&self) {
        let failed_at = *self.message_failed_at.lock();
        if failed_at.is_some_and(|time| time.elapsed() >= MESSAGE_ERROR_MAX) {
            self.clear_message_error();
        }
    }
}

pub(super) fn receipts(messages: &[SourceMessage]) -> Vec<&str> {
    messages
        .iter()
        .map(|message| message.receipt.as_str())
        .collect()
}

/// Estimates the size of a message from its data and extensions.
fn size(message: &SourceMessage) -> usize {
    let event = &message.event;
    let extensions = event.extensions.iter().map(|(_, value)| value.text().len());
    event.data.bytes().len() + extensions.sum::<usize>()
}

/// How many of the first messages go into one command.
fn count_fitting(messages: &[SourceMessage]) -> usize {
    let mut bytes = 0;
    let fits = |message: &&SourceMessage| {
        bytes += size(message);
        bytes <= limit::LINK_BATCH_BYTES
    };
    messages.iter().take_while(fits).count().max(1)
}

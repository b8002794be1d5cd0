//! Sends the buffer of an outbound link to its target, with several batches in flight.
//!
//! Any failure ends the connection. The next one asks the target for its mark and continues there,
//! so no step needs to know whether an earlier request took effect.

mod batch;
mod target;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::RemoteHandle;
use millrace_model::catalog::Queue;
use millrace_model::config::link::{BatchReceipt, Cause, Progress, StoredLinkState};
use millrace_model::log::query::PeekedEntry;
use millrace_model::{Event, Feature, Refusal, limit};
use millrace_service::{MemoryReservation, Pace, ServiceError};
use tokio::time::{Instant, sleep, timeout};

use crate::failure::{Backoff, Failure};
use crate::status::LinkComponent;
use crate::worker::Worker;
use batch::{Batch, Sent};
use target::{LoopFilter, topic_sequence};

/// Most batches in flight.
const WINDOW_MAX: usize = 24;

/// A batch that takes longer halves the window, so that a narrow line causes no timeouts.
const SLOW: Duration = Duration::from_secs(2);

/// How often the buffer is read while batches are in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often an empty buffer is read. Only a delayed event arrives without a wake-up.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// How often an idle link checks its target.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// More immediate reconnections without progress are a failure.
const RESYNCS_MAX: u32 = 3;

/// The memory of a batch that is being read: its events, and the request made of them.
const BATCH_BYTES_MAX: usize = 2 * limit::STORED_EVENT_BYTES_MAX;

/// The state of an outbound link that outlasts a connection.
struct Sender<'a> {
    worker: &'a Arc<Worker>,
    pace: Pace,
    backoff: Backoff,
    /// Connections since an entry last left the buffer, or the buffer was empty.
    resyncs: u32,
    /// The sequence of the entry that the target has just rejected, and the cause.
    rejected: Option<(u64, Cause)>,
}

/// A run of batches, from reading the target's mark until a failure or a resynchronization.
struct Connection<'a, 'w> {
    sender: &'a mut Sender<'w>,
    buffer: Arc<Queue>,
    record: StoredLinkState,
    loop_filter: LoopFilter,
    /// The target's mark at the start.
    target: BatchReceipt,
    /// The last sequence that was read from the buffer.
    last_read: u64,
    /// The last sequence that was sent. Echoes are read, but not sent.
    last_sent: u64,
    /// The batches that await their responses, oldest first.
    in_flight: VecDeque<RemoteHandle<Sent>>,
    /// Most batches in flight. It starts at one, like `batch_events`, so that little is sent to a
    /// target that accepts nothing.
    window: usize,
    /// Most events in a batch.
    batch_events: u32,
    last_response_at: Instant,
}

/// Why a connection ends.
enum End {
    Failed(Failure),
    /// The positions must be compared again.
    Resync,
}

impl<T: Into<Failure>> From<T> for End {
    fn from(failure: T) -> Self {
        Self::Failed(failure.into())
    }
}

/// Runs one connection after another, until the future is dropped.
pub(crate) async fn run(worker: &Arc<Worker>) {
    let mut sender = Sender {
        worker,
        pace: worker.pace(),
        backoff: Backoff::default(),
        rejected: None,
        resyncs: 0,
    };

    loop {
        let Err(end) = async { sender.connect().await?.run().await }.await;
        sender.resyncs += 1;
        let failure = match end {
            End::Failed(failure) => failure,
            End::Resync if sender.resyncs > RESYNCS_MAX => Failure::new(
                "invalid_response",
                "the target reports inconsistent positions",
            ),
            End::Resync => continue,
        };

        // Try the next URL, after a pause.
        sender.rejected = None;
        sender.resyncs = 0;
        worker.client.rotate();
        sleep(worker.failed(LinkComponent::Remote, &failure, &mut sender.backoff)).await;
    }
}

impl<'w> Sender<'w> {
    /// Reads the stored progress and the target's mark, and returns a connection that starts there.
    async fn connect(&mut self) -> Result<Connection<'_, 'w>, End> {
        let worker = self.worker;
        let context = worker.service.context();
        let buffer = worker
            .link
            .parts()
            .and_then(|parts| context.known_queue(parts.buffer.as_str()));
        let buffer = buffer.ok_or_else(|| {
            ServiceError::from(Refusal::LinkNotFound(worker.link.name.to_string()))
        })?;

        // Read the progress first. The mark can then be behind it only if the target lost events.
        let mut record = worker.service.messaging().link_progress(&buffer).await?;

        // The stream is not this cluster's at the first start, and after a restore.
        if record.progress.cluster != worker.client.cluster.0 {
            if record.progress.stream != 0 {
                // If the target was restored too, the old stream's mark shows what it has lost.
                self.sync_with_target(&buffer, &mut record).await?;
            }
            new_stream(worker, &buffer, &mut record).await?;
        }

        let target = self.sync_with_target(&buffer, &mut record).await?;
        let lost = record.progress.lost + record.tally.skipped;
        worker.status.update(|activity| activity.lost = lost);

        Ok(Connection {
            loop_filter: LoopFilter::of(worker, &record, &target).await?,
            sender: self,
            buffer,
            record,
            last_read: 0,
            last_sent: target.position,
            target,
            in_flight: VecDeque::new(),
            window: 1,
            batch_events: 1,
            last_response_at: Instant::now(),
        })
    }

    /// Reads the target's mark with an empty batch, and stores `record` if the mark changes it.
    async fn sync_with_target(
        &mut self,
        buffer: &Queue,
        record: &mut StoredLinkState,
    ) -> Result<BatchReceipt, End> {
        let worker = self.worker;
        let Progress {
            stream,
            count,
            target,
            ..
        } = record.progress;
        let receipt = Batch::new(worker, stream, 0).post(worker).await?;

        if target::reconcile(worker, buffer, record, &receipt).await? {
            let messaging = worker.service.messaging();
            messaging.confirm_buffer(buffer, 0, record).await?;

            // Count the events that the target accepted without its response arriving.
            let unconfirmed = if target == receipt.cluster.0 {
                receipt.count.saturating_sub(count)
            } else {
                0
            };
            worker
                .status
                .update(|activity| activity.transferred += unconfirmed);
            self.backoff = Backoff::default();
        }
        Ok(receipt)
    }
}

/// Begins a stream: at the first start, and after a restore, which reuses sequences.
async fn new_stream(
    worker: &Worker,
    buffer: &Queue,
    record: &mut StoredLinkState,
) -> Result<(), ServiceError> {
    let context = worker.service.context();
    let progress = &mut record.progress;
    if progress.stream != 0 {
        progress.restored_at = context.clock().now().0;
    }
    progress.cluster = worker.client.cluster.0;
    progress.stream = context.entropy().number().max(1);
    progress.count = 0;

    worker
        .service
        .messaging()
        .confirm_buffer(buffer, 0, record)
        .await
}

impl Connection<'_, '_> {
    /// Alternates between sending a batch and confirming responses, until the connection ends.
    async fn run(mut self) -> Result<Infallible, End> {
        self.skip_finished().await?;

        loop {
            let wait = match self.request_permit() {
                Some(permit) => self.send(permit).await?,
                None => IDLE_INTERVAL,
            };

            if self.in_flight.is_empty() {
                self.idle().await?;
            } else {
                self.confirm(wait).await?;
            }
        }
    }

    /// Returns a permit for one more batch, if the node's budget and the window allow it.
    fn request_permit(&self) -> Option<MemoryReservation> {
        let in_flight = self.in_flight.len();
        let permit = self.sender.worker.client.budget.permit(in_flight)?;
        (in_flight < self.window).then_some(permit)
    }

    /// Deletes the entries at the front of the buffer that need not be sent: echoes, and those that
    /// the target has accepted or rejected in an earlier connection.
    async fn skip_finished(&mut self) -> Result<(), End> {
        let worker = self.sender.worker;
        let messaging = worker.service.messaging();
        let rejected = self.sender.rejected.take();

        // Usually there is nothing to skip, so the first page has one entry.
        let mut page_size = 1;
        loop {
            let page_start = self.last_read;
            let _reservation = worker.client.budget.take(BATCH_BYTES_MAX).await?;
            let page = messaging
                .read_buffer(&self.buffer, page_start, page_size)
                .await?;

            for (entry, event) in page {
                let is_after_mark = entry.sequence > self.target.position;
                if self.loop_filter.is_echo(&entry, &event) {
                    worker.status.update(|activity| activity.echoes += 1);
                } else if let Some((sequence, cause)) = &rejected
                    && *sequence == entry.sequence
                    && is_after_mark
                {
                    self.dispose_of_rejected(&entry, event, cause).await?;
                } else if is_after_mark || entry.enqueued_at.0 > self.target.time {
                    // The target has not accepted this entry.
                    break;
                }

                if let Some(sequence) = topic_sequence(&entry) {
                    self.record.tally.note_sent(sequence);
                }
                self.last_read = entry.sequence;
            }
            if self.last_read == page_start {
                return Ok(());
            }

            messaging
                .confirm_buffer(&self.buffer, self.last_read, &mut self.record)
                .await?;
            page_size = limit::PAGE_ITEMS_MAX;
            self.sender.resyncs = 0;
        }
    }

    /// Makes a rejected event a dead letter. Without a queue for it, the link stops, unless no
    /// setting of the target would help: then the event counts as lost.
    async fn dispose_of_rejected(
        &mut self,
        entry: &PeekedEntry,
        event: Bytes,
        cause: &Cause,
    ) -> Result<(), End> {
        let worker = self.sender.worker;
        let sequence_in_topic = topic_sequence(entry);
        let format = worker.service.context().format();
        let has_tally = format.has(Feature::AccountableLinks);

        if cause.code == "too_many_hops" && worker.config().dead_letter.is_none() && has_tally {
            self.record.tally.skipped += 1;
            self.record.tally.last_skipped = sequence_in_topic.unwrap_or(0);
            worker.status.update(|activity| activity.lost += 1);
            return Ok(());
        }

        // A redrive would send this event out of order.
        let mut cause = cause.clone();
        if let Some(sequence) = sequence_in_topic {
            self.record.tally.note_irregular(sequence);
            cause.detail = format!("{}, event {sequence} of the topic", cause.detail);
        }

        let id = format!("{} {}", self.record.progress.stream, entry.sequence);
        let event =
            Event::from_json(event).map_err(|problems| ServiceError::Problems(problems).into());
        Ok(worker
            .dead_letter(&id, event, entry.sequence, &cause)
            .await?)
    }

    /// Sends the next batch, if there are events. Returns how long to wait before the next one.
    async fn send(&mut self, permit: MemoryReservation) -> Result<Duration, End> {
        let worker = self.sender.worker;
        self.sender.pace.ready().await;

        // Wait for memory only if no batch is in flight. Confirming those would free some.
        let budget = &worker.client.budget;
        let read_reservation = match budget.try_take(BATCH_BYTES_MAX) {
            Some(reservation) => reservation,
            None if self.in_flight.is_empty() => budget.take(BATCH_BYTES_MAX).await?,
            None => return Ok(IDLE_INTERVAL),
        };

        let events_max = self.batch_events.min(self.sender.pace.allowance());
        let entries: Vec<(PeekedEntry, Bytes)> = worker
            .service
            .messaging()
            .read_buffer(&self.buffer, self.last_read, events_max)
            .await?;
        let Some((last, _)) = entries.last() else {
            return Ok(POLL_INTERVAL);
        };

        // An event that is published after a change of the URL must not go to the old one.
        if worker.is_outdated() {
            sleep(POLL_INTERVAL).await;
            return Ok(POLL_INTERVAL);
        }
        self.last_read = last.sequence;

        // While the batch is in flight, reserve only its actual size if possible.
        let bytes: usize = entries.iter().map(|(_, event)| event.len()).sum();
        let is_full = entries.len() == events_max as usize || bytes > limit::LINK_BATCH_BYTES / 2;
        let reservation = budget.try_take(2 * bytes).unwrap_or(read_reservation);

        let mut batch = Batch::new(worker, self.record.progress.stream, self.last_sent);
        batch.fill(entries, &self.loop_filter);
        if batch
            .sequences()
            .first()
            .is_some_and(|first| *first <= self.last_sent)
        {
            // A new event has a used sequence: the node runs on an old copy of its directory.
            new_stream(worker, &self.buffer, &mut self.record).await?;
            return Err(End::Resync);
        }

        self.last_sent = batch.sequences().last().copied().unwrap_or(self.last_sent);
        self.sender.pace.spend(batch.sequences().len() as u32);
        let (request, handle) = batch
            .send(Arc::clone(worker), [permit, reservation])
            .remote_handle();
        tokio::spawn(request);
        self.in_flight.push_back(handle);

        Ok(if is_full {
            Duration::ZERO
        } else {
            POLL_INTERVAL
        })
    }

    /// Waits up to `wait` for the oldest batch, and deletes all that the target has accepted.
    async fn confirm(&mut self, wait: Duration) -> Result<(), End> {
        let Ok(mut sent) = timeout(wait, &mut self.in_flight[0]).await else {
            return Ok(());
        };

        // Take the following batches too if they have finished, so that one write confirms all.
        let mut events = 0;
        let mut echoes = 0;
        loop {
            self.in_flight.pop_front();
            if let Some(response) = sent.response.take() {
                self.check_receipt(&sent, response?)?;
                self.last_response_at = Instant::now();
            }

            for sequence in &sent.topic_sequences {
                self.record.tally.note_sent(*sequence);
            }
            events += sent.events;
            echoes += sent.echoes;
            self.adapt_limits(sent.took);

            let Some(next) = self.in_flight.front_mut().and_then(FutureExt::now_or_never) else {
                break;
            };
            sent = next;
        }

        let worker = self.sender.worker;
        self.record.progress.count += events;
        self.record.tally.transferred += events;
        worker
            .service
            .messaging()
            .confirm_buffer(&self.buffer, sent.last_read, &mut self.record)
            .await?;

        worker.status.update(|activity| {
            activity.transferred += events;
            activity.echoes += echoes;
        });
        self.clear_failure();
        Ok(())
    }

    /// Adjusts the window and grows the batch size, after the target has accepted a batch.
    fn adapt_limits(&mut self, took: Duration) {
        self.window = if took > SLOW {
            self.window.div_ceil(2)
        } else {
            WINDOW_MAX.min(self.window + 1)
        };
        self.batch_events = limit::PAGE_ITEMS_MAX.min(self.batch_events * 4);
    }

    /// Ends the connection unless the target has the whole batch.
    fn check_receipt(&mut self, sent: &Sent, receipt: BatchReceipt) -> Result<(), End> {
        if let Some(refusal) = receipt.refusal {
            let detail = format!(
                "the target rejects message {} of queue {}",
                refusal.sequence, self.buffer.name
            );
            let client = &self.sender.worker.client;
            let failure = client.failure(&refusal.code, &detail, &refusal.detail);
            if !refusal.permanent {
                return Err(failure.into());
            }

            // The next connection begins with this event, in a batch of its own. Only a rejection
            // of such a batch proves that the event is the cause.
            self.sender.rejected = (sent.events == 1).then_some((refusal.sequence, *failure.cause));
            return Err(End::Resync);
        }

        if receipt.position < sent.last_sent || receipt.cluster != self.target.cluster {
            return Err(Failure::new(
                "position_changed",
                "the target is at another position; resuming from there",
            )
            .into());
        }
        Ok(())
    }

    /// Waits for new entries. A link that stays idle reconnects, to check its target's mark.
    async fn idle(&mut self) -> Result<(), End> {
        self.clear_failure();
        if self.last_response_at.elapsed() >= PROBE_INTERVAL {
            return Err(End::Resync);
        }

        self.sender
            .worker
            .service
            .messaging()
            .await_buffer(&self.buffer, IDLE_INTERVAL)
            .await?;
        Ok(())
    }

    fn clear_failure(&mut self) {
        self.sender.backoff = Backoff::default();
        self.sender.resyncs = 0;
        self.sender.worker.status.set(LinkComponent::Remote, None);
    }
}

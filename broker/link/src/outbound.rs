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
use millrace_model::config::link::{BatchReceipt, Cause, Progress, Record};
use millrace_model::log::query::Peeked;
use millrace_model::{Event, Feature, Refusal, limit};
use millrace_service::{Charge, Pace, ServiceError};
use tokio::time::{Instant, sleep, timeout};

use crate::failure::{Backoff, Failure};
use crate::status::Part;
use crate::worker::Worker;
use batch::{Batch, Sent};
use target::{Echoes, source_of};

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

/// What outlasts a connection.
struct Sender<'a> {
    worker: &'a Arc<Worker>,
    pace: Pace,
    backoff: Backoff,
    /// Connections since an entry last left the buffer, or the buffer was empty.
    resyncs: u32,
    /// The event that the target has just rejected, and why.
    rejected: Option<(u64, Cause)>,
}

struct Connection<'a, 'w> {
    sender: &'a mut Sender<'w>,
    buffer: Arc<Queue>,
    record: Record,
    echoes: Echoes,
    /// The target's mark at the start.
    target: BatchReceipt,
    /// The last sequence that was read, and the last that was sent.
    read: u64,
    sent: u64,
    flights: VecDeque<RemoteHandle<Sent>>,
    /// Both start at one, so that little is sent to a target that accepts nothing.
    window: usize,
    batch_events: u32,
    heard_at: Instant,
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
        let stuck = (sender.resyncs > RESYNCS_MAX).then(|| {
            Failure::new(
                "invalid_response",
                "the target reports inconsistent positions",
            )
        });
        if let Some(failure) = match end {
            End::Failed(failure) => Some(failure),
            End::Resync => stuck,
        } {
            (sender.rejected, sender.resyncs) = (None, 0);
            worker.client.rotate();
            sleep(worker.failed(Part::Remote, &failure, &mut sender.backoff)).await;
        }
    }
}

impl<'w> Sender<'w> {
    async fn connect(&mut self) -> Result<Connection<'_, 'w>, End> {
        let (worker, messaging) = (self.worker, self.worker.service.messaging());
        let buffer = worker
            .link
            .parts()
            .and_then(|it| worker.service.context().known_queue(it.buffer.as_str()));
        let buffer = buffer.ok_or_else(|| {
            ServiceError::from(Refusal::LinkNotFound(worker.link.name.to_string()))
        })?;
        // Read before the mark, which can then be behind it only if the target has lost events.
        let mut record = messaging.link_progress(&buffer).await?;
        if record.progress.cluster != worker.client.cluster.0 {
            if record.progress.stream != 0 {
                // The old stream's mark shows what a target has lost that was restored too.
                self.compare(&buffer, &mut record).await?;
            }
            new_stream(worker, &buffer, &mut record).await?;
        }
        let target = self.compare(&buffer, &mut record).await?;
        let lost = record.progress.lost + record.tally.skipped;
        worker.status.update(|it| it.lost = lost);
        Ok(Connection {
            echoes: Echoes::of(worker, &record, &target).await?,
            sender: self,
            buffer,
            record,
            read: 0,
            sent: target.position,
            target,
            flights: VecDeque::new(),
            window: 1,
            batch_events: 1,
            heard_at: Instant::now(),
        })
    }

    /// Reads the target's mark, and stores what follows from it.
    async fn compare(&mut self, buffer: &Queue, record: &mut Record) -> Result<BatchReceipt, End> {
        let (worker, Progress { count, target, .. }) = (self.worker, record.progress);
        let receipt = Batch::new(worker, record.progress.stream, 0)
            .post(worker)
            .await?;
        if target::reconcile(worker, buffer, record, &receipt).await? {
            let messaging = worker.service.messaging();
            messaging.confirm_buffer(buffer, 0, record).await?;
            let is_same = target == receipt.cluster.0;
            let unconfirmed = receipt.count.saturating_sub(count) * u64::from(is_same);
            worker.status.update(|it| it.transferred += unconfirmed);
            self.backoff = Backoff::default();
        }
        Ok(receipt)
    }
}

/// Begins a stream: at the first start, and after a restore, which reuses sequences.
async fn new_stream(
    worker: &Worker,
    buffer: &Queue,
    record: &mut Record,
) -> Result<(), ServiceError> {
    let (context, progress) = (worker.service.context(), &mut record.progress);
    if progress.stream != 0 {
        progress.restored_at = context.clock().now().0;
    }
    (progress.cluster, progress.stream, progress.count) = (
        worker.client.cluster.0,
        context.entropy().number().max(1),
        0,
    );
    worker
        .service
        .messaging()
        .confirm_buffer(buffer, 0, record)
        .await
}

impl Connection<'_, '_> {
    async fn run(mut self) -> Result<Infallible, End> {
        self.skip_finished().await?;
        loop {
            let permit = self.sender.worker.client.budget.permit(self.flights.len());
            let permit = permit.filter(|_| self.flights.len() < self.window);
            let wait = match permit {
                Some(permit) => self.send(permit).await?,
                None => IDLE_INTERVAL,
            };
            if self.flights.is_empty() {
                self.idle().await?;
            } else {
                self.confirm(wait).await?;
            }
        }
    }

    /// Deletes the entries that the target has accepted or rejected in an earlier connection.
    async fn skip_finished(&mut self) -> Result<(), End> {
        let (worker, rejected) = (self.sender.worker, self.sender.rejected.take());
        let (messaging, mut most) = (worker.service.messaging(), 1);
        loop {
            let (before, _charge) = (self.read, worker.client.budget.take(BATCH_BYTES_MAX).await?);
            for (entry, event) in messaging.read_buffer(&self.buffer, before, most).await? {
                if self.echoes.has(&entry, &event) {
                    worker.status.update(|it| it.echoes += 1);
                } else if let Some((_, cause)) = rejected
                    .as_ref()
                    .filter(|it| it.0 == entry.sequence && it.0 > self.target.position)
                {
                    self.give_up(&entry, event, cause).await?;
                } else if entry.sequence > self.target.position
                    || entry.enqueued_at.0 > self.target.time
                {
                    break;
                }
                if let Some(sequence) = source_of(&entry) {
                    self.record.tally.note_sent(sequence);
                }
                self.read = entry.sequence;
            }
            if self.read == before {
                return Ok(());
            }
            messaging
                .confirm_buffer(&self.buffer, self.read, &mut self.record)
                .await?;
            (most, self.sender.resyncs) = (limit::PAGE_ITEMS_MAX, 0);
        }
    }

    /// Makes a rejected event a dead letter. Without a queue for it, the link stops, unless no
    /// setting of the target would help: then the event counts as lost.
    async fn give_up(&mut self, entry: &Peeked, event: Bytes, cause: &Cause) -> Result<(), End> {
        let (worker, source) = (self.sender.worker, source_of(entry));
        let has_tally = worker
            .service
            .context()
            .format()
            .has(Feature::AccountableLinks);
        if cause.code == "too_many_hops" && worker.config().dead_letter.is_none() && has_tally {
            self.record.tally.skipped += 1;
            self.record.tally.last_skipped = source.unwrap_or(0);
            worker.status.update(|it| it.lost += 1);
            return Ok(());
        }
        let mut cause = cause.clone();
        if let Some(sequence) = source {
            self.record.tally.note_irregular(sequence);
            cause.detail = format!("{}, event {sequence} of the topic", cause.detail);
        }
        let id = format!("{} {}", self.record.progress.stream, entry.sequence);
        let event = Event::from_json(event).map_err(|it| ServiceError::Problems(it).into());
        Ok(worker
            .dead_letter(&id, event, entry.sequence, &cause)
            .await?)
    }

    /// Sends the next batch, if there are events. Returns how long to wait before the next one.
    async fn send(&mut self, permit: Charge) -> Result<Duration, End> {
        let worker = self.sender.worker;
        self.sender.pace.ready().await;
        let budget = &worker.client.budget;
        let reading = match budget.try_take(BATCH_BYTES_MAX) {
            Some(charge) => charge,
            None if self.flights.is_empty() => budget.take(BATCH_BYTES_MAX).await?,
            None => return Ok(IDLE_INTERVAL),
        };
        let most = self.batch_events.min(self.sender.pace.allowance());
        let entries: Vec<(Peeked, Bytes)> = worker
            .service
            .messaging()
            .read_buffer(&self.buffer, self.read, most)
            .await?;
        let Some((last, _)) = entries.last() else {
            return Ok(POLL_INTERVAL);
        };
        // An event that is published after a change of the URL must not go to the old one.
        if worker.is_outdated() {
            sleep(POLL_INTERVAL).await;
            return Ok(POLL_INTERVAL);
        }
        self.read = last.sequence;
        let bytes: usize = entries.iter().map(|it| it.1.len()).sum();
        let is_full = entries.len() == most as usize || bytes > limit::LINK_BATCH_BYTES / 2;
        let charge = budget.try_take(2 * bytes).unwrap_or(reading);
        let mut batch = Batch::new(worker, self.record.progress.stream, self.sent);
        batch.fill(entries, &self.echoes);
        if batch.sequences().first().is_some_and(|it| *it <= self.sent) {
            // A new event has a used sequence: the node runs on an old copy of its directory.
            new_stream(worker, &self.buffer, &mut self.record).await?;
            return Err(End::Resync);
        }
        self.sent = batch.sequences().last().copied().unwrap_or(self.sent);
        self.sender.pace.spend(batch.sequences().len() as u32);
        let (request, handle) = batch
            .send(Arc::clone(worker), [permit, charge])
            .remote_handle();
        tokio::spawn(request);
        self.flights.push_back(handle);
        Ok(if is_full {
            Duration::ZERO
        } else {
            POLL_INTERVAL
        })
    }

    /// Waits up to `wait` for the oldest batch, and deletes all that the target has accepted.
    async fn confirm(&mut self, wait: Duration) -> Result<(), End> {
        let Ok(mut sent) = timeout(wait, &mut self.flights[0]).await else {
            return Ok(());
        };
        let (worker, mut events, mut echoes) = (self.sender.worker, 0, 0);
        loop {
            self.flights.pop_front();
            if let Some(response) = sent.response.take() {
                self.check(&sent, response?)?;
                self.heard_at = Instant::now();
            }
            sent.sources
                .iter()
                .for_each(|it| self.record.tally.note_sent(*it));
            (events, echoes) = (events + sent.events, echoes + sent.echoes);
            self.window = if sent.took > SLOW {
                self.window.div_ceil(2)
            } else {
                WINDOW_MAX.min(self.window + 1)
            };
            self.batch_events = limit::PAGE_ITEMS_MAX.min(self.batch_events * 4);
            let Some(next) = self.flights.front_mut().and_then(FutureExt::now_or_never) else {
                break;
            };
            sent = next;
        }
        self.record.progress.count += events;
        self.record.tally.transferred += events;
        worker
            .service
            .messaging()
            .confirm_buffer(&self.buffer, sent.upto, &mut self.record)
            .await?;
        worker.status.update(|it| {
            (it.transferred, it.echoes) = (it.transferred + events, it.echoes + echoes);
        });
        self.recovered();
        Ok(())
    }

    /// Ends the connection unless the target has the whole batch.
    fn check(&mut self, sent: &Sent, receipt: BatchReceipt) -> Result<(), End> {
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
            // The next connection begins with this event, and tries it alone if it was not.
            self.sender.rejected = (sent.events == 1).then_some((refusal.sequence, *failure.cause));
            return Err(End::Resync);
        }
        if receipt.position < sent.last || receipt.cluster != self.target.cluster {
            return Err(Failure::new(
                "position_changed",
                "the target is at another position; resuming from there",
            )
            .into());
        }
        Ok(())
    }

    async fn idle(&mut self) -> Result<(), End> {
        self.recovered();
        if self.heard_at.elapsed() >= PROBE_INTERVAL {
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

    fn recovered(&mut self) {
        (self.sender.backoff, self.sender.resyncs) = (Backoff::default(), 0);
        self.sender.worker.status.set(Part::Remote, None);
    }
}

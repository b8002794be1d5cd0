//! The remote queue of an inbound link.

mod cmq;
mod millrace;
mod sqs;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_compat::PulledMessage;
use millrace_model::config::link::{ClusterTag, RemoteKind};
use millrace_model::{
    BoxFuture, Data, Event, FormatVersion, Timestamp, base::digest, depth, limit,
};
use millrace_service::{MemoryReservation, Pulled, ServiceError, SourceHistory};
use serde::de::{DeserializeOwned, Error as _};
use tokio::time::Instant;

use crate::client::ResponseLimits;
use crate::failure::Failure;
use crate::worker::Worker;

/// How long a pulled message is hidden at its source, where the request can say so.
pub(crate) const VISIBILITY_SECONDS: u32 = 30;

/// The longest receipt or message id. Those of SQS have up to 1,024 characters.
const HANDLE_BYTES_MAX: usize = 4_096;

/// A message of SQS or CMQ in a response, if each of its characters is escaped.
const ESCAPED_BYTES_MAX: usize = 7 * limit::EVENT_BYTES_MAX;

/// The largest response with such messages. After a larger one, the link asks for one at a time.
const RESPONSE_BYTES_MAX: usize = 24 << 20;

pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T, Failure>>;

/// A message that is leased at its source.
pub(crate) struct SourceMessage {
    /// The same for each delivery of this message, and for no other one.
    pub(crate) id: String,
    pub(crate) receipt: String,
    pub(crate) event: Event,
    /// Why it can only become a dead letter.
    pub(crate) problem: Option<ServiceError>,
    pub(crate) past: SourceHistory,
    /// Whether the source says for certain that it has not delivered the message before.
    pub(crate) is_new: bool,
    pub(crate) leased_until: Instant,
    /// The memory of the response that it refers to.
    pub(crate) charge: Arc<MemoryReservation>,
}

/// The context that all messages of one response share. It is owned, so that parsing can move to
/// another thread.
pub(crate) struct ResponseContext {
    queue: String,
    format: FormatVersion,
    now: Timestamp,
    at: Instant,
    charge: Arc<MemoryReservation>,
}

impl ResponseContext {
    fn new(worker: &Worker, queue: &str, reservation: &Arc<MemoryReservation>) -> Self {
        let context = worker.service.context();
        Self {
            queue: queue.to_owned(),
            format: context.format(),
            now: context.clock().now(),
            at: Instant::now(),
            charge: Arc::clone(reservation),
        }
    }

    /// A message with an event in JSON. An invalid one becomes the data of a valid one.
    fn message(
        &self,
        id: String,
        receipt: String,
        text: Bytes,
        history: SourceHistory,
    ) -> serde_json::Result<SourceMessage> {
        if id.len().max(receipt.len()) > HANDLE_BYTES_MAX {
            return Err(serde_json::Error::custom("an id or receipt is too long"));
        }

        let parsed = if depth::is_deeper(&text, 1 + limit::DATA_LEVELS_MAX) {
            Err(ServiceError::problem(
                "/data",
                "invalid_value",
                "the data is nested too deeply",
            ))
        } else {
            Event::from_json(text.clone()).map_err(ServiceError::Problems)
        };
        let problem = parsed.as_ref().err().cloned();
        let event = parsed.unwrap_or_else(|_| Event {
            id: digest::of(id.as_bytes()).to_string(),
            source: "/links".to_owned(),
            kind: "millrace.unreadable".to_owned(),
            data: Data::Binary(text),
            ..Event::default()
        });

        Ok(SourceMessage {
            id,
            receipt,
            event,
            problem,
            past: history,
            is_new: false,
            leased_until: self.at + Duration::from_secs(VISIBILITY_SECONDS.into()),
            charge: Arc::clone(&self.charge),
        })
    }

    /// Converts a message of SQS or CMQ. `receives` includes this delivery.
    fn converted(
        &self,
        message: PulledMessage,
        receipt: String,
        receives: u32,
    ) -> serde_json::Result<SourceMessage> {
        let history = SourceHistory {
            receives: receives.saturating_sub(1),
            sent_at: Some(message.sent_at),
            letter: None,
        };

        // The digest keeps different messages apart even if their source reuses an id.
        let digest = digest::of(message.body.as_bytes()).to_string();
        let id = format!("{}/{}/{digest:.16}", message.queue, message.id);

        let event = message.into_event(self.format);
        let mut message = self.message(id, receipt, event.stored(), history)?;
        // Lets the service choose a shorter encoding for large text.
        message.event.text = None;
        Ok(message)
    }
}

impl SourceMessage {
    pub(crate) fn pulled(&self) -> Pulled<'_> {
        let event = match &self.problem {
            Some(problem) => Err(problem.clone().into()),
            None => Ok(self.event.clone()),
        };
        Pulled {
            id: &self.id,
            event,
            past: self.past.clone(),
        }
    }

    /// The same message with memory of its own, so that it does not keep its whole response.
    pub(crate) fn detached(mut self, worker: &Worker) -> Option<Self> {
        let text = self.event.stored();
        let had_text = self.event.text.is_some();
        self.charge = Arc::new(worker.client.budget.try_take(2 * text.len())?);

        self.event = Event::from_json(Bytes::copy_from_slice(&text)).ok()?;
        if !had_text {
            self.event.text = None;
        }
        Some(self)
    }
}

pub(crate) struct Limits {
    /// Most messages of a receive or settlement.
    pub(crate) batch: u32,
    /// Most concurrent receives.
    pub(crate) receives: usize,
    /// The shortest wait with which a receive finds every ready message.
    pub(crate) wait_seconds_min: u32,
    /// The wait of a long poll.
    pub(crate) wait_seconds_max: u32,
}

/// The parameters of a receive.
#[derive(Clone, Copy)]
pub(crate) struct Poll {
    pub(crate) max: u32,
    pub(crate) wait_seconds: u32,
    /// Repeated after a lost response, so that a FIFO source returns the same messages.
    pub(crate) attempt: u64,
}

impl Poll {
    /// Returns the limits for a response of SQS or CMQ.
    fn expect(self) -> ResponseLimits {
        ResponseLimits {
            bytes_max: RESPONSE_BYTES_MAX.min(self.max as usize * ESCAPED_BYTES_MAX),
            wait_seconds: self.wait_seconds,
        }
    }
}

/// The protocol of a kind of source.
pub(crate) trait Source: Sync {
    fn limits(&self, worker: &Worker) -> Limits;

    /// The remote cluster, if it is Millrace and has links.
    fn identify<'a>(&self, _worker: &'a Worker) -> Pending<'a, Option<ClusterTag>> {
        Box::pin(async { Ok(None) })
    }

    fn receive<'a>(&self, worker: &'a Worker, poll: Poll) -> Pending<'a, Vec<SourceMessage>>;

    /// Returns false if the source rejects a receipt. That message is delivered again, and
    /// deduplicated.
    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, bool>;

    /// Renews leases, and returns for each whether it was still there.
    fn extend<'a>(&self, _worker: &'a Worker, _receipts: &'a [&'a str]) -> Pending<'a, Vec<bool>> {
        Box::pin(async {
            Err(Failure::new(
                "unsupported",
                "the source cannot extend leases",
            ))
        })
    }

    /// Returns messages without using up one of their attempts.
    fn release<'a>(&self, _worker: &'a Worker, _receipts: &'a [&'a str]) -> Pending<'a, ()> {
        Box::pin(async {
            Err(Failure::new(
                "unsupported",
                "the source cannot release leases",
            ))
        })
    }

    /// The number of messages in any state.
    fn backlog<'a>(&self, worker: &'a Worker) -> Pending<'a, u64>;
}

pub(crate) fn of(kind: RemoteKind) -> &'static dyn Source {
    match kind {
        RemoteKind::Millrace => &millrace::Millrace,
        RemoteKind::Sqs => &sqs::Sqs,
        RemoteKind::Cmq => &cmq::Cmq,
    }
}

fn queue_name(worker: &Worker) -> &str {
    let queue = worker.config().remote.queue.as_ref();
    queue.map_or("", |name| name.as_str())
}

/// Parses a response of SQS or CMQ, which may have as many values as a request.
fn bounded<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    millrace_model::document::check_values(text)?;
    serde_json::from_slice(text)
}

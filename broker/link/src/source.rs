//! The remote queue of an inbound link.

mod cmq;
mod millrace;
mod sqs;

use bytes::Bytes;
use millrace_compat::PulledMessage;
use millrace_model::link::{ClusterTag, RemoteKind};
use millrace_model::{BoxFuture, Data, Event, Timestamp, depth, digest, limit};
use millrace_service::{Refused, ServiceError};

use crate::failure::Failure;
use crate::worker::Worker;

/// How long a pulled message is hidden at its source, where the request can say so.
pub(crate) const VISIBILITY_SECONDS: u32 = 30;

pub(crate) type Reply<'a, T> = BoxFuture<'a, Result<T, Failure>>;

/// A message that is leased at its source.
pub(crate) struct Message {
    /// The same for each delivery of this message, and for no other one.
    pub(crate) id: String,
    pub(crate) receipt: String,
    pub(crate) sent_at: Timestamp,
    pub(crate) event: Event,
    /// Why it can only become a dead letter.
    pub(crate) problem: Option<ServiceError>,
}

impl Message {
    /// A message with an event in JSON. An invalid one becomes the data of a valid one.
    fn parse(id: String, receipt: String, sent_at: Timestamp, text: Bytes) -> Self {
        let parsed = match depth::is_deeper(&text, 1 + limit::DATA_LEVELS_MAX) {
            true => Err(ServiceError::problem(
                "/data",
                "invalid_value",
                "the data is nested too deeply",
            )),
            false => Event::from_json(text.clone()).map_err(ServiceError::Problems),
        };
        let problem = parsed.as_ref().err().cloned();
        let event = parsed.unwrap_or_else(|_| Event {
            id: digest::of(id.as_bytes()).to_string(),
            source: "/links".to_owned(),
            kind: "millrace.unreadable".to_owned(),
            data: Data::Binary(text),
            ..Event::default()
        });
        Self {
            id,
            receipt,
            sent_at,
            event,
            problem,
        }
    }

    pub(crate) fn checked(&self) -> Result<Event, Refused> {
        self.problem
            .clone()
            .map_or_else(|| Ok(self.event.clone()), |it| Err(it.into()))
    }
}

pub(crate) struct Limits {
    /// Most messages of a receive or delete.
    pub(crate) batch: u32,
    /// Most concurrent receives.
    pub(crate) receives: usize,
    /// The shortest wait with which a receive finds every ready message.
    pub(crate) wait_seconds_min: u32,
}

/// The protocol of a kind of source.
pub(crate) trait Source: Sync {
    fn limits(&self, worker: &Worker) -> Limits;

    /// The remote cluster, if it is Millrace and has links.
    fn identify<'a>(&self, _worker: &'a Worker) -> Reply<'a, Option<ClusterTag>> {
        Box::pin(async { Ok(None) })
    }

    fn receive<'a>(
        &self,
        worker: &'a Worker,
        max: u32,
        wait_seconds: u32,
    ) -> Reply<'a, Vec<Message>>;

    /// An expired receipt is no error: its message comes again, and is recognized.
    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [String]) -> Reply<'a, ()>;

    /// The number of messages in any state.
    fn backlog<'a>(&self, worker: &'a Worker) -> Reply<'a, u64>;
}

pub(crate) fn of(kind: RemoteKind) -> &'static dyn Source {
    match kind {
        RemoteKind::Millrace => &millrace::Millrace,
        RemoteKind::Sqs => &sqs::Sqs,
        RemoteKind::Cmq => &cmq::Cmq,
    }
}

fn queue_name(worker: &Worker) -> &str {
    worker
        .config()
        .remote
        .queue
        .as_ref()
        .map_or("", |it| it.as_str())
}

/// Converts a message of SQS or CMQ.
fn converted(worker: &Worker, message: PulledMessage, receipt: String) -> Message {
    let sent_at = message.sent_at;
    // The digest keeps different messages apart even if their source reuses an id.
    let digest = digest::of(message.body.as_bytes()).to_string();
    let id = format!("{}/{}/{digest:.16}", message.queue, message.id);
    let event = message.into_event(worker.service.context().format());
    let mut message = Message::parse(id, receipt, sent_at, event.stored());
    // Lets the service choose a shorter encoding for large text.
    message.event.text = None;
    message
}

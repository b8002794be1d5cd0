//! `POST /v1/queues/{queue}/receive`: leases messages, optionally with a long poll. The response is
//! serialized by hand, so that stored events are copied without being parsed.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use futures::future::Either;
use http::{HeaderName, HeaderValue, StatusCode};
use millrace_model::ports::LeasedEvent;
use millrace_model::{QueueKind, Timestamp};
use millrace_service::{Attempt, Permit, ReceiveRequest, Received};
use serde::Deserialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::dead_letter::DeadLetterView;
use super::leader;
use super::settle::{self, FailedReceipt, ReceiptText};
use crate::http::call::Call;
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

const QUEUE_KIND: HeaderName = HeaderName::from_static("millrace-queue-kind");

/// The body of a receive.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ReceiveBody<'a> {
    /// Maximum number of messages.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    max: u32,
    /// In a FIFO queue, the maximum number of messages with the same `partitionkey`.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    max_per_key: Option<u32>,
    /// How long to wait for the first message, in seconds; defaults to the queue's setting.
    #[schema(minimum = 0, maximum = 30)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    wait_seconds: Option<u32>,
    /// Lease duration in seconds; defaults to the queue's setting.
    #[schema(minimum = 0, maximum = 43_200)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    visibility_seconds: Option<u32>,
    /// Passes over the messages that were received before, and does not wait for new ones. Returns
    /// nothing if `max_receives` is 1, or 2 in a FIFO or fair queue.
    untried: bool,
    /// A client-chosen id for this attempt, 1 to 128 bytes. If the response is lost, retry with the
    /// same id to get the messages that were leased.
    attempt: Option<String>,
    /// Receipts to acknowledge first, usually those of the previous receive.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    ack: Option<Vec<ReceiptText<'a>>>,
}

impl Default for ReceiveBody<'_> {
    fn default() -> Self {
        Self {
            max: 1,
            max_per_key: None,
            wait_seconds: None,
            visibility_seconds: None,
            untried: false,
            attempt: None,
            ack: None,
        }
    }
}

/// The response to a receive.
#[derive(ToSchema)]
#[expect(dead_code, reason = "describes a hand-serialized response")]
pub(crate) struct ReceiveAnswer {
    /// The messages; empty if none arrived in time.
    messages: Vec<ReceivedMessage>,
    /// Number of messages acknowledged; only with `ack`.
    #[schema(required = false)]
    acked: Option<u32>,
    /// The receipts of `ack` that failed; only with `ack`.
    #[schema(required = false)]
    failed: Option<Vec<FailedReceipt<'static>>>,
}

/// A leased message.
#[derive(ToSchema)]
#[expect(dead_code, reason = "describes a hand-serialized response")]
pub(crate) struct ReceivedMessage {
    /// The receipt that settles the message, valid until the lease ends.
    receipt: String,
    /// Number of times it was received, including this time.
    receive_count: u32,
    /// Its sequence in the queue.
    sequence: u64,
    /// When it was enqueued.
    #[schema(format = DateTime)]
    enqueued_at: String,
    /// When it was first received.
    #[schema(format = DateTime)]
    first_received_at: String,
    /// When the lease ends.
    #[schema(format = DateTime)]
    visible_at: String,
    /// Its origin, if it is a dead letter.
    #[schema(required = false)]
    dead_letter: Option<DeadLetterView<'static>>,
    /// The `queue` of `dead_letter`.
    #[schema(required = false, deprecated)]
    dead_letter_source: Option<String>,
    /// The event.
    event: crate::http::shape::CloudEvent,
}

/// Acknowledges the receipts in `ack`, if any, and leases messages.
pub(crate) async fn receive(mut call: Call) -> Result<Response, Failure> {
    let body = json::read(&mut call).await?;
    call.keep_path_only();

    // Boxed, so that the future of a waiting long poll stays small.
    let waiting = match Box::pin(parse_and_ack(&mut call, body)).await? {
        ControlFlow::Break(response) => return Ok(add_headers(&call, response)),
        ControlFlow::Continue(waiting) => waiting,
    };

    // Wait for messages, until the client closes its connection at the latest.
    let closed = || call.exchange.closed_after_grace(waiting.begun);
    let receiving = {
        let messaging = call.messaging();
        let principal = &call.principal;
        let queue = call.param("queue");
        match waiting.attempt {
            None => Either::Left(messaging.receive(principal, queue, waiting.request, closed)),
            Some(attempt) => Either::Right(Box::pin(messaging.receive_again(
                attempt,
                principal,
                queue,
                waiting.request,
                closed,
            ))),
        }
    };

    let received = match receiving.await {
        // Report the committed acks. If the error persists, the next receive returns it.
        Err(_) if waiting.has_acked => Received::default(),
        received => received?,
    };
    Ok(add_headers(&call, respond(received, &waiting.ack_members)))
}

/// Names the queue's leader and its kind. A worker needs the kind to keep a FIFO queue's order, and
/// may lack the right to read the queue's settings.
fn add_headers(call: &Call, mut response: Response) -> Response {
    if let Some(queue) = call.service().context().known_queue(call.param("queue")) {
        let kind = match queue.settings.config.kind {
            QueueKind::Standard => "standard",
            QueueKind::Fifo => "fifo",
            QueueKind::Fair => "fair",
            QueueKind::Priority => "priority",
        };
        let kind = HeaderValue::from_static(kind);
        response.headers_mut().insert(QUEUE_KIND, kind);
    }
    leader::add_for_queue(call, response)
}

/// The state of a receive that has to wait for messages.
struct Waiting {
    request: ReceiveRequest,
    attempt: Option<Attempt>,
    begun: Instant,
    /// The JSON members `acked` and `failed`; empty if the request has no `ack`.
    ack_members: Vec<u8>,
    /// Whether a failure to lease is replaced by an empty response that reports the acks.
    has_acked: bool,
}

/// Parses the body, and commits its acknowledgements. Breaks with the response if the same commit
/// leased messages.
async fn parse_and_ack(
    call: &mut Call,
    text: Bytes,
) -> Result<ControlFlow<Response, Box<Waiting>>, Failure> {
    let body: ReceiveBody<'_> = json::parse(&text)?;
    let request = ReceiveRequest {
        max: body.max,
        max_per_key: body.max_per_key,
        wait_seconds: body.wait_seconds,
        visibility_seconds: body.visibility_seconds,
        untried: body.untried,
    };
    let attempt = body.attempt.as_deref().map(Attempt::new).transpose()?;

    let begun = Instant::now();
    let mut ack_members = Vec::new();
    let mut has_acked = false;
    if let Some(ack) = &body.ack {
        let (settled, received) = if ack.is_empty() {
            Default::default()
        } else {
            call.messaging()
                .ack_before_receive(
                    call.principal,
                    call.param("queue"),
                    settle::parse(ack),
                    request,
                    attempt.is_none(),
                    call.exchange.closed_after_grace(begun),
                )
                .await?
        };
        ack_members = format!(",\"acked\":{},\"failed\":", settled.done).into_bytes();
        write_json(&mut ack_members, &settle::failures(ack, &settled));

        if !received.messages.is_empty() {
            return Ok(ControlFlow::Break(respond(received, &ack_members)));
        }

        // A request with an `attempt` id must get the error, so that the client retries it.
        has_acked = !ack.is_empty() && attempt.is_none();
        // The body's memory is released before the wait, unless failed receipts must be kept.
        if settled.failed.is_empty() {
            call.permit = Permit::default();
        }
    }

    Ok(ControlFlow::Continue(Box::new(Waiting {
        request,
        attempt,
        begun,
        ack_members,
        has_acked,
    })))
}

/// Serializes the response. Each event is freed as soon as it has been copied.
fn respond(received: Received, ack_members: &[u8]) -> Response {
    let mut text = Vec::with_capacity(received.bytes + ack_members.len());
    text.extend_from_slice(b"{\"messages\":[");

    let mut times = TimestampCache::default();
    for (index, message) in received.messages.into_iter().enumerate() {
        if index > 0 {
            text.push(b',');
        }
        write_message(&mut text, &message, &mut times);
    }

    text.push(b']');
    text.extend_from_slice(ack_members);
    text.push(b'}');

    match received.charge {
        Some(charge) => json::raw(StatusCode::OK, charge.hold(text)),
        None => json::raw(StatusCode::OK, text),
    }
}

fn write_json(text: &mut Vec<u8>, value: &impl serde::Serialize) {
    serde_json::to_writer(text, value).expect("writing to a Vec cannot fail");
}

/// Caches the serialized timestamps of the previous message, which the next one often shares.
#[derive(Default)]
pub(super) struct TimestampCache {
    previous: Option<[Timestamp; 3]>,
    /// The position of their text in the response.
    written: Range<usize>,
}

impl TimestampCache {
    fn write(&mut self, text: &mut Vec<u8>, times: [Timestamp; 3]) {
        const NAMES: [&str; 3] = [
            ",\"enqueued_at\":\"",
            ",\"first_received_at\":\"",
            ",\"visible_at\":\"",
        ];
        if self.previous == Some(times) {
            return text.extend_from_within(self.written.clone());
        }

        let start = text.len();
        for (name, time) in NAMES.into_iter().zip(times) {
            text.extend_from_slice(name.as_bytes());
            rfc3339::write(text, time);
            text.push(b'"');
        }

        self.previous = Some(times);
        self.written = start..text.len();
    }
}

/// Writes a leased message as JSON.
pub(super) fn write_message(text: &mut Vec<u8>, message: &LeasedEvent, times: &mut TimestampCache) {
    let lease = &message.lease;
    let receipt = lease.receipt;
    text.extend_from_slice(b"{\"receipt\":\"");
    text.extend_from_slice(&receipt.to_ascii());
    text.extend_from_slice(b"\",\"receive_count\":");
    write_json(text, &receipt.receive_count);
    text.extend_from_slice(b",\"sequence\":");
    write_json(text, &receipt.sequence);
    times.write(
        text,
        [lease.enqueued_at, lease.first_received_at, lease.visible_at],
    );

    if let Some(letter) = &lease.dead_letter {
        text.extend_from_slice(b",\"dead_letter_source\":");
        write_json(text, &letter.name);
        text.extend_from_slice(b",\"dead_letter\":");
        write_json(text, &DeadLetterView::from(&**letter));
    }

    text.extend_from_slice(b",\"event\":");
    text.extend_from_slice(&message.event);
    text.push(b'}');
}

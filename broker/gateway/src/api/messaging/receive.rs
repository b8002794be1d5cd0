//! `POST /v1/queues/{queue}/receive`: leases messages, waiting for the first if asked to.

use std::ops::{ControlFlow, Range};

use millrace_model::Timestamp;

use bytes::Bytes;
use futures::future::Either;
use http::StatusCode;
use millrace_model::ports::Message;
use millrace_service::{Attempt, Permit, ReceiveRequest, Received};
use serde::Deserialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::dead_letter::LetterView;
use super::leader;
use super::settle::{self, FailedReceipt, ReceiptText};
use crate::http::call::Call;
use crate::http::exchange::{Exchange, LOOK_MAX};
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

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
            attempt: None,
            ack: None,
        }
    }
}

/// The response to a receive.
#[derive(ToSchema)]
#[expect(dead_code, reason = "documents text that is written by hand")]
pub(crate) struct ReceiveAnswer {
    /// The messages; empty if none arrived in time.
    messages: Vec<ReceivedMessage>,
    /// Number of messages acknowledged; only with `ack`.
    #[schema(required = false, nullable = false)]
    acked: Option<u32>,
    /// The receipts of `ack` that failed; only with `ack`.
    #[schema(required = false, nullable = false)]
    failed: Option<Vec<FailedReceipt<'static>>>,
}

/// A leased message.
#[derive(ToSchema)]
#[expect(dead_code, reason = "documents text that is written by hand")]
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
    #[schema(required = false, nullable = false)]
    dead_letter: Option<LetterView<'static>>,
    /// The `queue` of `dead_letter`.
    #[schema(required = false, nullable = false, deprecated)]
    dead_letter_source: Option<String>,
    /// The event.
    event: crate::http::shape::CloudEvent,
}

/// Leases messages.
pub(crate) async fn receive(mut call: Call) -> Result<Response, Failure> {
    let body = json::read(&mut call).await?;
    call.keep_path_only();
    // Boxed, like all that a waiting long poll does not need.
    let rest = match Box::pin(begin(&mut call, body)).await? {
        ControlFlow::Break(response) => return Ok(leader::of_queue(&call, response)),
        ControlFlow::Continue(rest) => rest,
    };
    let left = || left(&call.exchange, rest.begun);
    let received = {
        let (service, who, queue) = (call.service(), &call.principal, call.param("queue"));
        match rest.attempt {
            None => Either::Left(service.messaging().receive(who, queue, rest.request, left)),
            Some(attempt) => Either::Right(Box::pin(service.messaging().receive_again(
                attempt,
                who,
                queue,
                rest.request,
                left,
            ))),
        }
    };
    let received = match received.await {
        // Report the committed acks. If the error persists, the next receive returns it.
        Err(_) if rest.has_acked => Received::default(),
        received => received?,
    };
    Ok(leader::of_queue(&call, respond(received, &rest.report)))
}

/// A receive that has no messages yet.
struct Waiting {
    request: ReceiveRequest,
    attempt: Option<Attempt>,
    begun: Instant,
    /// The members of the response that report on `ack`.
    report: Vec<u8>,
    has_acked: bool,
}

/// Reads the body, and commits its acknowledgements.
async fn begin(
    call: &mut Call,
    text: Bytes,
) -> Result<ControlFlow<Response, Box<Waiting>>, Failure> {
    let body: ReceiveBody<'_> = json::parse(&text)?;
    let request = ReceiveRequest {
        max: body.max,
        max_per_key: body.max_per_key,
        wait_seconds: body.wait_seconds,
        visibility_seconds: body.visibility_seconds,
    };
    let attempt = body.attempt.as_deref().map(Attempt::new).transpose()?;
    let begun = Instant::now();
    let (mut report, mut has_acked) = (Vec::new(), false);
    if let Some(ack) = &body.ack {
        let (settled, received) = if ack.is_empty() {
            Default::default()
        } else {
            call.service()
                .messaging()
                .ack_before_receive(
                    call.principal,
                    call.param("queue"),
                    settle::parse(ack),
                    request,
                    attempt.is_none(),
                    left(&call.exchange, begun),
                )
                .await?
        };
        report = format!(",\"acked\":{},\"failed\":", settled.done).into_bytes();
        put(&mut report, &settle::failures(ack, &settled));
        if !received.messages.is_empty() {
            return Ok(ControlFlow::Break(respond(received, &report)));
        }
        // A named attempt must see its error, so that the client repeats it.
        has_acked = !ack.is_empty() && attempt.is_none();
        if settled.failed.is_empty() {
            call.permit = Permit::default();
        }
    }
    Ok(ControlFlow::Continue(Box::new(Waiting {
        request,
        attempt,
        begun,
        report,
        has_acked,
    })))
}

/// Ready when the client sends no more: a message that comes later may find nobody. A client that
/// closes its half right behind the request gets what is there.
async fn left(exchange: &Exchange, begun: Instant) {
    exchange.left().await;
    tokio::time::sleep_until(begun + LOOK_MAX).await;
}

/// Stored events go out as they are, unread. Each is freed once it is copied.
fn respond(received: Received, report: &[u8]) -> Response {
    let mut text = Vec::with_capacity(received.bytes + report.len());
    text.extend_from_slice(b"{\"messages\":[");
    let mut times = Times::default();
    for (at, message) in received.messages.into_iter().enumerate() {
        if at > 0 {
            text.push(b',');
        }
        write_message(&mut text, &message, &mut times);
    }
    text.push(b']');
    text.extend_from_slice(report);
    text.push(b'}');
    match received.charge {
        Some(charge) => json::raw(StatusCode::OK, charge.hold(text)),
        None => json::raw(StatusCode::OK, text),
    }
}

fn put(text: &mut Vec<u8>, value: &impl serde::Serialize) {
    serde_json::to_writer(text, value).expect("memory takes every write");
}

/// The times of the previous message, and where its text has them. Neighbours often share them.
#[derive(Default)]
pub(super) struct Times(Option<([Timestamp; 3], Range<usize>)>);

impl Times {
    fn write(&mut self, text: &mut Vec<u8>, times: [Timestamp; 3]) {
        if let Some((previous, written)) = &self.0
            && *previous == times
        {
            return text.extend_from_within(written.clone());
        }
        let (start, names) = (
            text.len(),
            [
                ",\"enqueued_at\":\"",
                ",\"first_received_at\":\"",
                ",\"visible_at\":\"",
            ],
        );
        for (name, time) in names.into_iter().zip(times) {
            text.extend_from_slice(name.as_bytes());
            rfc3339::write(text, time);
            text.push(b'"');
        }
        self.0 = Some((times, start..text.len()));
    }
}

/// Writes a leased message as JSON.
pub(super) fn write_message(text: &mut Vec<u8>, message: &Message, times: &mut Times) {
    let lease = &message.lease;
    let receipt = lease.receipt;
    text.extend_from_slice(b"{\"receipt\":\"");
    text.extend_from_slice(&receipt.to_ascii());
    text.extend_from_slice(b"\",\"receive_count\":");
    put(text, &receipt.receive_count);
    text.extend_from_slice(b",\"sequence\":");
    put(text, &receipt.sequence);
    times.write(
        text,
        [lease.enqueued_at, lease.first_received_at, lease.visible_at],
    );
    if let Some(letter) = &lease.dead_letter {
        text.extend_from_slice(b",\"dead_letter_source\":");
        serde_json::to_writer(&mut *text, &letter.name).expect("memory takes every write");
        text.extend_from_slice(b",\"dead_letter\":");
        let letter = LetterView::from(&**letter);
        serde_json::to_writer(&mut *text, &letter).expect("memory takes every write");
    }
    text.extend_from_slice(b",\"event\":");
    text.extend_from_slice(&message.event);
    text.push(b'}');
}

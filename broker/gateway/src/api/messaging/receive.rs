//! `POST /v1/queues/{queue}/receive`: leases messages, waiting for the first if asked to.

use std::io::Write as _;

use bytes::Bytes;
use futures::future::Either;
use http::StatusCode;
use millrace_model::ports::Message;
use millrace_service::{Attempt, ReceiveRequest};
use serde::Deserialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::dead_letter::LetterView;
use crate::http::call::Call;
use crate::http::exchange::{Exchange, LOOK_MAX};
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

/// The body of a receive.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ReceiveBody {
    /// Maximum number of messages.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    max: u32,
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
}

impl Default for ReceiveBody {
    fn default() -> Self {
        Self {
            max: 1,
            wait_seconds: None,
            visibility_seconds: None,
            attempt: None,
        }
    }
}

/// The response to a receive.
#[derive(ToSchema)]
#[expect(dead_code, reason = "documents text that is written by hand")]
pub(crate) struct ReceiveAnswer {
    /// The messages; empty if none arrived in time.
    messages: Vec<ReceivedMessage>,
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
    let begun = Instant::now();
    let left = || left(&call.exchange, begun);
    // The block drops its locals before a long poll waits, which keeps the future small.
    let received = {
        let (request, attempt) = request(body)?;
        let (service, who, queue) = (call.service(), &call.principal, call.param("queue"));
        match attempt {
            None => Either::Left(service.messaging().receive(who, queue, request, left)),
            Some(attempt) => {
                let received = service
                    .messaging()
                    .receive_again(attempt, who, queue, request, left);
                Either::Right(Box::pin(received))
            }
        }
    };
    let received = received.await?;
    let text = write(received.messages, received.bytes);
    Ok(match received.charge {
        Some(charge) => json::raw(StatusCode::OK, charge.hold(text)),
        None => json::raw(StatusCode::OK, text),
    })
}

/// What a body asks for.
#[expect(
    clippy::needless_pass_by_value,
    reason = "nobody needs it while a long poll waits"
)]
fn request(body: Bytes) -> Result<(ReceiveRequest, Option<Attempt>), Failure> {
    let body: ReceiveBody = json::parse(&body)?;
    let request = ReceiveRequest {
        max: body.max,
        wait_seconds: body.wait_seconds,
        visibility_seconds: body.visibility_seconds,
    };
    let attempt = body.attempt.as_deref().map(Attempt::new).transpose()?;
    Ok((request, attempt))
}

/// Ready when the client sends no more: a message that comes later may find nobody. A client that
/// closes its half right behind the request gets what is there.
async fn left(exchange: &Exchange, begun: Instant) {
    exchange.left().await;
    tokio::time::sleep_until(begun + LOOK_MAX).await;
}

/// The text of the answer, of about so many bytes: stored events go out as they are, unread. Each
/// is let go once it is copied.
fn write(messages: Vec<Message>, bytes: usize) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes);
    text.extend_from_slice(b"{\"messages\":[");
    for (at, message) in messages.into_iter().enumerate() {
        if at > 0 {
            text.push(b',');
        }
        write_message(&mut text, &message);
    }
    text.extend_from_slice(b"]}");
    text
}

/// Writes a leased message as JSON.
pub(super) fn write_message(text: &mut Vec<u8>, message: &Message) {
    let lease = &message.lease;
    let receipt = lease.receipt;
    write!(
        text,
        "{{\"receipt\":\"{receipt}\",\"receive_count\":{},\"sequence\":{},\"enqueued_at\":\"",
        receipt.receive_count, receipt.sequence
    )
    .expect("memory takes every write");
    rfc3339::write(text, lease.enqueued_at);
    text.extend_from_slice(b"\",\"first_received_at\":\"");
    rfc3339::write(text, lease.first_received_at);
    text.extend_from_slice(b"\",\"visible_at\":\"");
    rfc3339::write(text, lease.visible_at);
    text.push(b'"');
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

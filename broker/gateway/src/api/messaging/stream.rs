//! `GET /v1/queues/{queue}/stream`: messages as Server-Sent Events, for browsers and curl.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::Method;
use millrace_model::catalog::Queue;
use millrace_model::limit;
use millrace_service::{MessageStream, Received, ServiceError, StreamRequest};

use super::receive::write_message;
use crate::http::call::Call;
use crate::http::exchange::{Exchange, Serving};
use crate::http::query::{Kind, Param};
use crate::http::sse::{event, headed};
use crate::problem::Failure;
use crate::response::{Body, EVENTS, Response};

/// The media type of the stream.
pub(crate) const FORMS: &[&str] = &[EVENTS];

/// The parameters of a stream.
pub(crate) const STREAM: &[Param] = &[
    Param {
        name: "max_in_flight",
        kind: Kind::Number(1, limit::RECEIVE_MESSAGES_MAX as u64),
        about: "Maximum number of unacknowledged messages; 100 when absent.",
    },
    Param {
        name: "max_per_key",
        kind: Kind::Number(1, limit::RECEIVE_MESSAGES_MAX as u64),
        about: "In a FIFO queue, the maximum number of unacknowledged messages with the same key.",
    },
    Param {
        name: "visibility_seconds",
        kind: Kind::Positive(limit::VISIBILITY_SECONDS_MAX as u64),
        about: "Lease duration; defaults to the queue's setting.",
    },
    Param {
        name: "auto_ack",
        kind: Kind::Flag,
        about: "Acknowledge each message when it is sent. Messages may be lost if the connection \
                breaks.",
    },
];

/// Messages that a client may have when it does not say.
const IN_FLIGHT_DEFAULT: u32 = 100;

/// How long a browser waits before it connects again, in milliseconds.
const RETRY: &str = "retry: 1000\n\n";

/// How long the client may be silent after its request before it counts as gone: one that closes
/// its half of the connection right behind the request gets what is there.
const LOOK_MAX: Duration = Duration::from_millis(100);

/// Streams the messages of a queue.
pub(crate) async fn stream(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let request = StreamRequest {
        in_flight_max: query.number("max_in_flight").unwrap_or(IN_FLIGHT_DEFAULT),
        max_per_key: query.number("max_per_key"),
        visibility_seconds: query.number("visibility_seconds"),
        acks: query.flag("auto_ack"),
    };
    let queue = call.param("queue");
    if call.head.method == Method::HEAD {
        // A `HEAD` request must not lease messages: its client would never get them.
        call.service()
            .catalog()
            .get::<Queue>(call.principal, queue)
            .await?;
        return Ok(headed(Body::default()));
    }
    let messages = call
        .service()
        .messaging()
        .stream(call.principal, queue, request);
    let streaming = Streaming {
        messages: messages.await?,
        exchange: Arc::clone(&call.exchange),
        serving: None,
        is_over: false,
    };
    let pieces = stream::unfold(streaming, |mut streaming| async move {
        let piece = streaming.next().await?;
        Some((piece, streaming))
    });
    Ok(headed(Body::Stream(Box::pin(pieces))))
}

/// A stream on its way to its client.
struct Streaming {
    messages: MessageStream,
    exchange: Arc<Exchange>,
    /// The connection serves a request as long as the stream goes on.
    serving: Option<Serving>,
    is_over: bool,
}

impl Streaming {
    /// The next piece of the text; none when the stream is over.
    async fn next(&mut self) -> Option<Bytes> {
        if self.serving.is_none() {
            self.serving = Some(Serving::begin(&self.exchange));
            return Some(Bytes::from_static(RETRY.as_bytes()));
        }
        if self.is_over || self.exchange.has_left() {
            return None;
        }
        let left = || async {
            self.exchange.left().await;
            tokio::time::sleep(LOOK_MAX).await;
        };
        match self.messages.next(left).await {
            Ok(received) => received.map(text),
            Err(denied) => {
                self.is_over = true;
                Some(problem(denied))
            }
        }
    }
}

/// Messages as events of the stream. Without one, a comment tells that the stream is alive.
fn text(received: Received) -> Bytes {
    let Some(charge) = received.charge else {
        return Bytes::from_static(b":\n\n");
    };
    let mut text = Vec::with_capacity(received.bytes);
    for message in received.messages {
        let sequence = message.lease.receipt.sequence;
        text.extend_from_slice(format!("id: {sequence}\ndata: ").as_bytes());
        let begin = text.len();
        write_message(&mut text, &message, &mut Default::default());
        one_line(&mut text[begin..]);
        text.extend_from_slice(b"\n\n");
    }
    charge.hold(text)
}

/// Replaces line breaks, which would end the `data` line, with spaces. This is safe: JSON has raw
/// line breaks only between tokens.
fn one_line(json: &mut [u8]) {
    for byte in json {
        if matches!(byte, b'\n' | b'\r') {
            *byte = b' ';
        }
    }
}

/// Why the stream ends.
fn problem(denied: ServiceError) -> Bytes {
    event("problem", &Failure::from(denied).text())
}

//! `GET /v1/queues/{queue}/stream`: messages as Server-Sent Events, for browsers and curl.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use http::Method;
use millrace_model::catalog::Queue;
use millrace_model::limit;
use millrace_service::{MessageStream, Received, ServiceError, StreamRequest};

use super::receive::write_message;
use crate::http::call::Call;
use crate::http::exchange::{Exchange, HALF_CLOSE_GRACE, Serving};
use crate::http::query::{Kind, Param};
use crate::http::sse::{event, stream_response};
use crate::problem::Failure;
use crate::response::{Body, EVENTS, Response};

pub(crate) const MEDIA_TYPES: &[&str] = &[EVENTS];

pub(crate) const PARAMS: &[Param] = &[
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

const IN_FLIGHT_DEFAULT: u32 = 100;

/// The first chunk of a stream. It sets the delay before a browser reconnects, in milliseconds.
const RETRY: &str = "retry: 1000\n\n";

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
        return Ok(stream_response(Body::default()));
    }

    let messages = call.messaging().stream(call.principal, queue, request);
    let state = OpenStream {
        messages: messages.await?,
        exchange: Arc::clone(&call.exchange),
        serving: None,
        has_failed: false,
    };
    let chunks = stream::unfold(state, |mut state| async move {
        let chunk = state.next().await?;
        Some((chunk, state))
    });
    Ok(stream_response(Body::Stream(Box::pin(chunks))))
}

/// The state of an open stream.
struct OpenStream {
    messages: MessageStream,
    exchange: Arc<Exchange>,
    /// Keeps the connection's idle timeout off while the stream is open. Set by the first chunk.
    serving: Option<Serving>,
    has_failed: bool,
}

impl OpenStream {
    /// Returns the next chunk of the body, or `None` when the stream has ended.
    async fn next(&mut self) -> Option<Bytes> {
        if self.serving.is_none() {
            self.serving = Some(Serving::begin(&self.exchange));
            return Some(Bytes::from_static(RETRY.as_bytes()));
        }
        if self.has_failed || self.exchange.is_closed() {
            return None;
        }
        let closed = || async {
            self.exchange.closed().await;
            tokio::time::sleep(HALF_CLOSE_GRACE).await;
        };
        match self.messages.next(closed).await {
            Ok(received) => received.map(encode_messages),
            Err(error) => {
                self.has_failed = true;
                Some(encode_problem(error))
            }
        }
    }
}

/// Encodes messages as Server-Sent Events. An empty batch becomes a keep-alive comment.
fn encode_messages(received: Received) -> Bytes {
    let Some(charge) = received.charge else {
        return Bytes::from_static(b":\n\n");
    };
    let mut text = Vec::with_capacity(received.bytes);
    for message in received.messages {
        let sequence = message.lease.receipt.sequence;
        text.extend_from_slice(format!("id: {sequence}\ndata: ").as_bytes());
        let begin = text.len();
        write_message(&mut text, &message, &mut Default::default());
        remove_line_breaks(&mut text[begin..]);
        text.extend_from_slice(b"\n\n");
    }
    charge.hold(text)
}

/// Replaces line breaks, which would end the `data` line, with spaces. This is safe: JSON has raw
/// line breaks only between tokens.
fn remove_line_breaks(json: &mut [u8]) {
    for byte in json {
        if matches!(byte, b'\n' | b'\r') {
            *byte = b' ';
        }
    }
}

/// Encodes the error that ends the stream.
fn encode_problem(error: ServiceError) -> Bytes {
    event("problem", &Failure::from(error).text())
}

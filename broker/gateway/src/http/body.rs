//! Reads request bodies, with limits on size, on time, and on the memory of all bodies together.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, EXPECT};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use http_body_util::combinators::BoxBody;
use hyper::body::Body as _;
use millrace_service::Permit;
use parking_lot::Mutex;

use crate::http::encoding::{self, too_large};
use crate::problem::Failure;

/// A request body, boxed so that tests can supply their own.
pub type Body = BoxBody<Bytes, BodyError>;

/// The error with which a body ends early.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// Maximum bytes of an unwanted body to read and discard, so that a client that is still writing
/// can read the response. Beyond this, the connection is closed.
const DISCARDED_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Time limit for discarding an unwanted body.
pub(crate) const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes that are discarded between two pauses, when discarding is throttled.
const STEP_BYTES: u64 = 256 * 1024;

/// Bodies up to this size are read even under load, because acks are small and free resources.
const SMALL_BYTES_MAX: u64 = 16 * 1024;

/// A request body that may not have been read yet. It is shared by the handler, which may read it,
/// and [`crate::server::request`], which discards the rest once the response is ready. Many clients
/// read the response only after writing the whole request, and closing a connection with unread
/// input resets it.
#[derive(Clone)]
pub struct PendingBody {
    state: Arc<Mutex<BodyState>>,
    /// Whether the client waits for "100 Continue". It has sent no body yet, and a read would
    /// prompt it to.
    expects_continue: bool,
}

enum BodyState {
    /// Not yet read to the end.
    Body(Body),
    /// Read completely for a signature check, and kept for the handler.
    Whole(Bytes),
    /// Empty, being read, or already consumed.
    Consumed,
    /// The rest cannot be read, because the connection broke or timed out.
    Lost,
}

impl PendingBody {
    /// Wraps the body of a request with these headers.
    pub fn new(body: Body, headers: &HeaderMap) -> Self {
        let is_empty = body.is_end_stream();
        let state = if is_empty {
            BodyState::Consumed
        } else {
            BodyState::Body(body)
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            expects_continue: !is_empty && headers.contains_key(EXPECT),
        }
    }

    /// Puts back a body that was read before the handler ran.
    pub(crate) fn refill(&self, bytes: Bytes) {
        self.set_state(BodyState::Whole(bytes));
    }

    fn take(&self) -> BodyState {
        std::mem::replace(&mut *self.state.lock(), BodyState::Consumed)
    }

    fn set_state(&self, state: BodyState) {
        *self.state.lock() = state;
    }

    /// Whether nothing is left to be read.
    pub(crate) fn is_read(&self) -> bool {
        matches!(
            *self.state.lock(),
            BodyState::Consumed | BodyState::Whole(_)
        )
    }

    /// Discards the rest of the body, within limits. Returns whether the connection can be reused.
    /// There is a `pause` after each [`STEP_BYTES`].
    pub(crate) async fn discard(&self, pause: Duration) -> bool {
        match self.take() {
            BodyState::Consumed | BodyState::Whole(_) => true,
            BodyState::Lost => false,
            BodyState::Body(body) => {
                let announced = body.size_hint().lower();
                let may_be_read = !self.expects_continue && announced <= DISCARDED_BYTES_MAX;
                may_be_read && Box::pin(discard(body, pause)).await
            }
        }
    }
}

/// Whether `Content-Length` is at most [`SMALL_BYTES_MAX`].
pub(crate) fn has_small_body(headers: &HeaderMap) -> bool {
    let length = headers
        .get(CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok());
    let length = length.and_then(|text| text.parse::<u64>().ok());
    length.is_some_and(|length| length <= SMALL_BYTES_MAX)
}

/// The limits and the memory permit for reading one body.
pub(crate) struct ReadOptions<'a> {
    pub(crate) headers: &'a HeaderMap,
    /// The request's share of the node's memory budget.
    pub(crate) permit: &'a mut Permit,
    /// How long the body may take to arrive.
    pub(crate) timeout: Duration,
    /// Maximum body size in bytes. A larger body fails with the error code `code`.
    pub(crate) limit: usize,
    pub(crate) code: &'static str,
}

/// Reads the whole body and decompresses it.
///
/// # Errors
/// 408 `request_timeout`, 413 with `code`, 415 `unsupported_encoding`, 429 `overloaded`, 400
/// `malformed_encoding`, or 400 `incomplete_body` when the connection broke.
pub(crate) async fn read(
    pending_body: &PendingBody,
    mut read_options: ReadOptions<'_>,
) -> Result<Bytes, Failure> {
    let coding = encoding::request_coding(read_options.headers)?;
    let bytes = read_encoded(pending_body, &mut read_options).await?;
    match coding {
        None => Ok(bytes),
        Some(coding) => {
            let ReadOptions { limit, code, .. } = read_options;
            let decoded = encoding::decode(coding, bytes, read_options.permit, limit, code);
            Box::pin(decoded).await
        }
    }
}

/// Reads the whole body without decompressing it.
///
/// # Errors
/// As [`read`], except the errors about encodings.
pub(crate) async fn read_encoded(
    pending_body: &PendingBody,
    read_options: &mut ReadOptions<'_>,
) -> Result<Bytes, Failure> {
    let ReadOptions {
        timeout,
        limit,
        code,
        ..
    } = *read_options;
    let mut body = match pending_body.take() {
        BodyState::Body(body) => body,
        BodyState::Whole(bytes) if bytes.len() > limit => return Err(too_large(limit, code)),
        BodyState::Whole(bytes) => {
            read_options.permit.grow_to(bytes.len())?;
            return Ok(bytes);
        }
        BodyState::Consumed | BodyState::Lost => return Ok(Bytes::new()),
    };

    let reading = collect(read_options.permit, &mut body, limit, code);
    let result = with_timeout(timeout, reading).await;
    match result {
        Some(Ok(bytes)) => Ok(bytes),
        Some(Err(failure)) => {
            // After a refusal the rest can still be discarded, but not after a broken connection.
            let is_lost = failure.status() == StatusCode::BAD_REQUEST;
            let rest = if is_lost {
                BodyState::Lost
            } else {
                BodyState::Body(body)
            };
            pending_body.set_state(rest);
            Err(failure)
        }
        None => {
            pending_body.set_state(BodyState::Lost);
            Err(too_slow(timeout))
        }
    }
}

/// Awaits `future` for up to `timeout`. Most bodies arrive with the request head, so the first poll
/// runs without a timer.
async fn with_timeout<T>(timeout: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    match futures::poll!(&mut future) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => tokio::time::timeout(timeout, future).await.ok(),
    }
}

/// Reads `body` into one buffer, and charges `permit` before the buffer grows.
async fn collect(
    permit: &mut Permit,
    body: &mut Body,
    limit: usize,
    code: &'static str,
) -> Result<Bytes, Failure> {
    let announced_bytes = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced_bytes > limit {
        return Err(too_large(limit, code));
    }
    permit.grow_to(announced_bytes)?;

    let Some(first) = next_chunk(body).await? else {
        return Ok(Bytes::new());
    };
    if first.len() == announced_bytes && body.is_end_stream() {
        // The usual case: the body came whole, and needs no copy.
        return Ok(first);
    }

    let mut buffer = BytesMut::with_capacity(announced_bytes.max(first.len()));
    let mut frame = Some(first);
    while let Some(bytes) = frame {
        if buffer.len() + bytes.len() > limit {
            return Err(too_large(limit, code));
        }
        permit.grow_to(buffer.len() + bytes.len())?;
        buffer.extend_from_slice(&bytes);
        frame = next_chunk(body).await?;
    }
    Ok(buffer.freeze())
}

/// Returns the next chunk of data, or `None` at the end of the body or at its trailers.
async fn next_chunk(body: &mut Body) -> Result<Option<Bytes>, Failure> {
    match body.frame().await {
        None => Ok(None),
        Some(Ok(frame)) => Ok(frame.into_data().ok()),
        Some(Err(_)) => Err(Failure::new(
            "incomplete_body",
            "the body is shorter than its declared length, or its chunks are malformed",
        )),
    }
}

/// Discards the rest of the body. Returns whether it reached the end.
async fn discard(mut body: Body, pause: Duration) -> bool {
    let drained = async {
        let mut bytes = 0;
        let mut steps = 0;
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return false };
            bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
            if bytes > DISCARDED_BYTES_MAX {
                return false;
            }
            if !pause.is_zero() && bytes / STEP_BYTES > steps {
                steps = bytes / STEP_BYTES;
                tokio::time::sleep(pause).await;
            }
        }
        true
    };
    tokio::time::timeout(DISCARD_TIMEOUT, drained)
        .await
        .unwrap_or(false)
}

fn too_slow(timeout: Duration) -> Failure {
    let detail = format!(
        "the body did not arrive within {} seconds: send it faster, or in parts",
        timeout.as_secs()
    );
    Failure::new("request_timeout", detail)
}

//! Reads request bodies, with limits on size, on time, and on the memory of all bodies together.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, EXPECT};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use http_body_util::combinators::BoxBody;
use hyper::body::Body as _;
use millrace_service::Permit;

use crate::http::encoding::{self, too_large};
use crate::problem::Failure;

/// The body of a request: hyper's, or a test's.
pub type Body = BoxBody<Bytes, Broken>;

/// Why a body ended early.
pub type Broken = Box<dyn std::error::Error + Send + Sync>;

/// Maximum bytes of an unwanted body to read and discard, so that a client that is still writing
/// can read the response. Beyond this, the connection is closed.
const DISCARDED_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Time limit for discarding an unwanted body.
pub(crate) const DISCARDING_MAX: Duration = Duration::from_secs(10);

/// Bytes that are discarded between two pauses, when discarding is throttled.
const STEP_BYTES: u64 = 256 * 1024;

/// Bodies up to this size are read even under load, because acks are small and free resources.
const SMALL_BYTES_MAX: u64 = 16 * 1024;

/// A request body that may not have been read yet. It is shared by the handler, which may read it,
/// and [`crate::server::request`], which discards the rest once the response is ready. Many clients
/// read the response only after writing the whole request, and closing a connection with unread
/// input resets it.
#[derive(Clone)]
pub struct Unread {
    held: Arc<Mutex<Held>>,
    /// Whether the client waits for "100 Continue". It has sent no body yet, and a read would
    /// prompt it to.
    is_asked_for: bool,
}

enum Held {
    /// Not yet read to the end.
    Body(Body),
    /// It was read before its handler asked for it.
    Whole(Bytes),
    /// It is being read, or has been.
    Nothing,
    /// The rest of it cannot be read, or not in time.
    Lost,
}

impl Unread {
    /// The body of a request with these headers.
    pub fn new(body: Body, headers: &HeaderMap) -> Self {
        let is_empty = body.is_end_stream();
        let held = if is_empty {
            Held::Nothing
        } else {
            Held::Body(body)
        };
        Self {
            held: Arc::new(Mutex::new(held)),
            is_asked_for: !is_empty && headers.contains_key(EXPECT),
        }
    }

    /// Puts a body back that was read before its handler asked for it.
    pub(crate) fn refill(&self, bytes: Bytes) {
        self.put_back(Held::Whole(bytes));
    }

    fn take(&self) -> Held {
        std::mem::replace(&mut *self.lock(), Held::Nothing)
    }

    fn put_back(&self, held: Held) {
        *self.lock() = held;
    }

    /// Whether nothing is left to be read.
    pub(crate) fn is_read(&self) -> bool {
        matches!(*self.lock(), Held::Nothing | Held::Whole(_))
    }

    /// Discards the rest of the body, within limits. Returns whether the connection can be reused.
    /// There is a `pause` after each [`STEP_BYTES`].
    pub(crate) async fn discard(&self, pause: Duration) -> bool {
        match self.take() {
            Held::Nothing | Held::Whole(_) => true,
            Held::Lost => false,
            Held::Body(body) => {
                let announced = body.size_hint().lower();
                let may_be_read = !self.is_asked_for && announced <= DISCARDED_BYTES_MAX;
                may_be_read && Box::pin(discard(body, pause)).await
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        // The value is valid after every statement under the lock, so poisoning is harmless.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether `Content-Length` is at most [`SMALL_BYTES_MAX`].
pub(crate) fn is_small(headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok());
    let length = length.and_then(|it| it.parse::<u64>().ok());
    length.is_some_and(|it| it <= SMALL_BYTES_MAX)
}

/// How a body is read.
pub(crate) struct Reading<'a> {
    /// The headers of the request.
    pub(crate) headers: &'a HeaderMap,
    /// The request's share of the node's memory budget.
    pub(crate) permit: &'a mut Permit,
    /// How long the body may take to arrive.
    pub(crate) time: Duration,
    /// Maximum body size in bytes. A larger body fails with the error code `code`.
    pub(crate) limit: usize,
    pub(crate) code: &'static str,
}

/// Reads the whole body and decompresses it.
///
/// # Errors
/// 408 `request_timeout`, 413 with `code`, 415 `unsupported_encoding`, 429 `overloaded`, 400
/// `malformed_encoding`, or 400 `incomplete_body` when the connection broke.
pub(crate) async fn read(unread: &Unread, mut reading: Reading<'_>) -> Result<Bytes, Failure> {
    let coding = encoding::of(reading.headers)?;
    let bytes = read_encoded(unread, &mut reading).await?;
    match coding {
        None => Ok(bytes),
        Some(coding) => {
            let (limit, code) = (reading.limit, reading.code);
            let decoded = encoding::decode(coding, bytes, reading.permit, limit, code);
            Box::pin(decoded).await
        }
    }
}

/// Reads the whole body without decompressing it.
///
/// # Errors
/// As [`read`], except the errors about encodings.
pub(crate) async fn read_encoded(
    unread: &Unread,
    reading: &mut Reading<'_>,
) -> Result<Bytes, Failure> {
    let (time, limit, code) = (reading.time, reading.limit, reading.code);
    let mut body = match unread.take() {
        Held::Body(body) => body,
        Held::Whole(bytes) if bytes.len() > limit => return Err(too_large(limit, code)),
        Held::Whole(bytes) => {
            reading.permit.grow_to(bytes.len())?;
            return Ok(bytes);
        }
        Held::Nothing | Held::Lost => return Ok(Bytes::new()),
    };
    let whole = within(time, collect(reading.permit, &mut body, limit, code)).await;
    match whole {
        Some(Ok(bytes)) => Ok(bytes),
        Some(Err(failure)) => {
            let is_lost = failure.status() == StatusCode::BAD_REQUEST;
            let rest = if is_lost {
                Held::Lost
            } else {
                Held::Body(body)
            };
            unread.put_back(rest);
            Err(failure)
        }
        None => {
            unread.put_back(Held::Lost);
            Err(too_slow(time))
        }
    }
}

/// Awaits `whole`, or returns `None` after `time`. Most bodies arrive with the request head, so the
/// first poll runs without a timer.
async fn within<T>(time: Duration, whole: impl Future<Output = T>) -> Option<T> {
    let mut whole = pin!(whole);
    match futures::poll!(&mut whole) {
        Poll::Ready(whole) => Some(whole),
        Poll::Pending => tokio::time::timeout(time, whole).await.ok(),
    }
}

async fn collect(
    permit: &mut Permit,
    body: &mut Body,
    limit: usize,
    code: &'static str,
) -> Result<Bytes, Failure> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > limit {
        return Err(too_large(limit, code));
    }
    permit.grow_to(announced)?;
    let Some(first) = next(body).await? else {
        return Ok(Bytes::new());
    };
    if first.len() == announced && body.is_end_stream() {
        // The usual case: the body came whole, and needs no copy.
        return Ok(first);
    }
    let mut whole = BytesMut::with_capacity(announced.max(first.len()));
    let mut frame = Some(first);
    while let Some(bytes) = frame {
        if whole.len() + bytes.len() > limit {
            return Err(too_large(limit, code));
        }
        permit.grow_to(whole.len() + bytes.len())?;
        whole.extend_from_slice(&bytes);
        frame = next(body).await?;
    }
    Ok(whole.freeze())
}

/// The next bytes; trailers are left unread.
async fn next(body: &mut Body) -> Result<Option<Bytes>, Failure> {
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
        let (mut bytes, mut steps) = (0, 0);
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
    tokio::time::timeout(DISCARDING_MAX, drained)
        .await
        .unwrap_or(false)
}

fn too_slow(time: Duration) -> Failure {
    let detail = format!(
        "the body did not arrive within {} seconds: send it faster, or in parts",
        time.as_secs()
    );
    Failure::new("request_timeout", detail)
}

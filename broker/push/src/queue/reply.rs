//! Reads the response to a message, and publishes it together with the message.

use std::io::Read as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use millrace_model::limit::REPLY_BYTES_MAX;
use millrace_model::messaging::feed;
use millrace_model::ports::LeasedEvent;
use millrace_model::{Account, Receipt};
use millrace_service::{FeedError, FeedMessage, Holder, MemoryReservation, SettleAction};
use tokio::time::{Instant, timeout_at};

use super::feed::{Unpublishable, to_feed_message};
use super::{PushQueue, SETTLE_SECONDS};
use crate::answer::{BODY_BYTES_MAX, PushResult};
use crate::health::Attempt;
use crate::{id, settler};

/// The memory for a response beyond [`BODY_BYTES_MAX`]: its body, and the event twice.
const LARGE_REPLY_BYTES: usize = 4 * REPLY_BYTES_MAX;

/// The least time for a body whose head has arrived at the end of the timeout.
const BODY_MIN: Duration = Duration::from_secs(1);

/// How often the lease of a response that waits for its topic is extended.
const EXTEND_EVERY: Duration = Duration::from_secs(5);

/// Why a body was not read.
enum Unread {
    /// The broker has no memory for it now, which is no failure of the message.
    NoMemory,
    Bad(Unpublishable),
}

/// A response body, with the memory that it may take as an event.
struct Body {
    bytes: Bytes,
    _memory: Option<MemoryReservation>,
}

impl PushQueue {
    /// Whether an earlier attempt has published its response, and only the ack was lost.
    pub(super) async fn is_answered(&self, message: &LeasedEvent) -> bool {
        if self.push.reply.is_none() || message.lease.receipt.receive_count == 1 {
            return false;
        }
        let id = id::of_message(message);
        let messaging = self.shared.service.messaging();
        Box::pin(messaging.is_fed(self.feed(), &id)).await
    }

    /// Whether a response gives an event.
    pub(super) fn publishes(&self, response: &Response<Incoming>) -> bool {
        let status = response.status();
        self.push.reply.is_some() && status.is_success() && status != StatusCode::NO_CONTENT
    }

    /// Publishes a successful response. Returns `None` if the attempt does not count.
    pub(super) async fn reply(
        &self,
        message: &LeasedEvent,
        response: Response<Incoming>,
        began: Instant,
        attempt: Attempt,
    ) -> Option<PushResult> {
        let (head, body) = response.into_parts();
        let deadline = (began + self.timeout()).max(Instant::now() + BODY_MIN);
        let body = self.read_body(&head.headers, body, deadline).await;
        let took = began.elapsed();
        self.shared.metrics.count(&PushResult::Taken, took);

        let published = match (body, to_feed_message(message)) {
            (Err(Unread::NoMemory), _) => return None,
            (Err(Unread::Bad(refusal)), _) => Err(refusal),
            (Ok(_), Err(_)) => Err(Unpublishable::permanent("invalid_event")),
            (Ok(body), Ok(mut reply)) => {
                let content_type = head.headers.get(CONTENT_TYPE);
                let content_type = content_type.and_then(|value| value.to_str().ok());
                reply.event = feed::reply(reply.event, content_type, &body.bytes);
                self.publish_reply(message.lease.receipt, reply).await?
            }
        };

        // The record has the time of the request, without any wait for the topic.
        let began = Instant::now() - took;
        let verdict = match published {
            Ok(()) => {
                self.record_request(began, message, Some(head.status), String::new());
                PushResult::Taken
            }
            Err(refusal) => self.refuse(message, began, refusal),
        };

        let is_taken = verdict == PushResult::Taken;
        self.rotation
            .lock()
            .posted(attempt == Attempt::Retry, is_taken, took);
        self.update_health(&verdict, attempt).await;
        Some(verdict)
    }

    /// Publishes a reply. While the topic is blocked, the reply keeps its lease and its request's
    /// permit, so that the endpoint is called neither again nor for ever more messages.
    async fn publish_reply(
        &self,
        receipt: Receipt,
        reply: FeedMessage,
    ) -> Option<Result<(), Unpublishable>> {
        let mut extended_at = Instant::now();
        let mut blocks = 0;
        loop {
            let error = match self.publish(vec![reply.clone()]).await {
                Ok(_) => return Some(Ok(())),
                Err(FeedError::Missing) => return None,
                Err(FeedError::Refused(error)) => {
                    return Some(Err(Unpublishable::by_topic(&error, true)));
                }
                Err(FeedError::Failed(error)) => {
                    return Some(Err(Unpublishable::by_topic(&error, false)));
                }
                Err(FeedError::Blocked(error)) => error,
            };
            if self.is_ending.load(Ordering::Relaxed) || !self.is_current() {
                return None;
            }

            if extended_at.elapsed() >= EXTEND_EVERY {
                let extension = SettleAction::Extend {
                    seconds: 2 * SETTLE_SECONDS,
                    is_late: false,
                };
                let queue = self.queue.name.as_str();
                settler::settle(&self.shared.service, queue, vec![receipt], extension).await;
                extended_at = Instant::now();
            }
            self.wait_for_topic(&error, blocks).await;
            blocks += 1;
        }
    }

    /// Reads and decodes a body, within the limits of size, time and memory.
    async fn read_body(
        &self,
        headers: &HeaderMap,
        mut body: Incoming,
        mut deadline: Instant,
    ) -> Result<Body, Unread> {
        let is_compressed = is_gzip(headers)?;
        let mut memory = None;
        let mut bytes = Vec::new();
        loop {
            let frame = match timeout_at(deadline, body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(None) => break,
                Ok(Some(Err(_))) => return Err(transient("the response was cut off")),
                Err(_) => return Err(transient("the response did not end within the timeout")),
            };
            let Some(data) = frame.data_ref() else {
                continue;
            };

            let size = bytes.len() + data.len();
            if size > REPLY_BYTES_MAX {
                return Err(too_large());
            }
            if size > BODY_BYTES_MAX && memory.is_none() {
                let waiting_since = Instant::now();
                memory = Some(self.reserve_reply().await?);
                deadline += waiting_since.elapsed();
            }
            bytes.extend_from_slice(data);
        }

        if is_compressed && !bytes.is_empty() {
            if memory.is_none() {
                memory = Some(self.reserve_reply().await?);
            }
            let decoding = tokio::task::spawn_blocking(move || gunzip(&bytes));
            bytes = decoding.await.unwrap_or(Err(Unread::NoMemory))?;
        }
        Ok(Body {
            bytes: bytes.into(),
            _memory: memory,
        })
    }

    async fn reserve_reply(&self) -> Result<MemoryReservation, Unread> {
        let holder = Holder::of(&self.queue, Account::DEFAULT);
        let reservation = self.shared.reply_memory.take(holder, LARGE_REPLY_BYTES);
        reservation.await.map_err(|_| Unread::NoMemory)
    }
}

fn is_gzip(headers: &HeaderMap) -> Result<bool, Unread> {
    let codings = Vec::from_iter(headers.get_all(CONTENT_ENCODING));
    let is = |name: &str| codings[0].as_bytes().eq_ignore_ascii_case(name.as_bytes());
    match codings.len() {
        0 => Ok(false),
        1 if is("identity") => Ok(false),
        1 if is("gzip") || is("x-gzip") => Ok(true),
        _ => Err(permanent("the response has another encoding than gzip")),
    }
}

fn gunzip(compressed: &[u8]) -> Result<Vec<u8>, Unread> {
    let mut bytes = Vec::new();
    let mut decoder = MultiGzDecoder::new(compressed).take(REPLY_BYTES_MAX as u64 + 1);
    match decoder.read_to_end(&mut bytes) {
        Ok(size) if size > REPLY_BYTES_MAX => Err(too_large()),
        Ok(_) => Ok(bytes),
        Err(_) => Err(permanent("the response is not valid gzip")),
    }
}

fn too_large() -> Unread {
    permanent(&format!(
        "the response has more than {REPLY_BYTES_MAX} bytes"
    ))
}

fn permanent(cause: &str) -> Unread {
    Unread::Bad(Unpublishable::permanent(cause))
}

fn transient(cause: &str) -> Unread {
    Unread::Bad(Unpublishable::transient(cause))
}

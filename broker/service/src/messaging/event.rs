//! Incoming events: their options, deduplication keys and size checks.

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::event::Attribute;
use millrace_model::event::message::{NOTIFICATION, PATH};
use millrace_model::log::command::{EventDeduplication, EventOptions};
use millrace_model::{
    Data, DeduplicationKey, Event, QueueConfig, QueueKind, Timestamp, TopicConfig, base::digest,
    limit,
};
use sha2::{Digest as _, Sha256};

use crate::ServiceError;

/// An event of a request, and its size when it was published.
#[derive(Clone, Debug)]
pub struct Incoming {
    /// The event. Attributes that are added after construction do not count towards its size.
    pub event: Event,
    bytes: usize,
    /// The bytes that count towards rate limits. More than `bytes` for events of a link.
    charged: usize,
}

/// An event of a request that was refused.
#[derive(Clone, Debug)]
pub struct Refused {
    /// The id of the event, if it could be read.
    pub id: Option<String>,
    /// The reason for the refusal.
    pub error: ServiceError,
}

/// The options of a publish or send.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The idempotency key, with a digest of the request.
    pub deduplication: Option<DeduplicationKey>,
    /// The half of the key's digest that is never stored, if the key is a client's.
    pub key_secret: Option<[u8; 16]>,
    /// How long the key is stored, in milliseconds. Defaults to the window of the topic or queue.
    pub window_ms: Option<u64>,
    /// How long the events are delayed, in milliseconds.
    pub delay_ms: Option<u64>,
    /// Whether the batch stops at its first refused event, so that no later one overtakes it.
    pub is_ordered: bool,
    /// Set if the events are a part of a split body, which is stored whole or not at all.
    pub split: Option<crate::SplitStep>,
}

/// How a topic or queue recognizes duplicate events.
#[derive(Clone, Copy)]
pub(crate) struct DeduplicationRules {
    /// The deduplication window, in milliseconds. 0 turns deduplication off.
    pub(crate) window_ms: u64,
    /// Whether an event without a deduplication id is identified by its data.
    by_content: bool,
    /// Whether only events with the same `partitionkey` can be duplicates of each other.
    by_key: bool,
}

impl DeduplicationRules {
    pub(crate) fn for_queue(config: &QueueConfig) -> Self {
        Self {
            window_ms: config.deduplication_seconds * 1_000,
            by_content: config.content_deduplication,
            by_key: config.deduplication_by_key,
        }
    }

    pub(crate) fn for_topic(config: &TopicConfig) -> Self {
        Self {
            window_ms: config.deduplication_seconds * 1_000,
            by_content: config.content_deduplication,
            by_key: config.deduplication_by_key,
        }
    }

    /// Returns the deduplication key of an event. It never collides with an idempotency key.
    fn key(self, event: &Event) -> Option<DeduplicationKey> {
        if self.window_ms == 0 {
            return None;
        }
        if let Some(id) = event.deduplication_id() {
            return Some(self.key_for_id(event, id.as_bytes()));
        }
        if !self.by_content {
            return None;
        }

        // Events without data would all be duplicates of each other.
        let data = event.data.bytes();
        (!data.is_empty()).then(|| self.key_for_id(event, &content_id(&data)))
    }

    /// Derives the key for a deduplication id, within the event's `partitionkey` if that counts.
    fn key_for_id(self, event: &Event, id: &[u8]) -> DeduplicationKey {
        if self.by_key
            && let Some(partition_key) = event.partition_key()
        {
            return key_of(
                "event of a key",
                &[partition_key.as_bytes(), b"\n", id].concat(),
            );
        }
        key_of("event", id)
    }
}

impl Options {
    /// Returns the options of one event. Its attributes override the options of its request.
    pub(crate) fn of(self, event: &Event, rules: DeduplicationRules) -> EventOptions {
        let window_ms = rules.window_ms;
        // The broker's own events are not deduplicated by content or id. The parts of a split have
        // a key of the broker too, but their events are a client's.
        let is_from_client = self.window_ms.is_none() || self.split.is_some();
        let key = if is_from_client {
            rules.key(event)
        } else {
            None
        };
        EventOptions {
            delay_ms: self.delay_ms,
            once: key.map(|key| EventDeduplication { key, window_ms }),
            deliver_at: event.deliver_at(),
        }
    }
}

/// Derives a key for the broker's own use. The `kind` prefix keeps it apart from clients' keys.
pub(crate) fn key_of(kind: &str, text: &[u8]) -> DeduplicationKey {
    let digest = digest::of(&[kind.as_bytes(), b"\n", text].concat());
    DeduplicationKey {
        key: std::array::from_fn(|index| digest.0[index]),
        request: 0,
    }
}

/// Returns the deduplication id that SQS derives from the data: its SHA-256 in hex. An event
/// without an id is thus a duplicate of one that has this id.
fn content_id(data: &[u8]) -> Vec<u8> {
    let digest = <[u8; 32]>::from(Sha256::digest(data));
    digest::Digest(digest).to_string().into_bytes()
}

/// An event that has passed the checks, with its stored form.
#[derive(Debug)]
pub(crate) struct CheckedEvent {
    pub(crate) event: Event,
    pub(crate) stored: Bytes,
    /// The size of the event as published, in bytes.
    pub(crate) bytes: usize,
}

impl From<ServiceError> for Refused {
    fn from(error: ServiceError) -> Self {
        Self { id: None, error }
    }
}

impl Incoming {
    /// Wraps a decoded event, and measures its size.
    #[must_use]
    pub fn new(event: Event) -> Self {
        let bytes = published_bytes(&event);
        Self::with_size(event, bytes)
    }

    /// Wraps an event with a given size, for protocols whose added attributes must not count.
    #[must_use]
    pub fn with_size(event: Event, bytes: usize) -> Self {
        Self {
            event,
            bytes,
            charged: bytes,
        }
    }

    /// Wraps an event that another broker has accepted. Its size excludes its encoding, and the
    /// attributes that brokers and protocols have added since. An event from a queue may be an SNS
    /// notification, whose envelope is excluded too.
    pub(crate) fn linked(event: Event, is_from_queue: bool) -> Self {
        const ADDED_BYTES_MAX: usize = 2_048;
        let charged = content_bytes(&event);
        let path = event.attribute(PATH).map_or(0, |path| path.len());
        let added = ADDED_BYTES_MAX + path + event.attribute_encoding_bytes();
        let mut bytes = charged.saturating_sub(added).max(event.data.bytes().len());
        if is_from_queue && event.kind == NOTIFICATION {
            bytes = bytes.min(limit::EVENT_BYTES_MAX);
        }
        Self {
            event,
            bytes,
            charged,
        }
    }

    /// Returns the bytes that count towards `bytes_per_second`.
    pub(crate) fn charged(&self) -> usize {
        self.charged
    }

    /// Returns the size of the event when it was published, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Refuses an event without a `partitionkey` if the queue is a FIFO queue.
    pub(crate) fn check_kind(self, kind: QueueKind) -> Result<Self, Refused> {
        match kind {
            QueueKind::Fifo if self.event.partition_key().is_none() => {
                Err(refused(self.event, missing_key()))
            }
            _ => Ok(self),
        }
    }

    /// Refuses an event that would expire before its delay ends. `delay_ms` is the request's delay.
    pub(crate) fn check_delay(
        self,
        queue: &Queue,
        now: Timestamp,
        delay_ms: Option<u64>,
    ) -> Result<Self, Refused> {
        let event_delay_ms = self.event.deliver_at().map(|at| at.since(now));
        match expiry_error(queue, event_delay_ms.or(delay_ms)) {
            Some(error) => Err(refused(self.event, error)),
            None => Ok(self),
        }
    }

    /// Checks the topic's key and size rules, and encodes the event for storage.
    pub(crate) fn check_for_topic(self, topic: &TopicConfig) -> Result<CheckedEvent, Refused> {
        if topic.key_required && self.event.partition_key().is_none() {
            return Err(refused(self.event, missing_key()));
        }
        self.check_size(topic.event_bytes_max())
    }

    /// Checks the size of the event, and encodes it for storage.
    pub(crate) fn check_size(self, bytes_max: usize) -> Result<CheckedEvent, Refused> {
        let Self {
            mut event, bytes, ..
        } = self;
        if bytes > bytes_max {
            return Err(refused(event, too_large(bytes, bytes_max)));
        }

        let mut stored = event.stored();
        if stored.len() > limit::STORED_EVENT_BYTES_MAX
            && let Data::Text(text) = &event.data
        {
            // Text full of quotes or control characters grows when it is escaped; base64 grows by a
            // third.
            event.data = Data::Binary(text.clone());
            stored = event.stored();
        }
        if stored.len() > limit::STORED_EVENT_BYTES_MAX {
            let error = too_large(stored.len(), limit::STORED_EVENT_BYTES_MAX);
            return Err(refused(event, error));
        }
        Ok(CheckedEvent {
            event,
            stored,
            bytes,
        })
    }
}

fn refused(event: Event, error: ServiceError) -> Refused {
    Refused {
        id: Some(event.id),
        error,
    }
}

/// Builds the error for an event that lacks a required `partitionkey`.
pub(crate) fn missing_key() -> ServiceError {
    let detail = "events are ordered by key here: set `partitionkey`";
    ServiceError::problem("/partitionkey", "missing_partition_key", detail)
}

/// Returns an error if the queue's retention would drop an event before this delay ends.
pub(crate) fn expiry_error(queue: &Queue, delay_ms: Option<u64>) -> Option<ServiceError> {
    let seconds = queue.settings.config.retention_seconds?;
    if !queue.drops_before(delay_ms?) {
        return None;
    }
    let detail = format!(
        "queue {:?} retains messages for {seconds} s, and this one would expire before it is due: \
         raise its `retention_seconds`",
        queue.name
    );
    Some(ServiceError::problem("/deliverat", "out_of_range", detail))
}

/// Builds the error for an event of `bytes` bytes, where the limit is `max`.
pub(crate) fn too_large(bytes: usize, max: usize) -> ServiceError {
    let detail = format!("the event has {bytes} bytes, but the limit is {max}");
    ServiceError::problem("", "message_too_large", detail)
}

/// Returns the published size of an event: that of its JSON text, or of its attributes and data.
fn published_bytes(event: &Event) -> usize {
    event
        .text
        .as_ref()
        .map_or_else(|| content_bytes(event), Bytes::len)
}

fn content_bytes(event: &Event) -> usize {
    let optional = [
        &event.subject,
        &event.time,
        &event.content_type,
        &event.schema,
    ];
    let optional: usize = optional.into_iter().flatten().map(String::len).sum();
    let extension = |(name, value): &(String, Attribute)| name.len() + value.text().len();
    let extensions: usize = event.extensions.iter().map(extension).sum();
    let required = event.id.len() + event.source.len() + event.kind.len();
    let data = match &event.data {
        Data::None => 0,
        Data::Json(bytes) | Data::Text(bytes) | Data::Binary(bytes) => bytes.len(),
    };
    required + optional + extensions + data
}

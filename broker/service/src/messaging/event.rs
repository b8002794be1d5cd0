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
    /// The event. What is added to it later does not count.
    pub event: Event,
    bytes: usize,
    /// What counts towards rates. It is more than `bytes` if the size check allows for additions.
    charged: usize,
}

/// Why one event of a request is refused, with the id of the event if it has one.
#[derive(Clone, Debug)]
pub struct Refused {
    /// The id of the event.
    pub id: Option<String>,
    /// Why.
    pub denied: ServiceError,
}

/// What is asked for beside the events of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// A key under which the request is accepted once, digested with the request.
    pub deduplication: Option<DeduplicationKey>,
    /// The half of the key's digest that is never stored, if the key is a client's.
    pub key_secret: Option<[u8; 16]>,
    /// How long the key is remembered, in milliseconds; as long as the topic or queue says when
    /// absent.
    pub window_ms: Option<u64>,
    /// How long the events are delayed, in milliseconds.
    pub delay_ms: Option<u64>,
    /// Whether the batch stops at its first refused event, so that no later one overtakes it.
    pub is_ordered: bool,
}

/// How a topic or queue recognizes duplicate events.
#[derive(Clone, Copy)]
pub(crate) struct DeduplicationRules {
    /// For how long, in milliseconds; 0 is not at all.
    pub(crate) window_ms: u64,
    /// Whether an event without a deduplication id is known by its data.
    by_content: bool,
    /// Whether an event is known among those of its `partitionkey` alone.
    by_key: bool,
}

impl DeduplicationRules {
    /// How a queue recognizes duplicates.
    pub(crate) fn of_queue(config: &QueueConfig) -> Self {
        Self {
            window_ms: config.deduplication_seconds * 1_000,
            by_content: config.content_deduplication,
            by_key: config.deduplication_by_key,
        }
    }

    /// How a topic recognizes duplicates.
    pub(crate) fn of_topic(config: &TopicConfig) -> Self {
        Self {
            window_ms: config.deduplication_seconds * 1_000,
            by_content: config.content_deduplication,
            by_key: config.deduplication_by_key,
        }
    }

    /// The key of an event: apart from those of requests, and the same whatever else the event
    /// holds.
    fn key(self, event: &Event) -> Option<DeduplicationKey> {
        let key = |id: &[u8]| match event.partition_key().filter(|_| self.by_key) {
            Some(own) => key_of("event of a key", &[own.as_bytes(), b"\n", id].concat()),
            None => key_of("event", id),
        };
        match event.deduplication_id() {
            _ if self.window_ms == 0 => None,
            Some(id) => Some(key(id.as_bytes())),
            None if !self.by_content => None,
            None => {
                // Events without data have nothing to be known by.
                let data = event.data.bytes();
                (!data.is_empty()).then(|| key(&content_id(&data)))
            }
        }
    }
}

impl Options {
    /// The options of one event. The event's own attributes win over the options of its request.
    pub(crate) fn of(self, event: &Event, known: DeduplicationRules) -> EventOptions {
        let window_ms = known.window_ms;
        // Events that the broker publishes under its own key are not deduplicated by content or id.
        let key = known.key(event).filter(|_| self.window_ms.is_none());
        EventOptions {
            delay_ms: self.delay_ms,
            once: key.map(|key| EventDeduplication { key, window_ms }),
            deliver_at: event.deliver_at(),
        }
    }
}

/// A key that differs from those of clients: they name no kind.
pub(crate) fn key_of(kind: &str, text: &[u8]) -> DeduplicationKey {
    let digest = digest::of(&[kind.as_bytes(), b"\n", text].concat());
    DeduplicationKey {
        key: std::array::from_fn(|at| digest.0[at]),
        request: 0,
    }
}

/// The deduplication id that SQS gives data without one: SHA-256 in hex digits. So an event without
/// an id and one with this id are duplicates.
fn content_id(data: &[u8]) -> Vec<u8> {
    let digest = <[u8; 32]>::from(Sha256::digest(data));
    digest::Digest(digest).to_string().into_bytes()
}

/// An event that may go on, with its stored form.
#[derive(Debug)]
pub(crate) struct CheckedEvent {
    pub(crate) event: Event,
    pub(crate) stored: Bytes,
    /// Its size as it was published.
    pub(crate) bytes: usize,
}

impl From<ServiceError> for Refused {
    fn from(denied: ServiceError) -> Self {
        Self { id: None, denied }
    }
}

impl Incoming {
    /// An event as it was read.
    #[must_use]
    pub fn new(event: Event) -> Self {
        let bytes = published_bytes(&event);
        Self::of_size(event, bytes)
    }

    /// An event that counts as so many bytes: other protocols do not count what they add.
    #[must_use]
    pub fn of_size(event: Event, bytes: usize) -> Self {
        Self {
            event,
            bytes,
            charged: bytes,
        }
    }

    /// An event that another broker has accepted. Its encoding does not count towards its size, nor
    /// do the attributes that brokers and protocols have added since. One from a queue may be an
    /// SNS notification, whose envelope is such an addition.
    pub(crate) fn linked(event: Event, is_from_queue: bool) -> Self {
        const ADDED_BYTES_MAX: usize = 2_048;
        let charged = content_bytes(&event);
        let path = event.attribute(PATH).map_or(0, |it| it.len());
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

    /// The bytes that count towards `bytes_per_second`.
    pub(crate) fn charged(&self) -> usize {
        self.charged
    }

    /// The size of the event when it was published, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The event, if it has what a queue of this kind asks for.
    pub(crate) fn fits(self, kind: QueueKind) -> Result<Self, Refused> {
        match kind {
            QueueKind::Fifo if self.event.partition_key().is_none() => {
                Err(refused(self.event, missing_key()))
            }
            _ => Ok(self),
        }
    }

    /// The event, if the queue still has it when its delay ends. `delay_ms` is that of its request.
    pub(crate) fn in_time(
        self,
        queue: &Queue,
        (now, delay_ms): (Timestamp, Option<u64>),
    ) -> Result<Self, Refused> {
        let own = self.event.deliver_at().map(|at| at.since(now));
        match outlives(queue, own.or(delay_ms)) {
            Some(denied) => Err(refused(self.event, denied)),
            None => Ok(self),
        }
    }

    /// The event in its stored form, if a topic takes it.
    pub(crate) fn checked_for_topic(self, topic: &TopicConfig) -> Result<CheckedEvent, Refused> {
        if topic.key_required && self.event.partition_key().is_none() {
            return Err(refused(self.event, missing_key()));
        }
        self.taken(topic.event_bytes_max())
    }

    /// The event in its stored form, if it is no larger than allowed.
    pub(crate) fn taken(self, bytes_max: usize) -> Result<CheckedEvent, Refused> {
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
            let denied = too_large(stored.len(), limit::STORED_EVENT_BYTES_MAX);
            return Err(refused(event, denied));
        }
        Ok(CheckedEvent {
            event,
            stored,
            bytes,
        })
    }
}

fn refused(event: Event, denied: ServiceError) -> Refused {
    Refused {
        id: Some(event.id),
        denied,
    }
}

/// An event has no key, where events with one key are kept in order.
pub(crate) fn missing_key() -> ServiceError {
    let detail = "events are ordered by key here: set `partitionkey`";
    ServiceError::problem("/partitionkey", "missing_partition_key", detail)
}

/// Why an event with this delay cannot go to a queue: the queue would drop it before anybody could
/// receive it.
pub(crate) fn outlives(queue: &Queue, delay_ms: Option<u64>) -> Option<ServiceError> {
    let kept = queue.settings.config.retention_seconds?;
    if !queue.drops_before(delay_ms?) {
        return None;
    }
    let detail = format!(
        "queue {:?} retains messages for {kept} s, and this one would expire before it is due: \
         raise its `retention_seconds`",
        queue.name
    );
    Some(ServiceError::problem("/deliverat", "out_of_range", detail))
}

/// The refusal of an event that has `bytes` bytes, where the limit is `most`.
pub(crate) fn too_large(bytes: usize, most: usize) -> ServiceError {
    let detail = format!("the event has {bytes} bytes, but the limit is {most}");
    ServiceError::problem("", "message_too_large", detail)
}

/// The size of an event as it was published: the JSON text, or attributes and data.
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

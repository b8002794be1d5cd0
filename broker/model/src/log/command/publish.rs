//! Commands that accept events, each with its destinations.

use serde::{Deserialize, Serialize};

use super::RemoteTargets;
use crate::admin::time_sync::TimeSync;
use crate::base::encoding;
use crate::base::id::{DeduplicationKey, QueueId, Revision, SubscriptionId, TopicId};
use crate::base::refusal::EarlyRejection;
use crate::limit;
use crate::messaging::decision::Decision;
use crate::messaging::kind::EntryMetadata;
use crate::time::Timestamp;

/// Events of one topic, each with the plan that was made for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publish {
    /// The topic.
    pub topic: TopicId,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans. They are valid from it up to `revision`.
    pub since: Revision,
    /// The plans' destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// `Idempotency-Key`, if one was sent.
    pub deduplication: Option<Deduplication>,
    /// The events, in order.
    #[serde(with = "encoding::list")]
    pub events: Vec<Routed>,
}

/// One event with its plan. It owns the next `payloads` payloads of the proposal; the first is the
/// event as published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routed {
    /// How many payloads of the proposal are this event's: 1, and one more for each changed form.
    pub payloads: u32,
    /// Where it goes.
    #[serde(with = "encoding::list")]
    pub deliveries: Vec<Delivery>,
    /// Where it is parked.
    #[serde(with = "encoding::list")]
    pub parked: Vec<Park>,
    /// The publisher's options.
    pub options: EventOptions,
    /// The CRC-32C of its `id`, by which the topic indexes the event.
    pub id_crc: [u8; 4],
    /// The decisions of subscriptions, which the topic stores.
    pub decisions: Vec<Decision>,
    /// Whether the plan is that of the new side of a change on trial.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_tried: bool,
}

/// A publisher's options for one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventOptions {
    /// Delay before it is ready, in milliseconds; `None` takes that of each queue.
    pub delay_ms: Option<u64>,
    /// Deduplicates it: another event with the same key gets this one's result.
    pub once: Option<EventDeduplication>,
    /// When it is ready, instead of a delay; immediately if the time has passed.
    pub deliver_at: Option<Timestamp>,
}

impl EventOptions {
    /// The delay of the event when it is accepted at `at`, in milliseconds; `None` takes that of
    /// each queue.
    #[must_use]
    pub fn delay_ms_at(&self, at: Timestamp) -> Option<u64> {
        self.group_delay_ms(at, TimeSync::default())
    }

    /// The same in the time of a group that differs from real time.
    #[must_use]
    pub fn group_delay_ms(&self, at: Timestamp, sync: TimeSync) -> Option<u64> {
        let until = self.deliver_at.map(|real| sync.to_group(real).since(at));
        until.or(self.delay_ms)
    }
}

/// The deduplication of one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventDeduplication {
    /// The digest of its key, and of what must be the same under this key.
    pub key: DeduplicationKey,
    /// Length of the window, in milliseconds.
    pub window_ms: u64,
}

/// One delivery of one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The queue.
    pub queue: QueueId,
    /// Which of the event's payloads: 0 is the event as published.
    pub payload: u32,
    /// Delay that a plugin asks for, in milliseconds; `None` takes that of the event.
    pub delay_ms: Option<u64>,
    /// The metadata that the queue needs.
    pub marks: EntryMetadata,
    /// The partition that gets it, if the queue has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<QueueId>,
}

impl Delivery {
    /// The queue or partition that gets it.
    #[must_use]
    pub fn target(&self) -> QueueId {
        self.partition.unwrap_or(self.queue)
    }
}

/// An event that waits in a subscription's parked list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Park {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Which of the event's payloads: 0 unless the event was changed on its way over topics.
    pub payload: u32,
    /// Stable code: `plugin_trap`, `plugin_timeout`, `rejected`, `paused`, ….
    pub code: String,
    /// A human-readable reason.
    pub detail: String,
    /// The plugin version that failed, as `name@version`.
    pub plugin: Option<String>,
    /// Instructions that the plugin used for the event.
    pub fuel: u64,
}

impl Park {
    /// A park of payload `payload`, with texts cut to [`limit::PARK_CODE_BYTES_MAX`] and
    /// [`limit::PARK_DETAIL_BYTES_MAX`].
    #[must_use]
    pub fn new(
        subscription: SubscriptionId,
        payload: u32,
        mut code: String,
        mut detail: String,
        plugin: Option<String>,
    ) -> Self {
        code.truncate(code.floor_char_boundary(limit::PARK_CODE_BYTES_MAX));
        detail.truncate(detail.floor_char_boundary(limit::PARK_DETAIL_BYTES_MAX));
        Self {
            subscription,
            payload,
            code,
            detail,
            plugin,
            fuel: 0,
        }
    }
}

/// The deduplication of one request. Its whole result is stored: one item per event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deduplication {
    /// The digest of the key and of the request.
    pub key: DeduplicationKey,
    /// Length of the window, in milliseconds.
    pub window_ms: u64,
    /// The events that are already refused, in order: each one's index in the request, and the
    /// reason. A retry must get the same refusals, even if the checks would pass by then.
    #[serde(with = "encoding::list")]
    pub declined: Vec<(u32, EarlyRejection)>,
}

/// Events for one queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Send {
    /// The queue.
    pub queue: QueueId,
    /// `Idempotency-Key`, if one was sent.
    pub deduplication: Option<Deduplication>,
    /// The options of each event, in the order of the proposal's payloads.
    #[serde(with = "encoding::list")]
    pub events: Vec<EventOptions>,
    /// The marks of each event; empty if none has any.
    #[serde(with = "encoding::list")]
    pub marks: Vec<EntryMetadata>,
    /// The partition count that the events were routed for; `None` for an unpartitioned queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
}

//! What became of messages, with names in place of ids: listed exits, and the timeline of an event.

use serde::Serialize;
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::messaging::dead_letter::DeadLetterReason;
use crate::messaging::exit::ExitOutcome;
use crate::time::{Timestamp, text};

/// How and when one message left one queue. A name is absent if its resource was deleted, or the
/// caller may not read it.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = Exit)]
pub struct NamedExit {
    /// The queue that it left.
    pub queue: Name,
    /// Its sequence there.
    pub sequence: u64,
    /// How it left.
    pub outcome: ExitOutcome,
    /// When it left.
    #[serde(with = "text")]
    #[schema(value_type = String, format = DateTime)]
    pub at: Timestamp,
    /// When it entered the queue.
    #[serde(with = "text")]
    #[schema(value_type = String, format = DateTime)]
    pub enqueued_at: Timestamp,
    /// How often it was received from this queue.
    pub receive_count: u32,
    /// The queue to which it moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<Name>,
    /// Why it became a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<DeadLetterReason>,
    /// The queue of which it was a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Name>,
    /// Its sequence in that queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_sequence: Option<u64>,
    /// The topic to which its event was published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<Name>,
    /// The sequence of the event in that topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_sequence: Option<u64>,
    /// For a message that was sent directly: the `MessageId` of the SQS API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
}

/// What became of an event in one queue, and in the queues to which its messages moved from there.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Timeline {
    /// The queue to which it was delivered.
    pub queue: Name,
    /// Oldest first. The present states and `unknown` come last.
    pub steps: Vec<TimelineStep>,
    /// Why steps may be missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<HistoryGap>,
    /// With the gap `before_history`: when the history begins.
    #[serde(with = "text::optional", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub history_since: Option<Timestamp>,
}

/// One line of a [`Timeline`].
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct TimelineStep {
    /// `delivered` or `resent`; the outcome of an exit; the present state `ready`, `delayed` or
    /// `leased`; or `unknown` if a message is neither found nor on record as having left.
    pub step: &'static str,
    /// When it happened; absent for a present state, and if that is not known.
    #[serde(with = "text::optional", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub at: Option<Timestamp>,
    /// The queue of the message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<Name>,
    /// Its sequence there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<u64>,
    /// How often it was received from that queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receive_count: Option<u32>,
    /// The queue to which it moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<Name>,
    /// Why it became a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<DeadLetterReason>,
}

/// Why a timeline may lack steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HistoryGap {
    /// A queue has `history: false`.
    HistoryOff,
    /// The cluster is at a format before 7.
    UpgradeFirst,
    /// A history begins after the event.
    BeforeHistory,
    /// The caller lacks `peek` on a queue.
    Forbidden,
    /// A queue to which a message moved was deleted.
    QueueDeleted,
    /// A history could not be read to its end.
    Incomplete,
}

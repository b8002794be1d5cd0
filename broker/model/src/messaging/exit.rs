//! The exits of messages from their queues, as a queue's history records them.

use std::ops::Range;

use serde::de::value::StrDeserializer;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::{QueueId, TopicId};
use crate::messaging::dead_letter::DeadLetterReason;
use crate::messaging::origin::Origin;
use crate::messaging::stamp::Stamp;
use crate::time::Timestamp;

/// The way in which an entry leaves its queue. It selects a total, and an outcome for the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// A consumer acked it.
    Acked,
    /// It is a dead letter, and the ack of its last lease in the source queue came late.
    AckedLate,
    /// A consumer rejected it, and there is no dead-letter queue.
    Rejected,
    /// It was too old.
    Expired,
    /// It became a dead letter.
    DeadLettered(DeadLetterReason),
    /// It was deleted individually, or its transaction ended.
    Deleted,
    /// A redo found it wrong.
    Retracted,
    /// An erasure deleted it.
    Erased,
    /// It was the oldest entry of a full queue, and was dropped for a new one.
    Dropped,
    /// It was redriven into this queue.
    Redriven(QueueId),
    /// Only its row ends: the message got a new sequence, or a link has transferred it.
    Unrecorded,
}

impl Exit {
    /// The outcome that the history records, if any.
    #[must_use]
    pub fn outcome(self) -> Option<ExitOutcome> {
        Some(match self {
            Self::Acked | Self::AckedLate => ExitOutcome::Acknowledged,
            Self::Rejected => ExitOutcome::Rejected,
            Self::Expired => ExitOutcome::Expired,
            Self::DeadLettered(_) => ExitOutcome::DeadLettered,
            Self::Deleted => ExitOutcome::Deleted,
            Self::Retracted => ExitOutcome::Retracted,
            Self::Erased => ExitOutcome::Erased,
            Self::Dropped => ExitOutcome::Dropped,
            Self::Redriven(_) => ExitOutcome::Redriven,
            Self::Unrecorded => return None,
        })
    }
}

/// How a message left its queue.
// Rows store it, so variants are only ever added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExitOutcome {
    /// A consumer acknowledged it, or a push succeeded.
    Acknowledged,
    /// A consumer rejected it, and the queue has no dead-letter queue.
    Rejected,
    /// Its expiry time or the queue's retention passed.
    Expired,
    /// It moved to the dead-letter queue.
    DeadLettered,
    /// It moved from this dead-letter queue to another queue.
    Redriven,
    /// The queue was full, and dropped its oldest message.
    Dropped,
    /// The whole queue was purged.
    Purged,
    /// It was deleted individually, or its transaction ended.
    Deleted,
    /// A redo found it wrong.
    Retracted,
    /// An erasure deleted it.
    Erased,
}

impl ExitOutcome {
    /// The names in the API, in the order of the variants.
    pub const NAMES: [&str; 10] = [
        "acknowledged",
        "rejected",
        "expired",
        "dead_lettered",
        "redriven",
        "dropped",
        "purged",
        "deleted",
        "retracted",
        "erased",
    ];

    /// The name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// The outcome with this name in the API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::deserialize(StrDeserializer::<serde::de::value::Error>::new(name)).ok()
    }

    /// Whether the message exists no longer, in this queue or another.
    #[must_use]
    pub fn is_final(self) -> bool {
        !matches!(self, Self::DeadLettered | Self::Redriven)
    }
}

/// What connects the stays of one message in several queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitLinks {
    /// For a dead letter: its source queue, and its sequence there.
    pub from: Option<(QueueId, u64)>,
    /// The queue to which it moved.
    pub to: Option<QueueId>,
    /// Why it moved to a dead-letter queue.
    pub reason: Option<DeadLetterReason>,
}

/// The end of one message's stay in one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    /// When it left.
    pub position: ExitPosition,
    /// Its sequence in the queue.
    pub sequence: u64,
    /// How it left.
    pub outcome: ExitOutcome,
    /// How often it was received during this stay.
    pub receive_count: u32,
    /// When it entered the queue.
    pub enqueued_at: Timestamp,
    /// The event that it was made from.
    pub origin: Option<Origin>,
    /// For a message that was sent directly: the random part of its id.
    pub stamp: Option<u64>,
    /// Where it came from and went to.
    pub links: ExitLinks,
}

impl ExitRecord {
    /// The bytes of the id that its send returned. `queue` is the whole queue that it left.
    #[must_use]
    pub fn message_id(&self, queue: QueueId) -> Option<[u8; 16]> {
        // A dead letter keeps the id that it had in its source queue.
        let (queue, sequence) = self.links.from.unwrap_or((queue, self.sequence));
        Stamp::Random(self.stamp?).id(queue, sequence, &[])
    }
}

/// Orders the exits that one group has recorded for one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExitPosition {
    /// The group's time.
    pub at: Timestamp,
    /// Rises with each exit.
    pub number: u64,
}

/// Conditions on exits, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitFilter {
    /// Only those before this time.
    pub to_time: Option<Timestamp>,
    /// Only those with one of these outcomes; empty for all.
    pub outcomes: Vec<ExitOutcome>,
    /// Only those with this sequence in the queue.
    pub sequence: Option<u64>,
    /// Only the messages of these events of a topic.
    pub events: Option<(TopicId, Range<u64>)>,
    /// The whole queue, and the bytes of the UUID that a send to it has returned.
    pub message_id: Option<(QueueId, [u8; 16])>,
}

impl ExitFilter {
    /// Whether an exit meets all conditions.
    #[must_use]
    pub fn matches(&self, exit: &ExitRecord) -> bool {
        let is_of_events = |(topic, sequences): &(TopicId, Range<u64>)| {
            exit.origin.is_some_and(|origin| {
                origin.topic == *topic && sequences.contains(&origin.sequence)
            })
        };
        // A UUID overwrites bits of bytes 6 and 8 with its version and variant.
        let has_id = |(queue, wanted): (QueueId, [u8; 16])| {
            exit.message_id(queue)
                .is_some_and(|id| id[..6] == wanted[..6] && id[9..] == wanted[9..])
        };

        self.to_time.is_none_or(|end| exit.position.at < end)
            && (self.outcomes.is_empty() || self.outcomes.contains(&exit.outcome))
            && self.sequence.is_none_or(|wanted| wanted == exit.sequence)
            && self.events.as_ref().is_none_or(is_of_events)
            && self.message_id.is_none_or(has_id)
    }
}

/// The exits that one bounded read of a group's history has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitPage {
    /// The matches, oldest first.
    pub exits: Vec<ExitRecord>,
    /// Where the next read continues, unless this one has reached the end.
    pub next: Option<ExitPosition>,
    /// From this time on, the group has each exit of the queue.
    pub complete_since: Timestamp,
    /// When the oldest recorded exit took place.
    pub oldest_at: Option<Timestamp>,
    /// Whether a purge has removed messages whose exits are yet to be recorded.
    pub is_purging: bool,
}

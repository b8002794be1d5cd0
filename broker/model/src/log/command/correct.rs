//! The commands with which the redo of a change corrects events.

use serde::{Deserialize, Serialize};

use super::{Delivery, RemoteTargets};
use crate::base::encoding;
use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::messaging::decision::Decisions;

/// Corrects the deliveries of retained events, each atomically. The proposal's payloads are the
/// changed forms, in event order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorrectEvents {
    /// The topic that retains them.
    pub topic: TopicId,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events, oldest first.
    #[serde(with = "encoding::list")]
    pub events: Vec<EventCorrection>,
}

/// The correction of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCorrection {
    /// Its sequence in the topic.
    pub sequence: u64,
    /// The record that the topic must still have, so that no correction is made twice.
    pub expected: Vec<Decisions>,
    /// The record that replaces it.
    pub record: Decisions,
    /// The number of its payloads in the proposal.
    pub payloads: u32,
    /// The missing messages. Payload 0 is the retained event.
    #[serde(with = "encoding::list")]
    pub deliveries: Vec<Delivery>,
    /// For each delivery, the entry of `record` that gets its sequence.
    pub entries: Vec<usize>,
    /// The wrong messages in this group. All must still be waiting.
    pub retracted: Vec<(QueueId, u64)>,
    /// Wrong messages in other groups, whose capacity the deliveries may use.
    pub replaced: Vec<(QueueId, u64)>,
    /// Its places in parked lists of this group.
    pub unparked: Vec<(SubscriptionId, u64)>,
}

/// Keeps consumers from a queue for a moment, while a redo in another group replaces its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Withhold {
    /// The queue or partition.
    pub queue: QueueId,
    /// After this long, it ends by itself. 0 ends it now.
    pub ms: u64,
}

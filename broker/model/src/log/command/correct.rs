//! The command with which the redo of a change corrects events.

use serde::{Deserialize, Serialize};

use super::{Delivery, Elsewhere};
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
    pub elsewhere: Elsewhere,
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
    /// Its places in parked lists of this group.
    pub unparked: Vec<(SubscriptionId, u64)>,
}

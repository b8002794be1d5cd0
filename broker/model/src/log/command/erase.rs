//! The commands of an erasure. They name what they delete by number, and never by content.

use serde::{Deserialize, Serialize};

use crate::auth::audit::{Actor, ErasureCounts};
use crate::base::id::{PayloadRef, TopicId};
use crate::log::query::MessageHolder;

/// Deletes retained events, and keeps their positions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseEvents {
    /// The topic.
    pub topic: TopicId,
    /// The sequences of the events, in order.
    pub sequences: Vec<u64>,
}

/// Deletes messages in any state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseMessages {
    /// Their place.
    pub holder: MessageHolder,
    /// The sequence of each, and the event that was seen there. One that has changed since stays.
    pub messages: Vec<(u64, PayloadRef)>,
}

/// What an erasure is about to delete in one place, for the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureNote {
    /// The caller.
    pub actor: Actor,
    /// The action, as in `topic:erase`.
    pub action: String,
    /// The resource, as in `topic/orders`.
    pub resource: String,
    /// The count, and the caller's reference.
    pub counts: ErasureCounts,
}

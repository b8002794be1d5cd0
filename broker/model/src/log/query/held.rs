//! What an erasure reads: the stored messages of a place, and the states of their events.

use serde::{Deserialize, Serialize};

use crate::base::id::{PayloadRef, QueueId, SubscriptionId};
use crate::messaging::origin::Origin;
use crate::time::Timestamp;

/// A place that stores messages by sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MessageHolder {
    /// The parked list of a subscription.
    Parked(SubscriptionId),
    /// The messages of a queue or partition, in any state.
    Queue(QueueId),
    /// The acked messages that a queue or partition keeps for a rewind.
    Rewindable(QueueId),
}

/// One message of a [`MessageHolder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldMessage {
    /// Its sequence there.
    pub sequence: u64,
    /// When it was enqueued or parked.
    pub since: Timestamp,
    /// The stored event.
    pub payload: PayloadRef,
    /// The event that it was made from.
    pub origin: Option<Origin>,
    /// The text from a consumer or a plugin that says why it is dead or parked.
    pub detail: Option<String>,
}

/// Consecutive messages of a [`MessageHolder`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldPage {
    /// The messages, by sequence.
    pub messages: Vec<HeldMessage>,
    /// How many messages of the queue were ever redriven or rewound. Only these can pass from a
    /// place that an erasure has yet to read to one that it has read.
    pub returned: u64,
}

/// What a topic has of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventState {
    /// The whole event.
    Retained,
    /// Only its position and its deliveries.
    Erased,
    /// Nothing.
    Dropped,
}

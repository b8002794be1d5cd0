//! What the two ends of an outbound link store and exchange.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::path::ClusterTag;
use crate::totals::numbers;

numbers! {
    /// What a target has accepted of a stream. It is written in the same entry as the events.
    Mark {
        /// The last event's sequence in the source's buffer.
        position,
        /// The number of accepted events.
        count,
        /// No accepted event entered the buffer later, in milliseconds since 1970.
        time,
    }
}

numbers! {
    /// What the source of an outbound link stores with its buffer.
    Progress {
        /// The number of changes. Of two tasks that run the link, only one can make the next.
        step,
        /// The tag of the cluster that began the stream.
        cluster,
        /// A random number that names the target's mark; 0 before the first contact.
        stream,
        /// The events of the stream that the target has confirmed.
        count,
        /// Confirmed events that the target lacked later, in all streams.
        lost,
        /// When that last happened, in milliseconds since 1970.
        lost_at,
        /// When the source last found that it was restored.
        restored_at,
        /// The tag of the target.
        target,
        /// Its tag before its last restore, which its earlier events still carry.
        former_target,
    }
}

/// The place of a batch in its stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = LinkBatchHead)]
pub struct BatchHead {
    /// The source cluster.
    pub cluster: ClusterTag,
    /// Identifies the stream.
    #[schema(minimum = 1)]
    pub stream: u64,
    /// The position that the batch follows.
    pub after: u64,
    /// The ascending sequences of the events, all larger than `after`.
    #[schema(max_items = 1_000)]
    pub sequences: Vec<u64>,
    /// When the newest event entered the source's buffer, in milliseconds since 1970.
    pub time: u64,
}

/// The target's response to a batch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LinkBatchReceipt)]
pub struct BatchReceipt {
    /// The target cluster.
    pub cluster: ClusterTag,
    /// The last accepted sequence of the stream; 0 if none.
    pub position: u64,
    /// The number of accepted events of the stream.
    pub count: u64,
    /// The latest `time` of its batches.
    pub time: u64,
    /// The event at which the target stopped, if it rejected one.
    pub refusal: Option<BatchRefusal>,
}

/// An event that the target of a link has rejected.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LinkBatchRefusal)]
pub struct BatchRefusal {
    /// Its sequence.
    pub sequence: u64,
    /// The error code.
    pub code: String,
    /// A human-readable reason.
    pub detail: String,
    /// Whether the event itself is the cause, so that waiting does not help.
    pub permanent: bool,
}

//! [`DeadLetterOrigin`]: the source queue of a dead letter, and the reason.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::QueueId;
use crate::base::version::{Feature, FormatVersion};
use crate::time::Timestamp;

/// Why a message became a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Death)]
pub enum DeadLetterReason {
    /// It reached the queue's maximum number of receives.
    Receives,
    /// A consumer rejected it.
    Rejected,
    /// Its `expirytime` passed before it was acked.
    Expired,
    /// Its queue was full, and has `overflow: dead_letter`.
    Overflow,
}

impl DeadLetterReason {
    /// The name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Receives => "receives",
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::Overflow => "overflow",
        }
    }

    /// The reason that a cluster at `format` stores for a dead letter from another cluster.
    #[must_use]
    pub fn stored_at(self, format: FormatVersion) -> Self {
        match self {
            Self::Overflow if !format.has(Feature::Pressure) => Self::Rejected,
            reason => reason,
        }
    }
}

/// The history of a dead letter before it arrived in the dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterOrigin {
    /// The queue that the entry was in. A redrive moves the entry back there.
    pub queue: QueueId,
    /// The name of that queue, for display.
    pub name: String,
    /// The sequence number of the entry in that queue.
    pub sequence: u64,
    /// Its receive count there.
    pub receive_count: u32,
    /// When it was received first, if ever.
    pub first_received_at: Option<Timestamp>,
    /// When it became a dead letter.
    pub dead_at: Timestamp,
    /// Why the entry became a dead letter.
    #[serde(rename = "death")]
    pub cause: DeadLetterReason,
    /// The reason that the consumer gave when it rejected the message.
    pub reason: Option<String>,
}

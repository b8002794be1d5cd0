//! The end of a transaction.

use serde::{Deserialize, Serialize};

use super::{EventDeduplication, RemoteTargets, Routed};
use crate::base::encoding;
use crate::base::id::{QueueId, Revision, TopicId};

/// Ends a transaction that waits in a queue: accepts all of its events at once, or none of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndTransaction {
    /// The queue.
    pub queue: QueueId,
    /// The sequence of the transaction in it.
    pub sequence: u64,
    /// Stores how the transaction ended. The key's `request` distinguishes commit from rollback.
    pub once: EventDeduplication,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The plans' destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events, in order; none when the transaction is rolled back.
    #[serde(with = "encoding::list")]
    pub events: Vec<Concluded>,
}

/// One event of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Concluded {
    /// Its topic, which is in the same group as the queue; none when it goes straight to a queue.
    pub topic: Option<TopicId>,
    /// The event with its plan.
    pub event: Routed,
}

//! Redrives: step by step, and those that go on by themselves.

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, Revision};
use crate::base::name::Name;
use crate::jobs::redrive::RedriveCursor;

/// Begins to move the dead letters back that are ready now, the oldest first. One redrive at a time
/// runs in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRedrive {
    /// The dead-letter queue.
    pub queue: QueueId,
    /// Where to, instead of the sources: a queue of the same group.
    pub to: Option<(QueueId, Name)>,
    /// Most messages a second; as fast as it goes when absent.
    pub per_second: Option<u32>,
    /// Most messages; all when absent.
    pub max: Option<u64>,
}

/// Cancels a redrive. One that has ended stays as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopRedrive {
    /// The dead-letter queue.
    pub queue: QueueId,
    /// The number of the redrive.
    pub id: u64,
}

/// Moves ready entries of a dead-letter queue back to the queues that they came from, oldest first.
/// An entry whose source is gone stays. As a command of its own it always starts at the front, and
/// is proposed at format 1 only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redrive {
    /// The dead-letter queue.
    pub queue: QueueId,
    /// Where to, instead of the sources.
    pub to: Option<QueueId>,
    /// The group of `to`, if it is another one.
    pub group: Option<GroupId>,
    /// The revision of the catalog that the request was made against: `group` may be another one
    /// since.
    pub revision: Revision,
    /// Most entries.
    pub max: u32,
}

/// One bounded step of a redrive, in the order of sequences. Needs
/// [`Feature::RedriveCursor`](crate::Feature::RedriveCursor).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveStep {
    /// The queue, the target, and how many entries may still move.
    pub redrive: Redrive,
    /// Where the previous step stopped; `None` for the first one.
    pub cursor: Option<RedriveCursor>,
}

/// Redrives the entries with these sequences, as far as they are ready. Needs
/// [`Feature::SelectiveRedrive`](crate::Feature::SelectiveRedrive).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveSelected {
    /// The queue and the target. Its `max` limits the sequences that are examined.
    pub redrive: Redrive,
    /// In ascending order.
    pub sequences: Vec<u64>,
}

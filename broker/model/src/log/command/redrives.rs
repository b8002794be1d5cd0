//! Redrives: stepwise, and in the background.

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, Revision};
use crate::base::name::Name;
use crate::jobs::redrive::RedriveCursor;

/// Starts to move back the dead letters that are ready now, oldest first. A queue runs one redrive
/// at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRedrive {
    /// The dead-letter queue.
    pub queue: QueueId,
    /// The target instead of the source queues; must be in the same group.
    pub to: Option<(QueueId, Name)>,
    /// The maximum messages per second; unlimited if absent.
    pub per_second: Option<u32>,
    /// The maximum number of messages; all if absent.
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
    /// The target instead of the source queues.
    pub to: Option<QueueId>,
    /// The group of `to`, if it is another one.
    pub group: Option<GroupId>,
    /// The catalog revision that the request was made against; `group` may have changed since.
    pub revision: Revision,
    /// The maximum number of entries.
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

/// Redrives the entries with these sequences, if they are ready. Needs
/// [`Feature::SelectiveRedrive`](crate::Feature::SelectiveRedrive).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveSelected {
    /// The queue and the target. Its `max` limits the sequences that are examined.
    pub redrive: Redrive,
    /// In ascending order.
    pub sequences: Vec<u64>,
}

//! Redrives that run in the background, at a set rate.

use serde::{Deserialize, Serialize};

use crate::base::id::QueueId;
use crate::base::name::Name;
use crate::jobs::job::{JobState, long_job};
use crate::time::Timestamp;

/// A background task that moves dead letters back in small batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveTask {
    /// Its number in the dead-letter queue.
    pub id: u64,
    /// Where the dead letters go, instead of the queues that they came from.
    pub to: Option<(QueueId, Name)>,
    /// Most messages a second.
    pub per_second: Option<u32>,
    /// The number of messages to move.
    pub total: u64,
    /// The number moved so far.
    pub moved: u64,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended, if it has.
    pub ended_at: Option<Timestamp>,
    /// Its status.
    pub state: JobState,
}

long_job!(RedriveTask);

/// The position of a redrive in its dead-letter queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveCursor {
    /// The first sequence that this pass has not examined.
    pub next: u64,
    /// The tail of the queue when the redrive began. Later entries are not moved.
    pub until: u64,
    /// In a FIFO queue, the first entry that was leased or resting, or had to wait for one. A task
    /// starts another pass there.
    pub retry_from: Option<u64>,
    /// Queues that were full. They get nothing more, so that no entry overtakes one that stayed.
    pub full: Vec<QueueId>,
    /// Whether an entry stayed because its target was missing or full.
    pub has_leftovers: bool,
}

impl RedriveCursor {
    /// A cursor over the entries before `until`.
    #[must_use]
    pub fn new(until: u64) -> Self {
        Self {
            until,
            ..Self::default()
        }
    }

    /// Whether the pass has reached its end.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        self.next >= self.until
    }
}

/// The result of a [`RedriveStep`](crate::log::command::RedriveStep).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveProgress {
    /// The number of entries moved.
    pub moved: u64,
    /// Where to continue; `None` at the end of the queue.
    pub next: Option<RedriveCursor>,
}

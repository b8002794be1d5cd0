//! What a queue is handed over with when it moves to another group.
//!
//! The old group no longer serves the queue, so its data does not change: a part that is handed
//! over twice is the same both times.

use serde::{Deserialize, Serialize};

use crate::base::encoding;
use crate::base::id::{GroupId, QueueId, Revision};
use crate::base::refusal::Refusal;
use crate::jobs::redrive::{RedriveCursor, RedriveTask};
use crate::log::outcome::Accepted;
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::messaging::kind::Marks;
use crate::messaging::totals::QueueTotals;
use crate::time::Timestamp;

/// A part of a move. The proposal's payloads are those of the entries, one each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The group that hands over.
    pub source: GroupId,
    /// The revision that began the move.
    pub revision: Revision,
    /// What is taken over.
    pub part: Part,
}

/// What is taken over at once. Variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// All queues of the move begin to live here, at once: dead letters go from one to another.
    Begin(#[serde(with = "encoding::list")] Vec<QueueDeparture>),
    /// Entries of one queue, in order.
    Entries {
        /// The queue.
        queue: QueueId,
        /// All that it has from this sequence …
        from: u64,
        /// … to before this one.
        until: u64,
        /// The entries.
        #[serde(with = "encoding::list")]
        entries: Vec<Moved>,
    },
    /// Remembered requests of one queue, in order of their keys.
    Keys {
        /// The queue.
        queue: QueueId,
        /// All behind this key; from the first on without one.
        after: Option<[u8; 16]>,
        /// The requests.
        #[serde(with = "encoding::list")]
        keys: Vec<StoredResult>,
        /// Whether these are the last.
        is_last: bool,
    },
    /// Takes over nothing: asks whether all these queues could begin here, before any of them
    /// leaves.
    Ask(Vec<QueueId>),
    /// Acked entries of one queue that a rewind can bring back, in order.
    Acked {
        /// The queue.
        queue: QueueId,
        /// The sequence at which this part starts.
        from: u64,
        /// The sequence at which the next part starts; `None` in the last one.
        next: Option<u64>,
        /// The entries.
        #[serde(with = "encoding::list")]
        entries: Vec<MovedAcked>,
    },
    /// Entries of one queue that come before all others, in order.
    Urgent {
        /// The queue.
        queue: QueueId,
        /// All such entries from this sequence …
        from: u64,
        /// … to before this one.
        until: u64,
        /// The entries.
        #[serde(with = "encoding::list")]
        entries: Vec<Moved>,
    },
}

/// A queue as it stood when it began to leave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDeparture {
    /// The queue.
    pub queue: QueueId,
    /// No entry has a smaller sequence.
    pub head: u64,
    /// Entries from here on were never received.
    pub fresh: u64,
    /// The sequence of the next entry.
    pub tail: u64,
    /// How many entries are ready.
    pub ready: u64,
    /// How many are leased.
    pub leased: u64,
    /// How many are delayed.
    pub delayed: u64,
    /// The sum of their sizes, in bytes.
    pub bytes: u64,
    /// When the latest entry came.
    pub latest: Timestamp,
    /// What has happened to the queue.
    pub totals: QueueTotals,
    /// Deduplication ids of the entries before this one are forgotten.
    pub purged_to: u64,
    /// Set from [`Feature::CompleteMoves`](crate::Feature::CompleteMoves) on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<QueueHistory>,
}

/// The acked entries and the redrives of a queue that moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueHistory {
    /// The sequence from which [`Part::Acked`] follows; `None` without acked entries.
    pub acked_from: Option<u64>,
    /// The last redrives, the oldest first.
    pub redrives: Vec<RedriveTask>,
    /// When the running redrive takes its next step.
    pub redrive_at: Timestamp,
    /// The position of the running redrive.
    pub redrive_cursor: Option<RedriveCursor>,
}

/// One acked entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedAcked {
    /// Its sequence.
    pub sequence: u64,
    /// When it came into the queue.
    pub enqueued_at: Timestamp,
    /// Its lane and stamp.
    pub marks: Marks,
}

/// One entry, as it stood.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// Its sequence, which it keeps.
    pub sequence: u64,
    /// When it came into the queue.
    pub enqueued_at: Timestamp,
    /// How often it was received.
    pub receive_count: u32,
    /// When it was received first.
    pub first_received_at: Option<Timestamp>,
    /// When its delay ends, if it is delayed.
    pub due: Option<Timestamp>,
    /// Nonce and end of its lease, if it is leased: receipts stay valid.
    pub lease: Option<(u64, Timestamp)>,
    /// Where it comes from, if it is a dead letter.
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// Whether it was accepted long before entries that are in front of it.
    pub is_late: bool,
    /// What the queue knows of it.
    pub marks: Marks,
}

/// One remembered request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredResult {
    /// The digest of its key.
    pub key: [u8; 16],
    /// The digest of the request.
    pub request: u64,
    /// When it is forgotten.
    pub expires: Timestamp,
    /// The result of the request.
    #[serde(with = "encoding::list")]
    pub outcome: Vec<Result<Accepted, Refusal>>,
}

//! The data that is handed over when a queue moves to another group.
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
use crate::messaging::kind::EntryMetadata;
use crate::messaging::totals::QueueTotals;
use crate::time::Timestamp;

/// A part of a move. The proposal's payloads are those of the entries, one each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The group that hands over.
    pub source: GroupId,
    /// The revision that began the move.
    pub revision: Revision,
    /// The content of this part.
    pub part: MoveChunk,
}

/// The data of one step of a move. Variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveChunk {
    /// Starts all queues of the move here, atomically, since dead letters pass between them.
    Begin(#[serde(with = "encoding::list")] Vec<QueueDeparture>),
    /// Entries of one queue, in order.
    Entries {
        /// The queue.
        queue: QueueId,
        /// The start of the sequence range that this part covers, inclusive.
        from: u64,
        /// The end of the range, exclusive.
        until: u64,
        /// The entries.
        #[serde(with = "encoding::list")]
        entries: Vec<Moved>,
    },
    /// Stored results of one queue, in key order.
    Keys {
        /// The queue.
        queue: QueueId,
        /// The part starts after this key; `None` for the first part.
        after: Option<[u8; 16]>,
        /// The results.
        #[serde(with = "encoding::list")]
        keys: Vec<StoredResult>,
        /// Whether these are the last.
        is_last: bool,
    },
    /// Checks that all these queues could start here, before any of them leaves. Transfers nothing.
    Ask(Vec<QueueId>),
    /// Acked entries of one queue that a rewind can restore, in order.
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
        /// The start of the sequence range that this part covers, inclusive.
        from: u64,
        /// The end of the range, exclusive.
        until: u64,
        /// The entries.
        #[serde(with = "encoding::list")]
        entries: Vec<Moved>,
    },
}

/// The state of a queue when it began to leave.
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
    /// The number of ready entries.
    pub ready: u64,
    /// The number of leased entries.
    pub leased: u64,
    /// The number of delayed entries.
    pub delayed: u64,
    /// The sum of their sizes, in bytes.
    pub bytes: u64,
    /// When the latest entry arrived.
    pub latest: Timestamp,
    /// Its totals.
    pub totals: QueueTotals,
    /// The deduplication ids of entries before this sequence are no longer valid.
    pub purged_to: u64,
    /// Set from [`Feature::CompleteMoves`](crate::Feature::CompleteMoves) on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<QueueHistory>,
}

/// The acked entries and the redrives of a queue that moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueHistory {
    /// The sequence from which [`MoveChunk::Acked`] follows; `None` without acked entries.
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
    /// When it was enqueued.
    pub enqueued_at: Timestamp,
    /// Its lane and stamp.
    pub marks: EntryMetadata,
}

/// The state of one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// Its sequence, which it keeps.
    pub sequence: u64,
    /// When it was enqueued.
    pub enqueued_at: Timestamp,
    /// Its receive count.
    pub receive_count: u32,
    /// When it was received first.
    pub first_received_at: Option<Timestamp>,
    /// When its delay ends, if it is delayed.
    pub due: Option<Timestamp>,
    /// Nonce and end of its lease, if it is leased: receipts stay valid.
    pub lease: Option<(u64, Timestamp)>,
    /// Its origin, if it is a dead letter.
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// Whether it was accepted long before entries that are in front of it.
    pub is_late: bool,
    /// Its marks.
    pub marks: EntryMetadata,
    /// When it became ready, if that was after a delay or a lease. Not encoded when unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_at: Option<Timestamp>,
}

/// The stored result of one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredResult {
    /// The digest of its key.
    pub key: [u8; 16],
    /// The digest of the request.
    pub request: u64,
    /// When it expires.
    pub expires: Timestamp,
    /// The result of the request.
    #[serde(with = "encoding::list")]
    pub outcome: Vec<Result<Accepted, Refusal>>,
}

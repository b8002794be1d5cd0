//! The cursors and counts of a queue.

use millrace_model::Timestamp;
use millrace_model::log::command::CloseIf;
use millrace_model::messaging::totals::QueueTotals;
use serde::{Deserialize, Serialize};

use super::acked::Acked;
use super::lanes::{Review, Turns};

/// One row, written once a batch that touches the queue.
///
/// Invariants: `head <= fresh <= tail`; the queue's entries have sequences from `head` to before
/// `tail`, and those from `fresh` on were never received. In a queue with lanes that is not known:
/// there `fresh` is `head`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRow {
    /// No entry of the queue has a smaller sequence; rows below are left-overs of a purge.
    pub(crate) head: u64,
    /// Entries from here on were never received: they are read only when their turn comes.
    pub(crate) fresh: u64,
    /// The sequence of the next entry.
    pub(crate) tail: u64,
    /// How many entries there are.
    pub(crate) entries: u64,
    /// The sum of their sizes, in bytes.
    pub(crate) bytes: u64,
    /// No entry came into the queue earlier, but for late ones, which are listed, and those that
    /// were received since.
    pub(crate) oldest: Timestamp,
    /// No delay ends before this time. Scans start here, to skip the removed rows of earlier
    /// delays.
    pub(crate) delayed_from: Timestamp,
    /// When the latest entry came into the queue.
    pub(crate) latest: Timestamp,
    /// The turns of lanes.
    pub(crate) turns: Turns,
    /// The acked entries that can come back.
    pub(crate) acked: Acked,
    /// Whether acked entries have come back, behind others that were accepted later.
    pub(crate) was_rewound: bool,
    /// When somebody received last, if the queue is deleted when nobody does.
    pub(crate) used_at: Timestamp,
    /// What has happened to the queue.
    pub(crate) totals: QueueTotals,
    /// The deduplication ids of all entries before this one are forgotten.
    pub(crate) purged_to: u64,
    /// Never set at format 1, and not written when unset.
    #[serde(skip_serializing_if = "Timers::is_unset")]
    pub(crate) timers: Timers,
}

/// States of a queue that a tick ends. One field of the row, since only the last may be left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timers {
    /// Set while ticks drop the excess of a `drop_oldest` queue: when the next step is due.
    pub(crate) trim_at: Option<Timestamp>,
    /// Set while the queue is being deleted on a condition: when it opens again.
    pub(crate) closed: Option<(CloseIf, Timestamp)>,
    /// Set while ticks apply a changed limit to the keys. Not written when unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) review: Option<Review>,
}

impl Timers {
    fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for QueueRow {
    fn default() -> Self {
        Self {
            head: 1,
            fresh: 1,
            tail: 1,
            entries: 0,
            bytes: 0,
            oldest: Timestamp(0),
            delayed_from: Timestamp(0),
            latest: Timestamp(0),
            turns: Turns::default(),
            acked: Acked::default(),
            was_rewound: false,
            used_at: Timestamp(0),
            totals: QueueTotals::default(),
            purged_to: 1,
            timers: Timers::default(),
        }
    }
}

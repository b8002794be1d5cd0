//! The cursors and counts of a queue.

use millrace_model::Timestamp;
use millrace_model::log::command::CloseIf;
use millrace_model::messaging::totals::QueueTotals;
use serde::{Deserialize, Serialize, Serializer};

use super::acked::AckedRange;
use super::lanes::{Review, Turns};

/// The row of a queue, written once by each batch that touches it.
///
/// Invariants: `head <= fresh <= tail`, and all entries have sequences in `head..tail`. A queue
/// with lanes does not track its fresh entries, and has `fresh == head`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRow {
    /// No entry has a lower sequence. Rows below it were purged, and wait to be deleted.
    pub(crate) head: u64,
    /// Entries from this sequence on were never received, and are not read at startup.
    pub(crate) fresh: u64,
    /// The sequence of the next entry.
    pub(crate) tail: u64,
    pub(crate) entries: u64,
    /// The total size of the entries.
    pub(crate) bytes: u64,
    /// A lower bound for the acceptance time of all entries, except late arrivals.
    pub(crate) oldest: Timestamp,
    /// A lower bound for the end of all delays. Scans start here, to skip tombstones.
    pub(crate) delayed_from: Timestamp,
    /// The latest acceptance time of any entry.
    pub(crate) latest: Timestamp,
    /// The order in which the lanes (keys or priorities) are served.
    pub(crate) turns: Turns,
    pub(crate) acked: AckedRange,
    /// Whether a rewind or a redo has appended entries behind others that were accepted later.
    pub(crate) was_rewound: bool,
    /// The time of the last receive, in a queue with `idle_seconds`.
    pub(crate) used_at: Timestamp,
    pub(crate) totals: QueueTotals,
    /// The deduplication ids of all entries below this sequence are released.
    pub(crate) purged_to: u64,
    /// Never set at format 1, and not written when unset.
    #[serde(skip_serializing_if = "Timers::is_unset")]
    pub(crate) timers: Timers,
}

/// Temporary states that a tick ends. They share one field, since only a row's last field may be
/// omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Timers {
    /// Set while ticks drop the excess of a `drop_oldest` queue: when the next step is due.
    pub(crate) trim_at: Option<Timestamp>,
    /// Set while the queue is being deleted on a condition: when it opens again.
    pub(crate) closed: Option<(CloseIf, Timestamp)>,
    /// Set while ticks apply a changed `max_leased_per_key`.
    pub(crate) review: Option<Review>,
    /// Until then nothing can be received, because a redo replaces messages.
    pub(crate) withheld_until: Option<Timestamp>,
}

/// Omits unset fields at the end, so that a row stays as earlier formats wrote it.
impl Serialize for Timers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            trim_at,
            closed,
            review,
            withheld_until,
        } = self;
        match (review, withheld_until) {
            (None, None) => (trim_at, closed).serialize(serializer),
            (_, None) => (trim_at, closed, review).serialize(serializer),
            _ => (trim_at, closed, review, withheld_until).serialize(serializer),
        }
    }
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
            acked: AckedRange::default(),
            was_rewound: false,
            used_at: Timestamp(0),
            totals: QueueTotals::default(),
            purged_to: 1,
            timers: Timers::default(),
        }
    }
}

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
        /// Its tag before its last restore, which the events of its backup carry.
        former_target,
    }
}

numbers! {
    /// What became of the events of an outbound link. Sequences are those of its topic.
    Tally {
        /// The events that a target has confirmed, in all streams.
        transferred,
        /// When the target's topic or queue was created. A restore keeps that time.
        target_created_at,
        /// The retained events that the target lacks, and that no replay has sent again.
        missing,
        /// The first of them.
        missing_from,
        /// The last of them.
        missing_to,
        /// The last of them that a replay has sent.
        replayed_to,
        /// Events that no target can accept, and that had no dead-letter queue to go to.
        skipped,
        /// The last of them.
        last_skipped,
    }
}

impl Tally {
    /// Adds `count` events from `from` to `to` to those that the target lacks.
    pub fn miss(&mut self, count: u64, (from, to): (u64, u64)) {
        if self.missing == 0 {
            (self.missing_from, self.missing_to) = (from, to);
        }
        self.missing += count;
        self.missing_from = self.missing_from.min(from);
        self.missing_to = self.missing_to.max(to);
        self.replayed_to = 0;
    }

    /// Notes that an event has left the buffer, which a replay may have put there.
    pub fn note_sent(&mut self, sequence: u64) {
        let open = self.missing_from.max(self.replayed_to)..=self.missing_to;
        if self.missing > 0 && open.contains(&sequence) {
            (self.missing, self.replayed_to) = (self.missing - 1, sequence);
        }
    }
}

/// All that an outbound link stores with its buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its position.
    pub progress: Progress,
    /// Empty before [`crate::Feature::AccountableLinks`].
    pub tally: Tally,
}

impl Record {
    /// How many numbers it has.
    pub const COUNT: usize = Progress::COUNT + Tally::COUNT;
}

impl From<[u64; Record::COUNT]> for Record {
    fn from(numbers: [u64; Record::COUNT]) -> Self {
        Self {
            progress: std::array::from_fn(|at| numbers[at]).into(),
            tally: std::array::from_fn(|at| numbers[Progress::COUNT + at]).into(),
        }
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
    /// When the topic or queue was created, in milliseconds since 1970. A restore keeps this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub created_at: Option<u64>,
    /// If the target was restored: the time of its backup, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub backup_at: Option<u64>,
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

//! The state that the two ends of an outbound link store and exchange.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::path::ClusterTag;
use crate::messaging::totals::numbers;

numbers! {
    /// The target's position in a stream. It is written in the same log entry as the events.
    Mark {
        /// The last event's sequence in the source's buffer.
        position,
        /// The number of accepted events.
        count,
        /// The latest time at which an accepted event entered the buffer, in ms since 1970.
        time,
    }
}

numbers! {
    /// The source's position in a stream, stored with the buffer of an outbound link.
    Progress {
        /// The number of changes. If two tasks run the link, only one can make the next change.
        step,
        /// The tag of the cluster that began the stream.
        cluster,
        /// A random number that identifies the target's mark; 0 before the first contact.
        stream,
        /// The events of the stream that the target has confirmed.
        count,
        /// Confirmed events that the target lacked later, in all streams.
        lost,
        /// When that last happened, in milliseconds since 1970.
        lost_at,
        /// When the source last detected that it was restored.
        restored_at,
        /// The tag of the target.
        target,
        /// Its tag before its last restore, which the events of its backup carry.
        former_target,
    }
}

numbers! {
    /// The outcomes of an outbound link's events. Sequences are those of its topic.
    Tally {
        /// The events that a target has confirmed, in all streams.
        transferred,
        /// When the target's topic or queue was created. A restore keeps that time.
        target_created_at,
        /// The time of the target's backup, if it was restored.
        backup_at,
        /// The first retained event that the target lacks; 0 if none.
        missing_from,
        /// The last one.
        missing_to,
        /// 1 if the target has some events of that range, or has rejected them.
        has_surplus,
        /// The position of a replay that began at `missing_from`.
        replayed_to,
        /// The newest event that has left the buffer.
        newest,
        /// The first event that was replayed or dead-lettered, and may have arrived out of order.
        irregular_from,
        /// The last such event.
        irregular_to,
        /// Events that were dropped for passing too many links, for lack of a dead-letter queue.
        skipped,
        /// The last of them.
        last_skipped,
    }
}

impl Tally {
    /// The range that a replay has yet to send.
    #[must_use]
    pub fn missing(&self) -> Option<RangeInclusive<u64>> {
        let from = self.missing_from.max(self.replayed_to + 1);
        Some(from..=self.missing_to).filter(|range| !range.is_empty())
    }

    /// Adds a range of events that the target lacks.
    pub fn miss(&mut self, range: RangeInclusive<u64>, has_surplus: bool) {
        let (from, to) = range.into_inner();
        let (old_from, old_to) = self
            .missing()
            .map_or((from, to), RangeInclusive::into_inner);
        let is_apart = old_to + 1 < from || to + 1 < old_from;
        let had_surplus = self.missing().is_some() && self.has_surplus == 1;
        self.has_surplus = (has_surplus || had_surplus || is_apart).into();
        (self.missing_from, self.missing_to) = (from.min(old_from), to.max(old_to));
        self.replayed_to = 0;
    }

    /// Clears the missing range, as for a new target.
    pub fn forget_missing(&mut self) {
        (self.missing_from, self.missing_to, self.replayed_to) = (0, 0, 0);
    }

    /// Records that an event has left the buffer. It may be a replayed one.
    pub fn note_sent(&mut self, sequence: u64) {
        if sequence < self.newest {
            self.note_irregular(sequence);
        }
        self.newest = self.newest.max(sequence);

        let has_begun = self.replayed_to > 0 || sequence == self.missing_from;
        if has_begun
            && self
                .missing()
                .is_some_and(|missing| missing.contains(&sequence))
        {
            self.replayed_to = sequence;
        }
    }

    /// Records an event that may be sent out of order.
    pub fn note_irregular(&mut self, sequence: u64) {
        if self.irregular_from == 0 || sequence < self.irregular_from {
            self.irregular_from = sequence;
        }
        self.irregular_to = self.irregular_to.max(sequence);
    }
}

/// The whole state that an outbound link stores with its buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredLinkState {
    /// Its position.
    pub progress: Progress,
    /// Empty before [`crate::Feature::AccountableLinks`].
    pub tally: Tally,
}

impl StoredLinkState {
    /// The number of its numeric fields.
    pub const COUNT: usize = Progress::COUNT + Tally::COUNT;
}

impl From<[u64; StoredLinkState::COUNT]> for StoredLinkState {
    fn from(numbers: [u64; StoredLinkState::COUNT]) -> Self {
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

//! Partitioned queues: which partition has a sequence, and which one owns a key.
//!
//! Stored data depends on both mappings, so neither may change.

use serde::{Deserialize, Serialize};

use crate::base::id::{DeduplicationKey, GroupId, QueueId};
use crate::limit;
use crate::messaging::kind::{EntryMetadata, QueueKind};
use crate::time::Timestamp;

/// The low bits of a sequence count within a partition.
const SEQUENCE_BITS: u32 = 47;

// Clients that read JSON numbers as doubles keep every digit.
const _: () = assert!((limit::PARTITIONS_MAX as u64) << SEQUENCE_BITS <= 1 << 53);

/// The sequence of the first message of a partition.
#[must_use]
pub fn first_sequence(index: u32) -> u64 {
    (u64::from(index) << SEQUENCE_BITS) + 1
}

/// The partition that a sequence belongs to.
#[must_use]
pub fn of_sequence(sequence: u64) -> u32 {
    (sequence >> SEQUENCE_BITS) as u32
}

/// The hash that selects an event's partition; `None` if any partition will do.
#[must_use]
pub fn routing_key(
    kind: QueueKind,
    marks: EntryMetadata,
    once: Option<DeduplicationKey>,
) -> Option<u64> {
    if kind == QueueKind::Fifo {
        return Some(marks.lane.unwrap_or_default().0);
    }
    once?.key.first_chunk().copied().map(u64::from_be_bytes)
}

/// Whether partition `index` takes a key from the earlier ones: true for one key in `index + 1`.
fn takes(key: u64, index: u32) -> bool {
    // The remainders of a 128-bit multiple of the key, in the factorial number system, are
    // independent for different indexes.
    let spread = u128::from(key).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let factorial: u128 = (1..=u128::from(index)).product();
    (spread / factorial).is_multiple_of(u128::from(index) + 1)
}

/// The partition of a key among `count`. A higher count moves keys only to new partitions, so the
/// sequences of a key keep rising.
#[must_use]
pub fn owner(key: u64, count: u32) -> u32 {
    (1..count)
        .rev()
        .find(|index| takes(key, *index))
        .unwrap_or(0)
}

/// A data group's description of a queue that is a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Its position in `all`.
    pub index: u32,
    /// All partitions, each with a group that has it or forwards to it. The first one's id is that
    /// of the whole queue.
    pub all: Vec<(QueueId, GroupId)>,
    /// The count for which no partition has entries or keys that belong to a later one.
    pub settled: u32,
    /// The dead-letter queue's group, or an earlier group that forwards to it.
    pub dead_letter_group: Option<GroupId>,
}

impl Partition {
    /// The number of partitions.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.all.len() as u32
    }

    /// The next partition that may have a key; `None` if this one owns it.
    #[must_use]
    pub fn next_for(&self, key: u64) -> Option<u32> {
        let first = owner(key, self.settled).max(self.index + 1);
        (first..self.count()).find(|index| takes(key, *index))
    }
}

/// The position of a search for an old partition's data under keys that it no longer owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Handover {
    /// No entry before this sequence has such a key. The search stays at the first one that does.
    Entries(u64),
    /// No entry is left. The deduplication keys up to this one have expired at this time.
    Keys(Option<[u8; 16]>, Timestamp),
    /// Milliseconds until all earlier deduplication keys have expired.
    EndsIn(u64),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Lane;

    #[test]
    fn keys_spread_evenly_and_move_only_to_the_new_partition() {
        let keys: Vec<_> = (0..16_000).map(|it| Lane::of(&it.to_string()).0).collect();
        for count in 2..=limit::PARTITIONS_MAX {
            let mut sizes = vec![0; count as usize];
            for key in &keys {
                let now = owner(*key, count);
                assert!(now == count - 1 || now == owner(*key, count - 1));
                sizes[now as usize] += count;
            }
            assert!(
                sizes.iter().all(|it| (13_000..19_000).contains(it)),
                "{sizes:?}"
            );
        }
    }

    #[test]
    fn the_owners_of_keys_never_change() {
        assert_eq!(
            [1, 2, 3, u64::MAX].map(|key| [2, 5, 32].map(|count| owner(key, count))),
            [[0, 2, 25], [1, 1, 17], [0, 0, 6], [0, 0, 10]]
        );
    }
}

//! Change counters for blocks of queues, which let readers skip the idle ones.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::StatsKey;
use crate::base::id::QueueId;

/// A range of consecutive queue ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Block(u32);

impl Block {
    const SIZE: u32 = 1_024;

    /// The block of a queue; `None` for other resources.
    #[must_use]
    pub fn of(resource: StatsKey) -> Option<Self> {
        let StatsKey::Queue(id) = resource else {
            return None;
        };
        Some(Self(id.0 - id.0 % Self::SIZE))
    }

    /// Its queues, whether or not they exist.
    #[must_use]
    pub fn queues(self) -> RangeInclusive<StatsKey> {
        StatsKey::Queue(QueueId(self.0))..=StatsKey::Queue(QueueId(self.0 + (Self::SIZE - 1)))
    }
}

/// The state of a block in one registry. Take it before reading the block: if a later one is equal,
/// no change has been completed since.
#[derive(Debug)]
pub struct BlockVersion(Arc<AtomicU64>, u64);

impl BlockVersion {
    pub(super) fn of(counter: &Arc<AtomicU64>) -> Self {
        Self(Arc::clone(counter), counter.load(Ordering::Acquire))
    }
}

impl PartialEq for BlockVersion {
    fn eq(&self, other: &Self) -> bool {
        // A replaced registry or block counts from zero again.
        Arc::ptr_eq(&self.0, &other.0) && self.1 == other.1
    }
}

//! Decides whether a queue accepts an event. Every path into a queue calls [`FreeCapacity::takes`],
//! except for events that have nowhere else to stay: dead letters, deliveries from other
//! groups, and the rest of a split that was let in.

use serde::{Deserialize, Serialize};

use crate::base::version::{Feature, FormatVersion};

/// Why an event enters a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnqueueReason {
    /// It is new, and a `drop_oldest` queue drops other messages for it.
    New,
    /// It was accepted before, and can stay where it is. It must fit without dropping a message.
    Repair {
        /// Its size.
        bytes: u64,
    },
}

impl EnqueueReason {
    /// A repair of an event of this size. Earlier formats treat it as a new event.
    #[must_use]
    pub fn repair_at(format: FormatVersion, bytes: u32) -> Self {
        if format.has(Feature::SafeRepairs) {
            Self::Repair {
                bytes: bytes.into(),
            }
        } else {
            Self::New
        }
    }

    /// Whether the event was accepted before.
    #[must_use]
    pub const fn is_repair(self) -> bool {
        matches!(self, Self::Repair { .. })
    }
}

/// The remaining capacity of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreeCapacity {
    /// Messages until `max_entries`.
    pub entries: u64,
    /// Bytes until `max_bytes`.
    pub bytes: u64,
    /// Whether the queue has no message.
    pub is_empty: bool,
    /// Whether `overflow` is `drop_oldest`.
    pub drops_oldest: bool,
}

impl FreeCapacity {
    /// Whether the queue takes `count` messages at once.
    #[must_use]
    pub const fn takes(self, intake: EnqueueReason, count: u64) -> bool {
        match intake {
            EnqueueReason::New if self.drops_oldest => true,
            // Such a queue keeps a single message of any size.
            EnqueueReason::Repair { bytes } if self.drops_oldest => {
                let is_alone = self.is_empty && count == 1;
                count <= self.entries && (is_alone || bytes.saturating_mul(count) <= self.bytes)
            }
            EnqueueReason::New | EnqueueReason::Repair { .. } => {
                count <= self.entries && self.bytes > 0
            }
        }
    }

    /// Counts one more message.
    pub const fn fill(&mut self, bytes: u64) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.is_empty = false;
    }
}

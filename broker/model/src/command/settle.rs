//! What consumers do with their leases.

use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::id::QueueId;
use crate::receipt::Receipt;
use crate::time::Timestamp;

/// Leases entries of one queue. Proposed only when some can be received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receive {
    /// The queue.
    pub queue: QueueId,
    /// Most messages.
    pub max: u32,
    /// Length of the leases, in milliseconds; `None` takes the queue's.
    pub visibility_ms: Option<u64>,
    /// Random: part of the receipts, so that they cannot be guessed. With [`Receive::AGAIN`] an
    /// earlier receive may have the same: its leases are then returned again.
    pub nonce: u64,
}

impl Receive {
    /// The bit that marks a nonce which may be used twice.
    pub const AGAIN: u64 = 1 << 63;

    /// Whether an earlier receive may have the same nonce.
    #[must_use]
    pub fn is_again(&self) -> bool {
        self.nonce & Self::AGAIN != 0
    }
}

/// Ends or extends leases of one queue, each on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    /// The queue.
    pub queue: QueueId,
    /// The leases.
    #[serde(with = "encoding::list")]
    pub items: Vec<Settlement>,
    /// Why entries are rejected, for whoever looks at the dead letters.
    pub reason: Option<String>,
    /// Whether an ack or extend counts although the lease has ended, or the entry has a newer one.
    /// Not in a FIFO queue, where another consumer may be at work on the entry.
    pub is_late: bool,
}

/// What becomes of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// The right to settle it.
    pub receipt: Receipt,
    /// What becomes of it.
    pub verb: Verb,
}

/// What a consumer asks for one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verb {
    /// The entry is done, and is deleted.
    Ack,
    /// The lease ends, and the entry can be received again.
    Nack {
        /// How long the entry stays delayed, in milliseconds. `None` takes what the queue says
        /// ([`crate::QueueConfig::retry_seconds`]).
        delay_ms: Option<u64>,
    },
    /// The lease gets another end.
    Extend {
        /// The new length of the lease from now, in milliseconds. 0 ends the lease, and the entry
        /// can be received at once.
        visibility_ms: u64,
    },
    /// The entry becomes a dead letter, or is deleted if its queue has no dead-letter queue.
    Reject,
}

/// Brings acked entries of one queue back, as far as it still has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    /// The queue.
    pub queue: QueueId,
    /// Only entries that were accepted then or later.
    pub since: Timestamp,
    /// Only entries from this sequence on.
    pub from: u64,
    /// Only entries before this sequence; `None` says before those that come next.
    pub until: Option<u64>,
}

impl Settle {
    /// The same for all receipts.
    #[must_use]
    pub fn all(queue: QueueId, receipts: impl IntoIterator<Item = Receipt>, verb: Verb) -> Self {
        let items = receipts.into_iter();
        let items = items.map(|receipt| Settlement { receipt, verb });
        Self {
            queue,
            items: items.collect(),
            reason: None,
            is_late: false,
        }
    }
}

//! Consumer commands: receive, settle and rewind.

use serde::{Deserialize, Serialize};

use crate::base::encoding;
use crate::base::id::QueueId;
use crate::base::version::{Feature, FormatVersion};
use crate::limit;
use crate::messaging::receipt::Receipt;
use crate::messaging::transaction::Transactions;
use crate::time::Timestamp;

/// Leases entries of one queue. Proposed only when some can be received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receive {
    /// The queue.
    pub queue: QueueId,
    /// The maximum number of messages.
    pub max: u32,
    /// Length of the leases, in milliseconds; `None` takes the queue's.
    pub visibility_ms: Option<u64>,
    /// Random: part of the receipts, so that they cannot be guessed. With [`Receive::AGAIN`] an
    /// earlier receive may have the same: its leases are then returned again.
    pub nonce: u64,
    /// The most entries of one key of a FIFO queue. Needs [`Feature::FlowControl`]. It is not
    /// encoded when unset, so a receive must come last in whatever holds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_per_key: Option<u32>,
}

const _: () = assert!(crate::admin::recovery::RESTORE_BITS & Receive::AGAIN == 0);

impl Receive {
    /// The bit that marks a nonce which may be used twice.
    pub const AGAIN: u64 = 1 << 63;

    /// Whether an earlier receive may have the same nonce.
    #[must_use]
    pub fn is_again(&self) -> bool {
        self.nonce & Self::AGAIN != 0
    }
}

/// A receive that skips entries which were received before, so that a pusher can get past messages
/// that keep failing. Needs [`Feature::UncountedReturn`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiveAfter {
    /// The sequence of an entry that was received before. Only later entries are leased, in the
    /// order of their sequences, whatever their priorities. The order of a FIFO key holds.
    pub after: u64,
    /// The queue, and how many entries to lease for how long.
    pub receive: Receive,
}

impl ReceiveAfter {
    /// The most keys or priorities that one command examines: those whose turn is next.
    pub const LANES_MAX: usize = 256;
}

/// A receive of entries that were never received, so that a worker can get past messages that keep
/// failing without using up their attempts. It leases nothing where a first attempt is the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiveUntried(pub Receive);

/// Ends or extends leases of one queue, each on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    /// The queue.
    pub queue: QueueId,
    /// The leases.
    #[serde(with = "encoding::list")]
    pub items: Vec<Settlement>,
    /// Why entries are rejected or nacked; shown with the dead letters.
    pub reason: Option<String>,
    /// Whether an ack or extend counts although the lease has ended, or the entry has a newer one.
    /// Not in a FIFO queue, where another consumer may be at work on the entry.
    pub is_late: bool,
}

/// The settlement of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// The right to settle it.
    pub receipt: Receipt,
    /// The action.
    pub verb: SettleVerb,
}

/// A consumer's action on one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettleVerb {
    /// The entry is done, and is deleted.
    Ack,
    /// The lease ends, and the entry can be received again.
    Nack {
        /// How long the entry stays delayed, in milliseconds. `None` takes the queue's
        /// [`crate::QueueConfig::retry_seconds`] or, without them, the default backoff.
        delay_ms: Option<u64>,
    },
    /// The lease gets a new end time.
    Extend {
        /// The new length of the lease from now, in milliseconds. 0 ends the lease, and the entry
        /// can be received at once.
        visibility_ms: u64,
    },
    /// The entry becomes a dead letter, or is deleted if its queue has no dead-letter queue.
    Reject,
    /// No consumer saw the entry: it is ready again, and the receive does not count. This and the
    /// following verbs need [`Feature::UncountedReturn`].
    Return,
    /// An endpoint accepted the entry: see [`SettleVerb::resolve`].
    Succeed,
    /// An endpoint did not accept the entry: see [`SettleVerb::resolve`].
    Fail {
        /// The retry delay if the entry stays, in milliseconds.
        delay_ms: u64,
    },
}

impl SettleVerb {
    /// The verb that returns a lease which no consumer saw. At format 1 the receive counts.
    #[must_use]
    pub fn unseen(format: FormatVersion) -> Self {
        if format.has(Feature::UncountedReturn) {
            Self::Return
        } else {
            Self::Nack { delay_ms: Some(0) }
        }
    }

    /// The verb that the result of a push amounts to under a queue's rules. Other verbs stay.
    ///
    /// A transaction stays leased after a success, and after its last query, so that the endpoint
    /// has time to commit or roll back. Otherwise a success is an ack, and a failure is a nack, or
    /// a reject if `receives_max` makes this the last attempt.
    #[must_use]
    pub fn resolve(
        self,
        receive_count: u32,
        transactions: Option<Transactions>,
        receives_max: Option<u32>,
    ) -> Self {
        let await_decision = |rule: Transactions| {
            let seconds = rule.first_query_seconds.min(limit::VISIBILITY_SECONDS_MAX);
            Self::Extend {
                visibility_ms: u64::from(seconds) * 1_000,
            }
        };
        match (self, transactions) {
            (Self::Succeed, Some(rule)) => await_decision(rule),
            (Self::Succeed, None) => Self::Ack,
            (Self::Fail { .. }, Some(rule)) if receive_count >= rule.max_queries => {
                await_decision(rule)
            }
            (Self::Fail { .. }, _) if receives_max.is_some_and(|max| receive_count >= max) => {
                Self::Reject
            }
            (Self::Fail { delay_ms }, _) => Self::Nack {
                delay_ms: Some(delay_ms),
            },
            (verb, _) => verb,
        }
    }
}

/// Restores the acked entries that a queue still retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    /// The queue.
    pub queue: QueueId,
    /// Only entries that were accepted then or later.
    pub since: Timestamp,
    /// Only entries from this sequence on.
    pub from: u64,
    /// Only entries before this sequence; `None` for the queue's next sequence.
    pub until: Option<u64>,
    /// Only entries that were accepted before this time. Needs [`Feature::History`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Timestamp>,
}

/// Ends the delays of entries that have been received before. Needs [`Feature::Pressure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryNow {
    /// The queue.
    pub queue: QueueId,
    /// Only entries from this sequence on.
    pub from: u64,
    /// Only entries before this sequence; `None` for the queue's next sequence.
    pub until: Option<u64>,
}

impl Settle {
    /// Applies one verb to all receipts.
    #[must_use]
    pub fn all(
        queue: QueueId,
        receipts: impl IntoIterator<Item = Receipt>,
        verb: SettleVerb,
    ) -> Self {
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

//! One event in one queue.

use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::{Fault, Lane, Marks, PayloadRef, Stamp, Timestamp, base::row};
use serde::{Deserialize, Serialize};

/// An entry, as its row has it.
///
/// Invariants:
/// - `lease` is set exactly while the entry is leased; `due` is set while it is delayed, and may
///   be set while it is ready (the list of delays decides).
/// - Never both: an entry is ready, delayed or leased.
/// - `first_received_at` is set exactly when `receive_count` is not 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The stored event.
    pub(crate) payload: PayloadRef,
    /// When it came into this queue.
    pub(crate) enqueued_at: Timestamp,
    /// How often it was received.
    pub(crate) receive_count: u32,
    /// When it was received first.
    pub(crate) first_received_at: Option<Timestamp>,
    /// When its last delay ends or ended. From format 5, a retry without a delay sets it too.
    pub(crate) due: Option<Timestamp>,
    /// Its lease.
    pub(crate) lease: Option<Term>,
    /// Where it comes from, if it is a dead letter.
    pub(crate) letter: Option<Box<DeadLetterOrigin>>,
    /// The entry was accepted long before others in front of it, and is listed by the time of its
    /// acceptance.
    pub(crate) is_late: bool,
    /// Its lane: set exactly in queues with lanes.
    pub(crate) lane: Option<Lane>,
    /// When it expires. It is listed by that time while it is not leased.
    pub(crate) expires_at: Option<Timestamp>,
    /// Makes the id of its message unique. Not written while unset, so that format 1 can read it.
    #[serde(skip_serializing_if = "Stamp::is_none")]
    pub(crate) stamp: Stamp,
}

/// The nonce and the end of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Term {
    /// The nonce of the receive.
    pub(crate) nonce: u64,
    /// When it ends.
    pub(crate) visible_at: Timestamp,
}

impl Entry {
    /// An entry that was never received.
    pub(crate) fn new(
        payload: PayloadRef,
        enqueued_at: Timestamp,
        letter: Option<Box<DeadLetterOrigin>>,
    ) -> Self {
        Self {
            payload,
            enqueued_at,
            receive_count: 0,
            first_received_at: None,
            due: None,
            lease: None,
            letter,
            is_late: false,
            lane: None,
            expires_at: None,
            stamp: Stamp::None,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        assert!(
            self.lease.is_none() || self.due.is_none(),
            "an entry is not leased and delayed"
        );
        row::encode(self)
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("an entry", value)
    }

    /// The marks that the entry takes along to another queue.
    pub(crate) fn marks(&self) -> Marks {
        Marks {
            lane: self.lane,
            expires_at: self.expires_at,
            stamp: self.stamp,
        }
    }

    /// The time under which the entry is in the list of expiries; `None` while it is leased or if
    /// it never expires.
    pub(crate) fn expiry(&self) -> Option<Timestamp> {
        self.expires_at.filter(|_| self.lease.is_none())
    }

    /// Whether its expiry time has come.
    pub(crate) fn has_expired(&self, at: Timestamp) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= at)
    }

    /// The size of the stored event, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.payload.len)
    }
}

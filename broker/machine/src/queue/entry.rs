//! The row of an entry: one event in one queue.

use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::{EntryMetadata, Fault, Lane, Origin, PayloadRef, Stamp, Timestamp, base::row};
use serde::{Deserialize, Serialize};

/// The row of an entry.
///
/// Invariants:
/// - `lease` is set exactly while the entry is leased, and `due` is then unset.
/// - `due` is set while the entry is delayed, and may stay set once it is ready. The queue's delays
///   decide which it is.
/// - `first_received_at` is set exactly when `receive_count` is not 0.
/// - An entry with an origin has a stamp, since only the last fields of a row can be omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) payload: PayloadRef,
    pub(crate) enqueued_at: Timestamp,
    pub(crate) receive_count: u32,
    pub(crate) first_received_at: Option<Timestamp>,
    /// The end of the last delay. From format 5, a retry without a delay sets it too.
    pub(crate) due: Option<Timestamp>,
    pub(crate) lease: Option<LeaseTerm>,
    /// Set for a dead letter.
    pub(crate) letter: Option<Box<DeadLetterOrigin>>,
    /// Whether the entry was accepted long before those in front of it, and is indexed for that.
    pub(crate) is_late: bool,
    /// The entry's key or priority. Set exactly in FIFO, fair and priority queues.
    pub(crate) lane: Option<Lane>,
    /// The entry is in the expiry index under this time, except while it is leased.
    pub(crate) expires_at: Option<Timestamp>,
    /// Makes the message id unique. Omitted while unset, so that format 1 can read the row.
    #[serde(skip_serializing_if = "Stamp::is_none")]
    pub(crate) stamp: Stamp,
    /// The event that it was made from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// The nonce and the end of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseTerm {
    pub(crate) nonce: u64,
    pub(crate) visible_at: Timestamp,
}

impl Entry {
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
            origin: None,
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

    /// Returns the properties that the entry keeps when it goes to another queue.
    pub(crate) fn marks(&self) -> EntryMetadata {
        EntryMetadata {
            lane: self.lane,
            expires_at: self.expires_at,
            stamp: self.stamp,
            origin: self.origin,
        }
    }

    /// Returns the entry's time in the expiry index, or `None` if it is leased or never expires.
    pub(crate) fn expiry(&self) -> Option<Timestamp> {
        match self.lease {
            Some(_) => None,
            None => self.expires_at,
        }
    }

    pub(crate) fn has_expired(&self, at: Timestamp) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= at)
    }

    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.payload.len)
    }
}

//! The entries that a peek returns.

use serde::{Deserialize, Serialize};

use crate::base::id::{Lane, PayloadRef};
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::messaging::origin::Origin;
use crate::messaging::stamp::Stamp;
use crate::time::Timestamp;

/// One entry as peek shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedEntry", into = "EncodedEntry")]
pub struct PeekedEntry {
    /// Its sequence.
    pub sequence: u64,
    /// Its state.
    pub state: EntryState,
    /// When it was enqueued.
    pub enqueued_at: Timestamp,
    /// Its receive count.
    pub receive_count: u32,
    /// When it was received first.
    pub first_received_at: Option<Timestamp>,
    /// When its lease or delay ends. For a ready entry, from format 5: when the last one ended.
    pub visible_at: Option<Timestamp>,
    /// Its origin, if it is a dead letter.
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// The stored event.
    pub payload: PayloadRef,
    /// Its stamp. Unless it has an origin too, only a read at the leader has it.
    pub stamp: Stamp,
    /// The event that it was made from.
    pub origin: Option<Origin>,
    /// Its lane, if it has an origin too.
    pub lane: Option<Lane>,
}

impl PeekedEntry {
    /// Since when a ready entry has been ready.
    #[must_use]
    pub fn ready_at(&self) -> Timestamp {
        self.visible_at.unwrap_or(self.enqueued_at)
    }

    /// When it can be received, unless it is ready.
    #[must_use]
    pub fn hidden_until(&self) -> Option<Timestamp> {
        if self.state == EntryState::Ready {
            return None;
        }
        self.visible_at
    }
}

/// The state of a queue entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntryState {
    /// A receive may take it.
    Ready,
    /// Its delay has not ended.
    Delayed,
    /// It is under a lease.
    Leased,
}

/// The form between nodes. Without an origin, it has the bytes that format 6 knows.
#[derive(Serialize, Deserialize)]
struct EncodedEntry {
    sequence: u64,
    state: EntryState,
    enqueued_at: Timestamp,
    receive_count: u32,
    first_received_at: Option<Timestamp>,
    visible_at: EncodedVisibility,
    dead_letter: Option<Box<DeadLetterOrigin>>,
    payload: PayloadRef,
}

#[derive(Serialize, Deserialize)]
enum EncodedVisibility {
    None,
    Some(Timestamp),
    WithOrigin(Option<Timestamp>, Origin, Option<Lane>, Stamp),
}

impl From<PeekedEntry> for EncodedEntry {
    fn from(entry: PeekedEntry) -> Self {
        let visible_at = match (entry.visible_at, entry.origin) {
            (None, None) => EncodedVisibility::None,
            (Some(at), None) => EncodedVisibility::Some(at),
            (at, Some(origin)) => {
                EncodedVisibility::WithOrigin(at, origin, entry.lane, entry.stamp)
            }
        };
        Self {
            sequence: entry.sequence,
            state: entry.state,
            enqueued_at: entry.enqueued_at,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            visible_at,
            dead_letter: entry.dead_letter,
            payload: entry.payload,
        }
    }
}

impl From<EncodedEntry> for PeekedEntry {
    fn from(entry: EncodedEntry) -> Self {
        let (visible_at, origin, lane, stamp) = match entry.visible_at {
            EncodedVisibility::None => (None, None, None, Stamp::None),
            EncodedVisibility::Some(at) => (Some(at), None, None, Stamp::None),
            EncodedVisibility::WithOrigin(at, origin, lane, stamp) => {
                (at, Some(origin), lane, stamp)
            }
        };
        Self {
            sequence: entry.sequence,
            state: entry.state,
            enqueued_at: entry.enqueued_at,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            visible_at,
            dead_letter: entry.dead_letter,
            payload: entry.payload,
            stamp,
            origin,
            lane,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicId;

    #[test]
    fn an_entry_without_an_origin_has_the_bytes_of_format_6() {
        let origin = Some(Origin {
            topic: TopicId(4),
            sequence: 5,
        });
        let time = Some(Timestamp(9));
        for (visible_at, origin, lane, middle) in [
            (None, None, None, &[0][..]),
            (time, None, None, &[1, 9]),
            (None, origin, None, &[2, 0, 4, 5, 0, 0]),
            (time, origin, Some(Lane(6)), &[2, 1, 9, 4, 5, 1, 6, 0]),
        ] {
            let entry = PeekedEntry {
                sequence: 11,
                state: EntryState::Delayed,
                enqueued_at: Timestamp(12),
                receive_count: 13,
                first_received_at: Some(Timestamp(14)),
                visible_at,
                dead_letter: None,
                payload: PayloadRef {
                    index: 15,
                    offset: 16,
                    len: 17,
                },
                stamp: Stamp::None,
                origin,
                lane,
            };
            let bytes = [&[11, 1, 12, 13, 1, 14], middle, &[0, 15, 16, 17]].concat();
            assert_eq!(postcard::to_vec(&entry).as_ref(), Ok(&bytes));
            assert_eq!(postcard::from_bytes(&bytes), Ok(entry));
        }
    }
}

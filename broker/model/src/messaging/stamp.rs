//! [`Stamp`]: the part of a message's id that its queue and sequence cannot supply.
//!
//! Queue numbers and sequences repeat in other brokers and after a restore. An entry therefore
//! stores a stamp from [`Feature::UniqueIds`](crate::Feature) on.

use serde::{Deserialize, Serialize};

use crate::base::digest::Digester;
use crate::base::id::QueueId;
use crate::time::Timestamp;

/// Distinguishes an entry from every other one with the same queue number and sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stamp {
    /// The entry was stored at format 1. Its id consists of queue number and sequence.
    #[default]
    None,
    /// Drawn by the node that proposed a send. The id does not depend on the event, so the sender
    /// of a duplicate can be given the id of the original.
    Random(u64),
    /// When the entry was appended. The state machine has no randomness, so the id also covers the
    /// event, which separates entries of different brokers with the same time.
    Appended(Timestamp),
    /// As `Appended`, for the dead letter of an entry without a stamp.
    OldLetter(Timestamp),
    /// As `Random`, for a message of a shared queue, with its receive count elsewhere.
    Received(u64, u32),
    /// For an entry of a link's buffer: the sequence of its event in the topic.
    Retained(u64),
    /// As `Appended`, for the correction of a redo: when its event was accepted.
    Corrected(Timestamp),
}

impl Stamp {
    /// Whether there is no stamp.
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// The number of receives before the message arrived in this queue.
    #[must_use]
    pub fn earlier_receives(self) -> u32 {
        match self {
            Self::Received(_, count) => count,
            _ => 0,
        }
    }

    /// The time that orders an entry among the events of other topics.
    #[must_use]
    pub fn accepted_at(self, enqueued_at: Timestamp) -> Timestamp {
        match self {
            Self::Corrected(at) => at,
            _ => enqueued_at,
        }
    }

    /// The unique id of the entry at `sequence` of `queue`; `None` without a stamp.
    #[must_use]
    pub fn id(self, queue: QueueId, sequence: u64, event: &[u8]) -> Option<[u8; 16]> {
        let (value, event) = match self {
            Self::None => return None,
            Self::Random(value) | Self::Received(value, _) | Self::Retained(value) => {
                (value, &[][..])
            }
            Self::Appended(at) | Self::OldLetter(at) | Self::Corrected(at) => (at.0, event),
        };
        let place = [u64::from(queue.0), sequence, value].map(u64::to_be_bytes);
        let mut digester = Digester::default();
        digester.row(place.as_flattened(), event);
        let digest = digester.finish();
        Some(std::array::from_fn(|at| digest.0[at]))
    }
}

/// The encoding of an `Option` together with a stamp. Without a stamp the bytes are those of the
/// `Option` alone. This adds a stamp to nested structs, which cannot grow at their end.
#[derive(Serialize, Deserialize)]
pub(crate) enum Stamped<T> {
    None,
    Some(T),
    Both(Option<T>, Stamp),
}

impl<T> Stamped<T> {
    pub(crate) fn new(value: Option<T>, stamp: Stamp) -> Self {
        match (value, stamp) {
            (None, Stamp::None) => Self::None,
            (Some(value), Stamp::None) => Self::Some(value),
            (value, stamp) => Self::Both(value, stamp),
        }
    }

    pub(crate) fn split(self) -> (Option<T>, Stamp) {
        match self {
            Self::None => (None, Stamp::None),
            Self::Some(value) => (Some(value), Stamp::None),
            Self::Both(value, stamp) => (value, stamp),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::outcome::Accepted;
    use crate::{EntryMetadata, Lane};

    fn bytes(value: &impl Serialize) -> Vec<u8> {
        postcard::to_vec(value).expect("encodes")
    }

    #[test]
    fn structs_without_a_stamp_have_the_bytes_of_format_1() {
        for is_set in [false, true] {
            let (lane, expires_at) = (Some(Lane(3)), is_set.then_some(Timestamp(900)));
            let mut marks = EntryMetadata {
                lane,
                expires_at,
                ..EntryMetadata::default()
            };
            let mut accepted = Accepted {
                sequence: 300,
                deliveries: 2,
                is_duplicate: is_set,
                stamp: Stamp::None,
            };
            assert_eq!(bytes(&marks), bytes(&(lane, expires_at)));
            assert_eq!(bytes(&accepted), bytes(&(300_u64, 2_u32, is_set)));
            (marks.stamp, accepted.stamp) = (Stamp::Random(7), Stamp::Random(8));
            let both = bytes(&(marks, accepted));
            assert_eq!(postcard::from_bytes(&both), Ok((marks, accepted)));
        }
    }

    #[test]
    fn entries_of_the_same_place_and_time_differ_by_their_events() {
        let id = |stamp: Stamp, event| stamp.id(QueueId(1), 1, event);
        let appended = Stamp::Appended(Timestamp(5));
        assert_ne!(id(appended, b"a"), id(appended, b"b"));
        assert_eq!(id(Stamp::Random(5), b"a"), id(Stamp::Random(5), b""));
        assert_eq!(id(Stamp::None, b"a"), None);
    }
}

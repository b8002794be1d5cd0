//! The kinds of queues, and the event metadata that queues need.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::Lane;
use crate::event::Event;
use crate::limit;
use crate::messaging::origin::Origin;
use crate::messaging::stamp::Stamp;
use crate::time::Timestamp;

/// The metadata that a queue needs of an event, which is not read again after it was accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedEntryMetadata", into = "EncodedEntryMetadata")]
pub struct EntryMetadata {
    /// Its lane, in a queue that has lanes.
    pub lane: Option<Lane>,
    /// When it expires.
    pub expires_at: Option<Timestamp>,
    /// The stamp that its entry gets; without one, the queue chooses.
    pub stamp: Stamp,
    /// The event that it was made from. Only the state machine sets it.
    pub origin: Option<Origin>,
}

#[derive(Serialize, Deserialize)]
struct EncodedEntryMetadata(Option<Lane>, EncodedRest);

/// A nested struct cannot grow, so later fields are further variants of the expiry's `Option`.
#[derive(Serialize, Deserialize)]
enum EncodedRest {
    None,
    Expiry(Timestamp),
    Stamped(Option<Timestamp>, Stamp),
    WithOrigin(Option<Timestamp>, Stamp, Origin),
}

impl From<EntryMetadata> for EncodedEntryMetadata {
    fn from(marks: EntryMetadata) -> Self {
        let rest = match (marks.expires_at, marks.stamp, marks.origin) {
            (None, Stamp::None, None) => EncodedRest::None,
            (Some(expiry), Stamp::None, None) => EncodedRest::Expiry(expiry),
            (expiry, stamp, None) => EncodedRest::Stamped(expiry, stamp),
            (expiry, stamp, Some(origin)) => EncodedRest::WithOrigin(expiry, stamp, origin),
        };
        Self(marks.lane, rest)
    }
}

impl From<EncodedEntryMetadata> for EntryMetadata {
    fn from(EncodedEntryMetadata(lane, rest): EncodedEntryMetadata) -> Self {
        let (expires_at, stamp, origin) = match rest {
            EncodedRest::None => (None, Stamp::None, None),
            EncodedRest::Expiry(expiry) => (Some(expiry), Stamp::None, None),
            EncodedRest::Stamped(expiry, stamp) => (expiry, stamp, None),
            EncodedRest::WithOrigin(expiry, stamp, origin) => (expiry, stamp, Some(origin)),
        };
        Self {
            lane,
            expires_at,
            stamp,
            origin,
        }
    }
}

impl EntryMetadata {
    /// The same marks without an expiry time.
    #[must_use]
    pub fn without_expiry(self) -> Self {
        Self {
            expires_at: None,
            ..self
        }
    }
}

/// The order in which a queue delivers its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum QueueKind {
    /// Messages are delivered roughly in arrival order.
    #[default]
    Standard,
    /// Messages with the same `partitionkey` are delivered in order, each after the previous one is
    /// settled.
    Fifo,
    /// Keys take turns, so that one with many messages does not delay the others.
    Fair,
    /// Messages with a higher `priority` are delivered first.
    Priority,
}

impl QueueKind {
    /// Whether entries of the queue are in lanes.
    #[must_use]
    pub fn has_lanes(self) -> bool {
        self != Self::Standard
    }

    /// The marks of an event that such a queue needs. `key` is used for events without a key.
    #[must_use]
    pub fn marks(self, event: &Event, key: &str) -> EntryMetadata {
        EntryMetadata {
            lane: self.lane(event, key),
            expires_at: event.expires_at(),
            stamp: Stamp::None,
            origin: None,
        }
    }

    fn lane(self, event: &Event, key: &str) -> Option<Lane> {
        match self {
            Self::Standard => None,
            Self::Fifo | Self::Fair => {
                Some(Lane::of(event.partition_key().as_deref().unwrap_or(key)))
            }
            Self::Priority => Some(Lane(limit::PRIORITY_MAX - event.priority().unwrap_or(0))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicId;

    #[test]
    fn marks_without_an_origin_have_the_bytes_of_format_6() {
        let origin = Some(Origin {
            topic: TopicId(4),
            sequence: 5,
        });
        let expiry = Some(Timestamp(9));
        for (expires_at, stamp, origin, rest) in [
            (None, Stamp::None, None, &[0][..]),
            (expiry, Stamp::None, None, &[1, 9]),
            (None, Stamp::Random(7), None, &[2, 0, 1, 7]),
            (expiry, Stamp::Random(7), None, &[2, 1, 9, 1, 7]),
            (None, Stamp::None, origin, &[3, 0, 0, 4, 5]),
            (expiry, Stamp::Random(7), origin, &[3, 1, 9, 1, 7, 4, 5]),
        ] {
            let lane = Some(Lane(3));
            let marks = EntryMetadata {
                lane,
                expires_at,
                stamp,
                origin,
            };
            let bytes = [&[1, 3], rest].concat();
            assert_eq!(postcard::to_vec(&marks).as_ref(), Ok(&bytes));
            assert_eq!(postcard::from_bytes(&bytes), Ok(marks));
        }
    }
}

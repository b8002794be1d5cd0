//! The command that stores copies of another broker's messages and parked events.

use serde::{Deserialize, Serialize};

use super::Park;
use crate::base::encoding;
use crate::base::id::{QueueId, SubscriptionId, TopicId};
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::messaging::kind::EntryMetadata;
use crate::time::Timestamp;

/// Copies items of an *origin*, which is a queue or parked list elsewhere. The group keeps the last
/// sequence that it took from each origin, and skips items up to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    /// The digest of the origin's name.
    pub origin: [u8; 16],
    /// Where the items go, and the items in ascending order of their sequences.
    pub target: ImportTarget,
}

/// The destination of an [`Import`], with its items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportTarget {
    /// The end of a queue.
    Queue(
        QueueId,
        #[serde(with = "encoding::list")] Vec<ImportItem<CopiedMessage>>,
    ),
    /// The end of a subscription's parked list.
    Parked(
        TopicId,
        SubscriptionId,
        #[serde(with = "encoding::list")] Vec<ImportItem<CopiedPark>>,
    ),
}

/// One item of an origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportItem<T> {
    /// Its sequence in the origin, from 1.
    pub sequence: u64,
    /// `None` if the service refused the item: it is only counted.
    pub copy: Option<T>,
}

/// A message that becomes an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedMessage {
    /// The ordinal of its event among the payloads of the proposal.
    pub payload: u32,
    /// The digest of its event, if the message is leased or a dead letter.
    pub digest: Option<[u8; 16]>,
    /// When it is ready; at once if absent.
    pub deliver_at: Option<Timestamp>,
    /// When its lease in the origin ends. It may become a dead letter there at that time.
    pub leased_until: Option<Timestamp>,
    /// Its lane and expiry time.
    pub marks: EntryMetadata,
    /// Its origin, if it is a dead letter.
    pub letter: Option<Box<DeadLetterOrigin>>,
}

/// An event that is parked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedPark {
    /// Its payload and the reason.
    pub park: Park,
    /// When the origin parked it.
    pub parked_at: Timestamp,
}

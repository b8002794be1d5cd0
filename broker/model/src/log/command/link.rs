//! The commands of links.

use serde::{Deserialize, Serialize};

use super::publish::{Publish, Send};
use crate::config::link::{BatchHead, Progress, Tally};
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::{KeyScope, QueueId, Timestamp};

/// Accepts events from a link in order, and stops at the first one that is refused. The later
/// events get the same refusal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// For an outbound link: the batch must follow the stream's mark, and moves it.
    pub head: Option<BatchHead>,
    /// The events. They may be fewer than the sequences of `head`.
    pub events: Transferred,
}

/// The events of a [`Transfer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transferred {
    /// For a topic.
    Publish(Publish),
    /// For a queue.
    Send(Send),
}

impl Transferred {
    /// The topic or queue.
    #[must_use]
    pub fn scope(&self) -> KeyScope {
        match self {
            Self::Publish(publish) => KeyScope::Topic(publish.topic),
            Self::Send(send) => KeyScope::Queue(send.queue),
        }
    }
}

/// Deletes the first entries of a link's buffer, and stores the link's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirm {
    /// The buffer.
    pub queue: QueueId,
    /// The last sequence to delete.
    pub upto: u64,
    /// Its step must follow the stored one.
    pub progress: Progress,
}

/// Stores messages that an inbound link has pulled, or that the destination of a link has rejected.
/// Apart from its [`PullKind`], it is like a [`Transfer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    /// The link whose count of stored events this raises.
    pub link: Option<u64>,
    /// What a full queue does with them.
    pub kind: PullKind,
    /// One for each event of a send.
    pub origins: Vec<PullOrigin>,
    /// The events.
    pub events: Transferred,
}

/// What a full queue does with the messages of a [`Pull`]. Format 3 has only the first two, as the
/// booleans false and true, whose encoding is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullKind {
    /// It refuses them, and drops no other message: they can stay where they are.
    Waiting,
    /// It takes them beyond its limits, because they are the link's dead letters.
    Rejected,
    /// It treats them as new events. Requires [`Feature::DroppingLinks`](crate::Feature).
    Dropping,
}

/// The metadata that a message keeps from its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullOrigin {
    /// When the source accepted it, if its age counts here.
    pub accepted_at: Option<Timestamp>,
    /// Why it is a dead letter.
    pub letter: Option<Box<DeadLetterOrigin>>,
}

/// A [`Confirm`] that also stores the link's tally.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmWithTally {
    /// The entries to delete, and the progress.
    pub confirm: Confirm,
    /// The tally.
    pub tally: Tally,
}

//! [`Origin`]: the event from which a message was made.

use serde::{Deserialize, Serialize};

use crate::base::id::TopicId;
use crate::time::Timestamp;

/// A retained event. From [`Feature::Repairs`](crate::Feature) on, each message that is made from it
/// carries this through edits, groups, dead letters, redrives and rewinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The topic to which the event was published.
    pub topic: TopicId,
    /// Its sequence there.
    pub sequence: u64,
}

impl Origin {
    /// The event before this one. A resent message takes its place in a FIFO key, since it was
    /// consumed before those of its own event that still wait.
    #[must_use]
    pub fn previous(self) -> Self {
        let sequence = self.sequence.saturating_sub(1);
        Self { sequence, ..self }
    }

    /// Whether a message of this event, which was accepted at `accepted_at`, belongs before one with
    /// the origin `other` that was accepted at `other_at`. Within a topic, the sequences decide.
    #[must_use]
    pub fn precedes(
        self,
        accepted_at: Timestamp,
        other: Option<Self>,
        other_at: Timestamp,
    ) -> bool {
        match other {
            Some(other) if other.topic == self.topic => self.sequence < other.sequence,
            _ => accepted_at <= other_at,
        }
    }
}

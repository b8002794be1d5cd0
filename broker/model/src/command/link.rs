//! The commands of links.

use serde::{Deserialize, Serialize};

use super::publish::{Publish, Send};
use crate::link::{BatchHead, Progress};
use crate::{KeyScope, QueueId};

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
            Self::Publish(it) => KeyScope::Topic(it.topic),
            Self::Send(it) => KeyScope::Queue(it.queue),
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

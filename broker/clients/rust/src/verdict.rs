//! The outcomes of handling a message.

use std::time::Duration;

/// The action to take on a lease.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    Ack,
    Nack(Option<Duration>, Option<String>),
    Reject(Option<String>),
    Extend(Duration),
    Release,
}

impl Verdict {
    /// Whether the message goes back to its queue.
    pub(crate) fn returns_message(&self) -> bool {
        matches!(self, Self::Nack(..) | Self::Release)
    }
}

//! The lease of one message in a worker.

use tokio::time::Instant;

use super::original::Original;
use crate::message::Message;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Lease {
    Held,
    /// Its ack waits for the next request.
    AckDue,
    Settling,
    /// The worker has nothing more to do with it.
    Over,
}

pub(super) struct Job {
    pub(super) receipt: String,
    pub(super) key: Option<String>,
    pub(super) receive_count: u64,
    pub(super) lease: Lease,
    /// When the request that last set the lease was sent. The broker's lease began no earlier.
    pub(super) renewed: Instant,
    /// Whether it was nacked or released.
    pub(super) is_returned: bool,
    /// Whether its batch's latest call has it. The first call has all.
    pub(super) is_in_call: bool,
    /// Absent if neither a further call nor `on_error` can need it.
    original: Option<Original>,
}

impl Job {
    pub(super) fn new(message: &Message, original: Option<Original>, sent: Instant) -> Self {
        Self {
            receipt: message.receipt.clone(),
            key: message.key.clone(),
            receive_count: message.receive_count,
            lease: Lease::Held,
            renewed: sent,
            is_returned: false,
            is_in_call: true,
            original,
        }
    }

    /// The message as it was received. This may decode a response, so it is only for failures.
    pub(super) fn message(&self) -> Option<&Message> {
        self.original.as_ref().map(Original::message)
    }

    pub(super) fn is_held(&self) -> bool {
        self.lease == Lease::Held
    }

    pub(super) fn is_leased(&self) -> bool {
        self.lease != Lease::Over
    }

    pub(super) fn is_settling(&self) -> bool {
        matches!(self.lease, Lease::AckDue | Lease::Settling)
    }
}

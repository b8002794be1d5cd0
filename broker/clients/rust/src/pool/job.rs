//! The lease of one message in a worker.

use tokio::time::Instant;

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
    pub(super) is_retry: bool,
    pub(super) lease: Lease,
    /// When the request that last set the lease was sent. The broker's lease began no earlier.
    pub(super) renewed: Instant,
    /// Whether the application has nacked or released it.
    pub(super) is_returned: bool,
}

impl Job {
    pub(super) fn new(message: &Message, sent: Instant) -> Self {
        Self {
            receipt: message.receipt.clone(),
            key: message.key.clone(),
            is_retry: message.receive_count > 1,
            lease: Lease::Held,
            renewed: sent,
            is_returned: false,
        }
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

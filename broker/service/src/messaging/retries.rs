//! Retries of publishes and sends with an `Idempotency-Key`.
//!
//! The state machine recognizes a retry when it applies the command, so a first attempt needs no
//! lookup. The key is looked up only before a refusal, and if this node has seen it recently.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_model::{DeduplicationKey, Refusal, Unavailable};

use crate::ServiceError;

const SLOTS: usize = 1 << 16;

/// Some of the keys that this node has seen. It keeps most retries away from plugins, rate limits
/// and counters.
#[derive(Default)]
pub(super) struct RecentKeys(OnceLock<Box<[AtomicU64]>>);

impl RecentKeys {
    /// Records a key, and returns whether it was there.
    pub(super) fn insert(&self, key: DeduplicationKey) -> bool {
        let slots = self
            .0
            .get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        let slot = usize::from(u16::from_be_bytes([key.key[0], key.key[1]]));
        let rest = u64::from_be_bytes(std::array::from_fn(|at| key.key[8 + at]));
        slots[slot].swap(rest, Ordering::Relaxed) == rest
    }
}

/// Returns whether an error says that the request was refused, although an earlier attempt may have
/// been accepted. A group that is unavailable could not answer a lookup either.
pub(super) fn may_hide_repeat(error: &ServiceError) -> bool {
    use Unavailable::{Fault, NoQuorum, NotReady, OutcomeUnknown};
    !matches!(
        error,
        ServiceError::Unavailable(NoQuorum | NotReady(_) | OutcomeUnknown | Fault(_))
            | ServiceError::Refused(Refusal::TopicMoving | Refusal::QueueMoving(_))
    )
}

/// Returns the error of a lookup that was to precede a refusal.
pub(super) fn to_outcome_unknown(error: ServiceError) -> ServiceError {
    if may_hide_repeat(&error) && !matches!(error, ServiceError::Unavailable(_)) {
        error
    } else {
        Unavailable::OutcomeUnknown.into()
    }
}

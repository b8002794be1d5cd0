//! The timers of a [`Stateful`](trait@crate::Stateful) plugin.
//!
//! A timer fires once, after all events accepted before its due time and before all others. The
//! broker calls `handle` with an event that has the timer's data and due time. Request
//! [`Wishes::with_timers`](crate::Wishes::with_timers), and recognize that event with
//! [`Event::timer`](crate::Event::timer). Changes to timers are committed like writes to the
//! [`state`](crate::state).

pub use crate::bindings::stateful::millrace::plugin::timers::Refusal;

use crate::Failure;
#[cfg(target_family = "wasm")]
use crate::bindings::stateful::millrace::plugin::timers as store;
#[cfg(not(target_family = "wasm"))]
use crate::testing::store;

/// Sets a timer that is due at `at_ms`, in milliseconds since the Unix epoch. It replaces a pending
/// timer with the same key.
///
/// # Errors
/// A [`Refusal`] if `at_ms` is not later than the current event, the key is invalid, or a limit is
/// exceeded.
pub fn set(key: &str, at_ms: u64, data: &[u8]) -> Result<(), Refusal> {
    store::set(key, at_ms, data)
}

/// Cancels the timer with this key, if it is pending.
///
/// # Errors
/// A [`Refusal`] if the key is invalid or a limit is exceeded.
pub fn cancel(key: &str) -> Result<(), Refusal> {
    store::cancel(key)
}

/// Lets a plugin use `?` to reject the event when a change to a timer is refused.
impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let (code, detail) = match refusal {
            Refusal::BadKey => (
                "bad_key",
                "a timer's key has 1 to 256 bytes, and no control characters",
            ),
            Refusal::TooLarge => (
                "change_too_large",
                "the event's timers are too many or too large",
            ),
            Refusal::Full => (
                "state_full",
                "the subscription has reached its limit of timers",
            ),
            Refusal::BadTime => (
                "bad_time",
                "a timer must be later than its event, by at most 100 years",
            ),
        };
        Self::reject(code, detail)
    }
}

//! The key-value store of a [`Stateful`](trait@crate::Stateful) plugin.
//!
//! The plugin sees its own writes immediately. They are committed atomically with the event's
//! outputs, and discarded if the event fails, so each event takes effect exactly once, even if the
//! broker crashes.

use std::time::Duration;

pub use crate::bindings::filter::millrace::plugin::types::OldEntry;
pub use crate::bindings::stateful::millrace::plugin::state::{Entry, Refusal};

use crate::Failure;
#[cfg(target_family = "wasm")]
use crate::bindings::stateful::millrace::plugin::state as store;
#[cfg(not(target_family = "wasm"))]
use crate::testing::store;

/// Returns the value of a key, or `None` if the key is missing or has expired.
#[must_use]
pub fn get(key: &str) -> Option<Vec<u8>> {
    store::get(key)
}

/// Returns the values of up to 100 keys, in the order of `keys`. This is faster than calling
/// [`get`] for each key.
#[must_use]
pub fn get_many(keys: &[String]) -> Vec<Option<Vec<u8>>> {
    store::get_many(keys)
}

/// Stores a value that never expires.
///
/// # Errors
/// A [`Refusal`] if the key is invalid or a limit is exceeded.
pub fn put(key: &str, value: &[u8]) -> Result<(), Refusal> {
    store::put(key, value, None)
}

/// Stores a value that expires `ttl` after the current event was accepted.
///
/// # Errors
/// A [`Refusal`] if the key is invalid or a limit is exceeded.
pub fn put_for(key: &str, value: &[u8], ttl: Duration) -> Result<(), Refusal> {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    store::put(key, value, Some(ttl_ms))
}

/// Deletes a key. A missing key is not an error.
///
/// # Errors
/// A [`Refusal`] if the key is invalid or a limit is exceeded.
pub fn delete(key: &str) -> Result<(), Refusal> {
    store::delete(key)
}

/// Adds `number` to a value that is stored as decimal text, and returns the sum. A missing key
/// counts as 0.
///
/// # Errors
/// [`Refusal::NoNumber`] if the stored value is not an integer, and otherwise as [`put`].
pub fn add(key: &str, number: i64) -> Result<i64, Refusal> {
    store::add(key, number)
}

/// Returns the entries whose keys start with `prefix` and sort after `after`, in byte order. A page
/// has at most `limit` entries, and never more than 1,000. Any page may be shorter, so only an
/// empty page marks the end.
#[must_use]
pub fn scan(prefix: &str, after: Option<&str>, limit: u32) -> Vec<Entry> {
    store::scan(prefix, after, limit)
}

impl OldEntry {
    /// Creates an entry that never expires, for use in tests.
    #[must_use]
    pub fn new(key: &str, value: &[u8]) -> Self {
        Self {
            key: key.to_owned(),
            value: value.to_owned(),
            ttl_ms: None,
        }
    }

    /// Copies the entry to the new state, with its remaining lifetime.
    ///
    /// # Errors
    /// A [`Refusal`] if the key is invalid or a limit is exceeded.
    pub fn keep(&self) -> Result<(), Refusal> {
        store::put(&self.key, &self.value, self.ttl_ms)
    }
}

/// Lets a plugin use `?` to reject the event when a write is refused.
impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let (code, detail) = match refusal {
            Refusal::BadKey => ("bad_key", "a key has 1 to 256 bytes"),
            Refusal::TooLarge => (
                "change_too_large",
                "the event changes too much of the state",
            ),
            Refusal::Full => ("state_full", "the subscription remembers as much as it may"),
            Refusal::NoNumber => ("no_number", "the value to add to is no number"),
        };
        Self::reject(code, detail)
    }
}

//! The series of users.

use super::Encoding::Until;
use super::Kind::State;
use super::Unit::Seconds;
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a user.
    UserStats {
        /// The first expiry of its expiring keys in use, in seconds since 1970; 0 without one.
        key_ends,
    }
}

type Row = Metric<UserStats>;

const KEY_SECONDS: &str =
    "Time until the first of the user's keys in use expires; null if none does within 14 days";

impl_stats! { UserStats, "user", [
    ("key_expires_timestamp_seconds", "First expiry of a key in use; 0 if none is within 14 days."),
], [
    Row::new("key_seconds", State, Seconds, Until, |user| user.key_ends, KEY_SECONDS),
    Row::unnamed(State, Seconds, |user| user.key_ends)
        .export("key_expires_timestamp_seconds", "", ""),
]}

//! Limits of versions and their trials.

use super::CONFIG_BYTES_MAX;

/// Most versions that a subscription keeps besides those that its history or its timers name.
pub const OTHER_VERSIONS_KEPT_MAX: usize = 20;

/// Maximum total size of the kept versions, in bytes. Versions that can still run are not dropped.
pub const VERSIONS_BYTES_MAX: usize = 2 * CONFIG_BYTES_MAX;

/// Most versions of a subscription that can have timers at one time.
pub const TIMED_VERSIONS_MAX: usize = 16;

/// Most steps of a trial.
pub const TRIAL_STEPS_MAX: usize = 10;

/// Most topics and subscriptions of one change.
pub const CHANGE_MEMBERS_MAX: usize = 20_000;

/// Most closed changes that an account keeps.
pub const CHANGES_KEPT_MAX: usize = 100;

/// Maximum total size of those, in bytes. The newest change is kept in any case.
pub const CHANGES_KEPT_BYTES_MAX: usize = 32 << 20;

/// Most closed changes of an account that are kept because their events may be retained.
pub const CHANGES_NEEDED_MAX: usize = 5_000;

/// Maximum total size of an account's whole former subscriptions, in bytes.
pub const FORMER_SUBSCRIPTIONS_BYTES_MAX: usize = 32 << 20;

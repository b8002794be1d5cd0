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

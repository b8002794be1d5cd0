//! Variables with which the test harness makes a broker behave alike on every host. They are not
//! settings, and may change in any release.

use std::env;

/// The most cores that the request threads and the number of groups are sized for.
pub(crate) fn cores_max() -> Option<usize> {
    env::var("MILLRACE_TEST_CORES_MAX").ok()?.parse().ok()
}

/// Whether the broker reports its disk as empty, fast and persistent.
pub(crate) fn has_ideal_disk() -> bool {
    env::var_os("MILLRACE_TEST_IDEAL_DISK").is_some()
}

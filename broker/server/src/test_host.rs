//! Variables with which the test harness makes a broker behave alike on every host, and
//! `millrace test` moves its clock. They are not settings, and may change in any release.

use std::env;

use millrace_cli::client::test_clock;
use millrace_model::Timestamp;
use millrace_service::Clock;

/// The most cores that the request threads and the number of groups are sized for.
pub(crate) fn cores_max() -> Option<usize> {
    env::var("MILLRACE_TEST_CORES_MAX").ok()?.parse().ok()
}

/// Whether the broker reports its disk as empty, fast and persistent.
pub(crate) fn has_ideal_disk() -> bool {
    env::var_os("MILLRACE_TEST_IDEAL_DISK").is_some()
}

/// The clock of a broker that `millrace test` has started.
pub(crate) fn clock() -> Option<fn() -> Timestamp> {
    env::var_os(test_clock::VARIABLE)?;
    Some(|| Clock::system().now().plus_ms(test_clock::skipped_ms()))
}

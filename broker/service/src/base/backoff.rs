//! The delay between attempts of a command that was planned for a stale catalog.

use std::time::Duration;

/// The longest wait between two attempts is two to the power of this, in milliseconds.
const WAIT_POWER_MAX: usize = 7;

/// Backs off, so that a change of the catalog can reach this node or the data group: 1, 2, 4 … 128
/// milliseconds.
pub(crate) async fn wait(attempt: usize) {
    tokio::time::sleep(delay(attempt)).await;
}

pub(crate) fn delay(attempt: usize) -> Duration {
    Duration::from_millis(1 << attempt.saturating_sub(1).min(WAIT_POWER_MAX))
}

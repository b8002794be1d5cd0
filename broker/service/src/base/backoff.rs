//! The delay between attempts of a command that was planned for a stale catalog.

use std::time::Duration;

/// The longest wait between two attempts is two to the power of this, in milliseconds.
const WAIT_POWER_MAX: usize = 7;

/// Backs off, so that a change of the catalog can reach this node or the data group: 1, 2, 4 … 128
/// milliseconds.
pub(crate) async fn wait(attempt: usize) {
    let ms = 1 << attempt.saturating_sub(1).min(WAIT_POWER_MAX);
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

//! Aligns the periodic timers of a process. An idle node spends most of its CPU time on waking up,
//! so timers that fire together are much cheaper.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

/// Returns the first multiple of `period` after `at`, counted from an origin that the whole process
/// shares.
#[must_use]
pub fn tick_after(at: Instant, period: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    // Simulated nodes share a process, but no clock.
    let origin = if cfg!(simulation) { at } else { *ORIGIN };
    let nanos_since_tick =
        at.saturating_duration_since(origin).as_nanos() % period.as_nanos().max(1);
    at + (period - Duration::from_nanos(nanos_since_tick as u64))
}

/// Returns the next multiple of `period`.
#[must_use]
pub fn next_tick(period: Duration) -> Instant {
    tick_after(Instant::now(), period)
}

//! When to try again, and when to give up.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};

/// The broker's longest delay, a century. Unlike `Duration::MAX`, it can be added to an instant.
pub(crate) const FOREVER: Duration = Duration::from_secs(3_162_240_000);

/// Whole seconds, rounded up.
pub(crate) fn seconds(duration: Duration) -> u64 {
    let duration = duration.min(FOREVER);
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}

/// The pause after so many failures in a row: from 50 ms up to 2 s, with jitter.
pub(crate) fn backoff(failures: u32) -> Duration {
    let longest = (25_000_u64 << failures.min(7)).min(2_000_000);
    Duration::from_micros(fastrand::u64(longest / 2..=longest))
}

/// The attempts of one request. None starts after the deadline.
pub(crate) struct Retries {
    deadline: Instant,
    failures: u32,
    has_effect: bool,
    pub(crate) in_doubt: bool,
}

impl Retries {
    pub(crate) fn until(deadline: Instant, has_effect: bool) -> Self {
        Self {
            deadline,
            failures: 0,
            has_effect,
            in_doubt: false,
        }
    }

    /// Waits until the next attempt is due, or returns the final error.
    pub(crate) async fn after(&mut self, error: &Error) -> Result<()> {
        self.in_doubt |= error.in_doubt && self.has_effect;
        self.failures = self.failures.saturating_add(1);
        let pause = backoff(self.failures).max(error.pause());
        if error.is_transient && Instant::now() + pause < self.deadline {
            sleep(pause).await;
            // A suspended process may wake up after the broker has forgotten the request.
            if Instant::now() < self.deadline {
                return Ok(());
            }
        }
        Err(error.clone().unknown_if(self.in_doubt))
    }
}

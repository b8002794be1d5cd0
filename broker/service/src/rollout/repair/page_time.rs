//! [`PageTime`]: when a page of a redo has compared events for long enough.

use std::time::Duration;

use tokio::time::Instant;

use crate::messaging::scan::SCAN_TIME;

/// The slowest event does not count. Each step starts new plugin instances, and their setup alone
/// could otherwise end every step after one event.
pub(super) struct PageTime {
    began: Instant,
    checked_at: Instant,
    slowest: Duration,
}

impl PageTime {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            began: now,
            checked_at: now,
            slowest: Duration::ZERO,
        }
    }

    /// Whether the page should end. Call this before each event.
    pub(super) fn is_over(&mut self, now: Instant) -> bool {
        self.slowest = self.slowest.max(now - self.checked_at);
        self.checked_at = now;
        now - self.began >= SCAN_TIME + self.slowest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_setup_leaves_a_page_its_time() {
        let start = Instant::now();
        let mut time = PageTime::new(start);

        let checks = [0, 1, 2_000, 2_400, 2_500].map(|ms| start + Duration::from_millis(ms));

        let are_over = checks.map(|now| time.is_over(now));
        assert_eq!(are_over, [false, false, false, false, true]);
    }
}

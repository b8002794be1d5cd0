//! Slows a worker's receives while every call fails, so that it uses up few attempts.

use tokio::time::Instant;

use crate::retry::backoff;

/// How many messages must fail in a row.
const FAILURES_MIN: usize = 10;

/// A retry that fails again may be a bad message, which must not hold up the good ones behind it.
const RETRY_PAUSE_LEVEL: u32 = 3;

#[derive(Default)]
pub(super) struct Pace {
    failed_in_a_row: usize,
    /// Whether the latest failed call had no message on its first attempt.
    was_retry: bool,
    pauses: u32,
    pause_ends: Option<Instant>,
}

impl Pace {
    pub(super) fn is_slow(&self) -> bool {
        self.failed_in_a_row >= FAILURES_MIN
    }

    /// Records a failed call, and tells whether that begins a slow period.
    pub(super) fn record_failure(&mut self, messages: usize, is_retry: bool) -> bool {
        let was_slow = self.is_slow();
        self.was_retry = is_retry;
        self.failed_in_a_row = self.failed_in_a_row.saturating_add(messages);
        self.is_slow() && !was_slow
    }

    pub(super) fn restore(&mut self) {
        *self = Self::default();
    }

    /// When the next receive may leave. The first question since the last one begins the pause.
    pub(super) fn next_receive(&mut self, now: Instant) -> Instant {
        if !self.is_slow() {
            return now;
        }

        *self.pause_ends.get_or_insert_with(|| {
            self.pauses = self.pauses.saturating_add(1);
            if self.was_retry {
                now + backoff(self.pauses.min(RETRY_PAUSE_LEVEL))
            } else {
                now + backoff(self.pauses)
            }
        })
    }

    pub(super) fn record_receive(&mut self) {
        self.pause_ends = None;
    }
}

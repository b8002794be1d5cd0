//! [`Isolation`]: limits the calls that are repeated to separate bad events from good ones.

use std::time::Duration;

/// Most events in a row that fail alone in one run, and most events that it retries.
const ISOLATION_CALLS_MAX: u32 = 512;

/// The remaining budget for running events again: to find the bad events of a batch, or because a
/// plugin asks for a retry.
pub(crate) struct Isolation {
    time_left: Duration,
    calls_left: u32,
}

impl Isolation {
    /// A budget with this running time.
    pub(crate) fn new(time_left: Duration) -> Self {
        Self {
            time_left,
            calls_left: ISOLATION_CALLS_MAX,
        }
    }

    /// Charges a call that ran for `time`.
    pub(crate) fn spend(&mut self, time: Duration) {
        self.time_left = self.time_left.saturating_sub(time);
        self.calls_left = self.calls_left.saturating_sub(1);
    }

    /// Whether any budget is left.
    pub(crate) fn goes_on(&self) -> bool {
        self.calls_left > 0 && !self.time_left.is_zero()
    }
}

//! Whether a batch waits for the callers that have just got their results.
//!
//! Callers that each await their result otherwise form two groups, which take turns and each fill
//! half a request.

use std::time::Duration;

/// The timer rounds this up to its next tick.
pub(crate) const LINGER: Duration = Duration::from_millis(1);

/// After a miss, batches leave at once for a while, so that bursts rarely pay for the wait.
#[derive(Clone, Copy, Default)]
pub(crate) struct Linger {
    misses: u32,
    /// How many more responses are followed by no wait.
    skips: u32,
}

impl Linger {
    /// Whether to wait after a response for several events.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = self.skips == 0;
        self.skips = self.skips.saturating_sub(1);
        is_due
    }

    pub(crate) fn record(&mut self, is_hit: bool) {
        if is_hit {
            self.misses = 0;
        } else {
            self.skips = 1 << self.misses;
            self.misses = (self.misses + 1).min(6);
        }
    }

    pub(crate) fn has_missed(self) -> bool {
        self.misses > 0
    }
}

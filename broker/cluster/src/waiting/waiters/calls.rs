//! Counts the receives of a queue, and detects stuck receivers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::observe::metric::ReceiverStats;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A receiver is woken within milliseconds when messages are ready. One that waits this long is
/// stuck.
const STUCK_MIN: Duration = Duration::from_secs(30);

/// Counts of a queue's receives that this node has completed.
#[derive(Debug, Default)]
pub(super) struct Calls {
    receives: AtomicU64,
    batch_receives: AtomicU64,
    empty_receives: AtomicU64,
    batch_empty_receives: AtomicU64,
    /// Since when every check has found receivers waiting while messages were ready, and how many
    /// receives had been served at that time.
    in_vain: Mutex<Option<(Instant, u64)>>,
    /// Whether the queue was submitted to the size-limited list that other nodes read.
    pub(super) is_listed: AtomicBool,
}

impl Calls {
    /// Counts a receive that wanted up to `max` messages.
    pub(super) fn count(&self, max: u32, is_empty: bool) {
        let is_batch = max > 1;
        self.receives.fetch_add(1, Ordering::Relaxed);
        if is_batch {
            self.batch_receives.fetch_add(1, Ordering::Relaxed);
        }
        if is_empty {
            self.empty_receives.fetch_add(1, Ordering::Relaxed);
        }
        if is_empty && is_batch {
            self.batch_empty_receives.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The receiver stats, given `waiting` receivers and `free` receivable messages.
    pub(super) fn stats(&self, waiting: u64, free: u64) -> ReceiverStats {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let receives = read(&self.receives);
        let empty_receives = read(&self.empty_receives);
        let served = receives.saturating_sub(empty_receives);
        ReceiverStats {
            receives,
            batch_receives: read(&self.batch_receives),
            empty_receives,
            batch_empty_receives: read(&self.batch_empty_receives),
            waiting,
            stuck: self.is_stuck(waiting > 0 && free > 0, served).into(),
            ..ReceiverStats::default()
        }
    }

    /// Whether receivers have waited for [`STUCK_MIN`] while messages were ready, and none got any.
    fn is_stuck(&self, waits_despite_messages: bool, served: u64) -> bool {
        let mut in_vain = self.in_vain.lock();
        *in_vain = in_vain.filter(|(_, before)| waits_despite_messages && *before == served);
        if waits_despite_messages {
            let (since, _) = in_vain.get_or_insert_with(|| (Instant::now(), served));
            return since.elapsed() >= STUCK_MIN;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_queue_is_stuck_when_receivers_wait_beside_ready_messages() {
        let calls = Calls::default();
        let mut seen = Vec::new();
        for second in 0..100 {
            // One receiver always waits, and messages are ready during two periods.
            let free = u64::from((10..45).contains(&second) || second >= 50);
            if second >= 50 && second % 20 == 0 {
                calls.count(1, false);
            }
            if calls.stats(1, free).stuck == 1 {
                seen.push(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(seen, [40, 41, 42, 43, 44]);
    }

    #[test]
    fn batch_receives_are_counted_separately() {
        let calls = Calls::default();
        for (max, is_empty) in [(1, false), (1, true), (10, false), (10, true), (10, true)] {
            calls.count(max, is_empty);
        }
        let expected = ReceiverStats {
            receives: 5,
            batch_receives: 3,
            empty_receives: 3,
            batch_empty_receives: 2,
            ..ReceiverStats::default()
        };
        assert_eq!(calls.stats(0, 7), expected);
    }
}

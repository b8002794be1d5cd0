//! The publish and ack counters that all connections of a run share.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Counters of a run. A delivery is one event in one queue.
///
/// `acked` can briefly exceed `published`, because a delivery may be acknowledged before its
/// publisher counts it.
#[derive(Debug)]
pub(super) struct Progress {
    began: Instant,
    /// Publishers pause at this number of unacknowledged deliveries.
    in_flight_max: u64,
    /// The number of publishers that are still running.
    publishers: AtomicUsize,
    published: AtomicU64,
    acked: AtomicU64,
    /// Nanoseconds from the beginning to the last ack.
    last_ack: AtomicU64,
    stopped: AtomicBool,
}

impl Progress {
    pub(super) fn new(publishers: usize, in_flight_max: u64) -> Self {
        Self {
            began: Instant::now(),
            in_flight_max,
            publishers: AtomicUsize::new(publishers),
            published: AtomicU64::new(0),
            acked: AtomicU64::new(0),
            last_ack: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
        }
    }

    /// Converts `time` to an event timestamp, in nanoseconds since the start of the run.
    pub(super) fn stamp(&self, time: Instant) -> u64 {
        u64::try_from(time.saturating_duration_since(self.began).as_nanos()).unwrap_or(u64::MAX)
    }

    pub(super) fn record_published(&self, deliveries: u64) {
        self.published.fetch_add(deliveries, Ordering::SeqCst);
    }

    pub(super) fn record_acked(&self, deliveries: u64) {
        self.last_ack
            .fetch_max(self.stamp(Instant::now()), Ordering::SeqCst);
        self.acked.fetch_add(deliveries, Ordering::SeqCst);
    }

    pub(super) fn publisher_ended(&self) {
        self.publishers.fetch_sub(1, Ordering::SeqCst);
    }

    pub(super) fn acked(&self) -> u64 {
        self.acked.load(Ordering::SeqCst)
    }

    /// Returns the number of published deliveries that are not yet acknowledged.
    pub(super) fn in_flight(&self) -> u64 {
        self.published
            .load(Ordering::SeqCst)
            .saturating_sub(self.acked())
    }

    pub(super) fn is_at_in_flight_limit(&self) -> bool {
        self.in_flight() >= self.in_flight_max
    }

    pub(super) fn are_publishers_done(&self) -> bool {
        self.publishers.load(Ordering::SeqCst) == 0
    }

    pub(super) fn is_complete(&self) -> bool {
        self.are_publishers_done() && self.in_flight() == 0
    }

    /// Returns the time from the start of the run to the last ack.
    pub(super) fn last_ack(&self) -> Duration {
        Duration::from_nanos(self.last_ack.load(Ordering::SeqCst))
    }

    /// Signals the receivers to stop.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_completes_after_the_last_publisher_and_ack() {
        let progress = Progress::new(1, 10);
        progress.record_published(10);
        assert!(progress.is_at_in_flight_limit() && !progress.is_complete());
        progress.record_acked(10);
        assert!(!progress.is_complete(), "a publisher is still there");
        progress.publisher_ended();
        assert!(progress.is_complete() && progress.last_ack() > Duration::ZERO);
    }
}

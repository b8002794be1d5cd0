//! Histograms of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The upper bounds of the buckets, in microseconds; the last bucket has none.
const BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    5_000_000, 30_000_000,
];

/// A histogram of durations. Counting one is two relaxed additions, without the lock that the
/// histogram of prometheus-client has.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_ns: AtomicU64,
}

/// A snapshot of a histogram, for Prometheus.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The sum of all durations, in seconds.
    pub sum: f64,
    /// The number of durations.
    pub count: u64,
    /// The upper bound of each bucket in seconds, and its non-cumulative count. The last bound is
    /// infinity: readers reject a histogram without it.
    pub buckets: Vec<(f64, u64)>,
}

/// The count and total duration of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// The count.
    pub count: u64,
    /// The time, in microseconds.
    pub micros: u64,
}

impl Spent {
    /// The mean duration since `before`, in microseconds; 0 if there was none.
    #[must_use]
    pub fn mean_since(self, before: Self) -> u64 {
        let count = self.count.saturating_sub(before.count);
        self.micros.saturating_sub(before.micros) / count.max(1)
    }
}

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, took: Duration) {
        let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| bound * 1_000 < ns);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_ns.fetch_add(ns, Ordering::Relaxed);
    }

    /// The count and sum of the durations.
    #[must_use]
    pub fn spent(&self) -> Spent {
        Spent {
            count: self.counts().sum(),
            micros: self.sum_ns.load(Ordering::Relaxed) / 1_000,
        }
    }

    /// The sum, the count and the buckets.
    #[must_use]
    pub fn read(&self) -> Reading {
        let ends = BOUNDS_US.map(|us| Duration::from_micros(us).as_secs_f64());
        let ends = ends.into_iter().chain([f64::INFINITY]);
        let buckets: Vec<_> = ends.zip(self.counts()).collect();
        Reading {
            sum: Duration::from_nanos(self.sum_ns.load(Ordering::Relaxed)).as_secs_f64(),
            count: buckets.iter().map(|(_, count)| count).sum(),
            buckets,
        }
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.buckets
            .iter()
            .map(|count| count.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_is_in_the_bucket_that_ends_at_it_or_above() {
        let histogram = Histogram::default();
        let before = histogram.spent();
        for us in [100, 101, 250, 40_000_000] {
            histogram.observe(Duration::from_micros(us));
        }
        let read = histogram.read();
        assert_eq!((read.count, read.sum), (4, 40.000_451));
        assert_eq!(read.buckets[..3], [(0.0001, 1), (0.00025, 2), (0.0005, 0)]);
        assert_eq!(read.buckets.last(), Some(&(f64::INFINITY, 1)));
        let spent = histogram.spent();
        assert_eq!(spent.mean_since(before), 10_000_112);
        assert_eq!(spent.mean_since(spent), 0);
    }
}

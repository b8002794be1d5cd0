//! The metrics of the log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::observe::histogram::Histogram;
use parking_lot::Mutex;

use crate::clock::Instant;

/// Counters and gauges of one log; read them with [`LogMetrics::read`].
#[derive(Debug, Default)]
pub struct LogMetrics {
    pub(crate) syncs: Histogram,
    writing_since: Mutex<Option<Instant>>,
    pub(crate) batches: AtomicU64,
    pub(crate) records: AtomicU64,
    pub(crate) bytes_written: AtomicU64,
    pub(crate) segments_live: AtomicU64,
    pub(crate) segments_free: AtomicU64,
    pub(crate) segments_recycled: AtomicU64,
    pub(crate) cache_bytes: AtomicU64,
    pub(crate) queue_bytes: AtomicU64,
    pub(crate) disk_reads: AtomicU64,
    pub(crate) disk_bytes_read: AtomicU64,
}

/// A copy of the current values of [`LogMetrics`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Operations (appends, votes, truncations, purges) that were made durable.
    pub batches: u64,
    /// Records written.
    pub records: u64,
    /// Bytes written to segments, excluding the zeroing of spare segments.
    pub bytes_written: u64,
    /// Segments in use, the active one included.
    pub segments_live: u64,
    /// Spare segments, either zeroed or recycled.
    pub segments_free: u64,
    /// Segments recycled since the log was opened.
    pub segments_recycled: u64,
    /// Bytes of bodies in memory.
    pub cache_bytes: u64,
    /// Bytes in the write queue.
    pub queue_bytes: u64,
    /// Reads that missed the cache.
    pub disk_reads: u64,
    /// Bytes returned by reads that missed the cache.
    pub disk_bytes_read: u64,
}

impl LogMetrics {
    /// Returns the durations of fdatasync calls on segments.
    pub fn syncs(&self) -> &Histogram {
        &self.syncs
    }

    /// Returns how long the current write has taken so far, or zero if the writer is idle.
    pub fn writing_for(&self) -> Duration {
        let since = *self.writing_since.lock();
        since.map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn set_writing(&self, is_writing: bool) {
        *self.writing_since.lock() = is_writing.then(Instant::now);
    }

    /// Reads all metrics. Each value is read atomically, but they may be from different moments.
    pub fn read(&self) -> LogStats {
        let get = |value: &AtomicU64| value.load(Ordering::Relaxed);
        LogStats {
            batches: get(&self.batches),
            records: get(&self.records),
            bytes_written: get(&self.bytes_written),
            segments_live: get(&self.segments_live),
            segments_free: get(&self.segments_free),
            segments_recycled: get(&self.segments_recycled),
            cache_bytes: get(&self.cache_bytes),
            queue_bytes: get(&self.queue_bytes),
            disk_reads: get(&self.disk_reads),
            disk_bytes_read: get(&self.disk_bytes_read),
        }
    }
}

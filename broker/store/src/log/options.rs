//! What can be set about a log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::log::LogError;

/// Called with the time of each fdatasync, on the writer thread: must be quick.
pub type SyncObserver = Arc<dyn Fn(Duration) + Send + Sync>;

/// What can be set about a log. `LogOptions::default()` is for production; tests make segments
/// small.
#[derive(Clone)]
pub struct LogOptions {
    /// Size of a segment file, 64 MiB. A log written with one size is read with any other.
    pub segment_bytes: u32,
    /// Size of the first segment and of the spare beside it, 8 MiB: a log that is hardly used takes
    /// little room. Once half of a segment is full, or an entry does not fit, spares have the size
    /// that `segment_bytes` says, and all segments after these. More than `segment_bytes` counts as
    /// that.
    pub first_segment_bytes: u32,
    /// Pre-zeroed segments kept ready beside the active one, 2. One of them is the reserve that
    /// small commands may still use when the disk is full, so at least 1.
    pub spare_segments: usize,
    /// Unused segment files kept for reuse, 4; others are removed unless they are reserved.
    /// At least `spare_segments`.
    pub free_segments_max: usize,
    /// Room on the disk that the log leaves to others when it takes a further segment, 128 MiB.
    /// With less, the disk is full as far as the log goes.
    pub disk_reserve_bytes: u64,
    /// How long unused segments beyond `spare_segments` are kept once nothing happens, 30 s.
    pub idle_after: Duration,
    /// Most segment files, live and free together; reaching it is the same as a full disk. None:
    /// what the disk takes.
    pub segments_max: Option<usize>,
    /// Bytes of recent bodies kept in memory, 32 MiB. What is not yet on disk is kept beyond it.
    pub cache_bytes: usize,
    /// Bytes waiting for the writer before an append blocks its caller, 64 MiB.
    pub queue_bytes: usize,
    /// How often allocating a segment is tried again while the disk is full, 1 s.
    pub full_retry: Duration,
    /// The bytes of the newest segments that an opening reads and verifies; by default all. It
    /// takes older ones from their outlines, and leaves them to [`Log::verify_more`](super::Log).
    pub opening_read_bytes: Option<u64>,
    /// Sees the time of each fdatasync, for a histogram.
    pub on_sync: Option<SyncObserver>,
    /// For tests on a disk that others use too: its size is reported as its free space, and its
    /// writes as fast. A disk without space is still full.
    pub reports_ideal_disk: bool,
    /// For salvage: makes what stands in for a payload of this length that cannot be read.
    pub substitute: Option<fn(u32) -> bytes::Bytes>,
}

impl LogOptions {
    /// The smallest segment that has room for a record and the bookkeeping around it, in bytes.
    pub const SEGMENT_BYTES_MIN: u32 = 64 << 10;
    /// The largest segment, in bytes: offsets are 32 bits wide.
    pub const SEGMENT_BYTES_MAX: u32 = 1 << 30;

    /// The largest body of an entry, in bytes: three quarters of a segment, the rest is left to
    /// bookkeeping.
    pub const fn body_bytes_max(&self) -> usize {
        (self.segment_bytes / 4 * 3) as usize
    }

    /// The space that a copy leaves to receives and acks.
    pub fn settlement_bytes(&self) -> u64 {
        u64::from(self.first_bytes() / 2)
    }

    /// The duration to report for a sync that `took` so long.
    pub(crate) fn reported_sync(&self, took: Duration) -> Duration {
        match self.reports_ideal_disk {
            true => took.min(Duration::from_millis(1)),
            false => took,
        }
    }

    /// The bytes of sealed segments that an opening reads, beside an active one of this size.
    pub(crate) fn sealed_bytes_read(&self, active_bytes: u32) -> Option<u64> {
        Some(self.opening_read_bytes?.saturating_sub(active_bytes.into()))
    }

    /// Bytes of the first segment.
    pub(crate) fn first_bytes(&self) -> u32 {
        self.first_segment_bytes.min(self.segment_bytes)
    }

    pub(crate) fn check(&self) -> Result<(), LogError> {
        let sizes = Self::SEGMENT_BYTES_MIN..=Self::SEGMENT_BYTES_MAX;
        let is_size = |bytes: u32| sizes.contains(&bytes) && bytes.is_multiple_of(4096);
        if ![self.segment_bytes, self.first_segment_bytes]
            .into_iter()
            .all(is_size)
        {
            return Err(LogError::Options(
                "the sizes of segments must be multiples of 4096 from 64 KiB to 1 GiB",
            ));
        }
        if self.spare_segments == 0 || self.free_segments_max < self.spare_segments {
            return Err(LogError::Options(
                "1 <= spare_segments <= free_segments_max must hold",
            ));
        }
        Ok(())
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            first_segment_bytes: 8 << 20,
            spare_segments: 2,
            free_segments_max: 4,
            disk_reserve_bytes: 128 << 20,
            idle_after: Duration::from_secs(30),
            segments_max: None,
            cache_bytes: 32 << 20,
            queue_bytes: 64 << 20,
            full_retry: Duration::from_secs(1),
            opening_read_bytes: None,
            on_sync: None,
            reports_ideal_disk: false,
            substitute: None,
        }
    }
}

impl fmt::Debug for LogOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogOptions")
            .field("segment_bytes", &self.segment_bytes)
            .field("first_segment_bytes", &self.first_segment_bytes)
            .field("spare_segments", &self.spare_segments)
            .field("free_segments_max", &self.free_segments_max)
            .field("segments_max", &self.segments_max)
            .field("cache_bytes", &self.cache_bytes)
            .field("queue_bytes", &self.queue_bytes)
            .finish_non_exhaustive()
    }
}

//! The options of the log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::log::LogError;

/// Called with the duration of each fdatasync. Runs on the writer thread, so it must be fast.
pub type SyncObserver = Arc<dyn Fn(Duration) + Send + Sync>;

/// The options of the log. The defaults are for production. Tests use smaller segments.
#[derive(Clone)]
pub struct LogOptions {
    /// The size of a segment file, 64 MiB. Existing segments of other sizes stay readable.
    pub segment_bytes: u32,
    /// The size of the first segment and of its spare, 8 MiB, so that a rarely used log needs
    /// little space. Once a segment is half full or an entry does not fit, new segments have
    /// `segment_bytes`. Capped at `segment_bytes`.
    pub first_segment_bytes: u32,
    /// The number of zeroed segments to keep ready, 2. Must be at least 1, because one is the
    /// reserve for small commands when the disk is full.
    pub spare_segments: usize,
    /// Unused segment files kept for reuse, 4; others are removed unless they are reserved.
    /// At least `spare_segments`.
    pub free_segments_max: usize,
    /// The free disk space that must remain after allocating a segment, 128 MiB. With less, the log
    /// treats the disk as full.
    pub disk_reserve_bytes: u64,
    /// How long an idle log keeps unused segments beyond `spare_segments`, 30 s.
    pub idle_after: Duration,
    /// The maximum number of segment files, live and spare. Reaching it counts as a full disk. By
    /// default there is no limit.
    pub segments_max: Option<usize>,
    /// The cache budget for recent bodies, 32 MiB. Unsynced entries stay cached even beyond it.
    pub cache_bytes: usize,
    /// The size of the write queue at which appends block, 64 MiB.
    pub queue_bytes: usize,
    /// The interval between attempts to allocate a segment while the disk is full, 1 s.
    pub full_retry: Duration,
    /// How many bytes of the newest segments are read and verified at startup; by default all.
    /// Older segments are loaded from their outlines, and verified later by
    /// [`Log::verify_more`](super::Log).
    pub opening_read_bytes: Option<u64>,
    /// Whether the log opens although the bodies of entries are damaged, because other nodes have
    /// copies of them. By default it does not.
    pub opens_damaged: bool,
    /// Receives the duration of each fdatasync, for a histogram.
    pub on_sync: Option<SyncObserver>,
    /// For tests on a shared disk: reports the free space as the disk's size, and all writes as
    /// fast. A disk without space is still reported as full.
    pub reports_ideal_disk: bool,
    /// For salvage: builds a replacement of the given length for an unreadable payload.
    pub substitute: Option<fn(u32) -> bytes::Bytes>,
}

impl LogOptions {
    /// The smallest allowed segment, in bytes. It fits a record, checkpoints and the end record.
    pub const SEGMENT_BYTES_MIN: u32 = 64 << 10;
    /// The largest segment, in bytes: offsets are 32 bits wide.
    pub const SEGMENT_BYTES_MAX: u32 = 1 << 30;

    /// Returns the size limit of an entry's body: three quarters of a segment. The rest is left for
    /// headers and checkpoints.
    pub const fn body_bytes_max(&self) -> usize {
        (self.segment_bytes / 4 * 3) as usize
    }

    /// Returns the bytes of spare segments that reservations must leave for receives and acks.
    pub fn settlement_bytes(&self) -> u64 {
        u64::from(self.first_bytes() / 2)
    }

    /// Returns the duration to report for a sync whose real duration is `took`.
    pub(crate) fn reported_sync(&self, took: Duration) -> Duration {
        if self.reports_ideal_disk {
            took.min(Duration::from_millis(1))
        } else {
            took
        }
    }

    /// Returns how many bytes of sealed segments are read at startup, given the size of the active
    /// segment.
    pub(crate) fn sealed_bytes_read(&self, active_bytes: u32) -> Option<u64> {
        Some(self.opening_read_bytes?.saturating_sub(active_bytes.into()))
    }

    /// Returns the effective size of the first segment.
    pub(crate) fn first_bytes(&self) -> u32 {
        self.first_segment_bytes.min(self.segment_bytes)
    }

    pub(crate) fn check(&self) -> Result<(), LogError> {
        let sizes = Self::SEGMENT_BYTES_MIN..=Self::SEGMENT_BYTES_MAX;
        let is_size = |bytes: u32| sizes.contains(&bytes) && bytes.is_multiple_of(4096);
        if !is_size(self.segment_bytes) || !is_size(self.first_segment_bytes) {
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
            opens_damaged: false,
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

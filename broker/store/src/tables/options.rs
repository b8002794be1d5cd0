//! The options of the tables. A group's changed rows collect in memory, in an *overlay*, until the
//! flusher thread writes them to fjall, the store on disk.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::Fault;

use crate::refs::Segments;

/// The options of the tables. [`TableOptions::new`] returns the production values. Tests use
/// smaller ones.
#[derive(Clone)]
pub struct TableOptions {
    /// The log of the node.
    pub segments: Arc<dyn Segments>,
    /// The size at which a group's overlay is flushed, 8 MiB. It determines nearly all memory use
    /// of the tables, through the rows in flight, fjall's batch and its memtables. A burst of new
    /// rows peaks at about 110 MiB, and the peak is proportional to this value.
    pub flush_bytes: usize,
    /// The size of a group's overlay at which its apply thread waits for the flusher, 16 MiB. At
    /// least `flush_bytes`.
    pub flush_bytes_max: usize,
    /// Age after which rows in memory are written to fjall, 1 s.
    pub flush_age: Duration,
    /// The bytes of applied log entries that trigger a sync, 64 MiB.
    pub sync_log_bytes: u64,
    /// Age after which rows that are in fjall are synced, 10 s.
    pub sync_age: Duration,
    /// Off only for salvage, where rows may refer to lost payloads. No payload is freed then.
    pub counts_references: bool,
    /// The minimum time between two syncs, unless a caller is waiting for one, 2 s.
    pub sync_pause: Duration,
    /// fjall's block cache, 16 MiB.
    pub cache_bytes: u64,
    /// fjall's memtable of one group, 16 MiB.
    pub memtable_bytes: u64,
    /// The disk space reserved for the tables, so that receives and acks continue on a full disk,
    /// 96 MiB. Only 40 MiB are reserved while the tables hold less than 8 MiB.
    pub reserve_bytes: u64,
}

impl TableOptions {
    /// Returns the default options, with `segments` as the log.
    pub fn new(segments: Arc<dyn Segments>) -> Self {
        Self {
            segments,
            counts_references: true,
            flush_bytes: 8 << 20,
            flush_bytes_max: 16 << 20,
            flush_age: Duration::from_secs(1),
            sync_log_bytes: 64 << 20,
            sync_age: Duration::from_secs(10),
            sync_pause: Duration::from_secs(2),
            cache_bytes: 16 << 20,
            memtable_bytes: 16 << 20,
            reserve_bytes: 96 << 20,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Fault> {
        if self.flush_bytes <= self.flush_bytes_max {
            return Ok(());
        }
        let reason = "flush_bytes <= flush_bytes_max must hold";
        Err(Fault::new("open tables", reason))
    }
}

impl fmt::Debug for TableOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableOptions")
            .field("flush_bytes", &self.flush_bytes)
            .field("flush_bytes_max", &self.flush_bytes_max)
            .field("flush_age", &self.flush_age)
            .field("sync_log_bytes", &self.sync_log_bytes)
            .field("sync_age", &self.sync_age)
            .field("sync_pause", &self.sync_pause)
            .field("cache_bytes", &self.cache_bytes)
            .field("memtable_bytes", &self.memtable_bytes)
            .field("reserve_bytes", &self.reserve_bytes)
            .finish_non_exhaustive()
    }
}

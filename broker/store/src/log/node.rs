//! [`Log`]: opens and closes the log of a node, and reports its disk use.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_model::admin::health::Shortfall;
use millrace_model::admin::layout::Disk;
use millrace_model::{Fault, GroupId};

use crate::disk;
use crate::log::op::Action;
use crate::log::shared::{Shared, call_all};
use crate::log::threads::Threads;
use crate::log::{
    GroupLog, LogDamage, LogError, LogMetrics, LogOffset, LogOptions, SegmentId, recovery, salvage,
};

/// The minimum number of segments that should fit into the free disk space.
const FREE_SEGMENTS_MIN: u64 = 4;

/// The most free space that any disk should need. A node that writes 200 MB/s fills 2 GiB in ten
/// seconds.
const FREE_BYTES_TARGET_MAX: u64 = 2 << 30;

/// The log of a node, shared by all its groups. Dropping it closes it. Call [`Log::close`] to get
/// the result.
pub struct Log {
    shared: Arc<Shared>,
    is_new: bool,
    opened_at: LogOffset,
    threads: Mutex<Option<Threads>>,
    /// Keeps other processes out until the log is closed.
    lock: recovery::Lock,
}

/// The space that the log can use without allocating another segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Bytes left in the active segment and in the spare segments.
    pub free_bytes: u64,
    /// The part of `free_bytes` that is set aside for copies of topics and queues that move between
    /// groups.
    pub reserved_bytes: u64,
    /// Whether no further segment can be allocated. Requests that add payloads must then be refused
    /// (507 `storage_full`), while acks, receives and votes use the reserve. Clears when space is
    /// freed.
    pub full: bool,
}

/// The usage of a live segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentUse {
    /// The segment's number.
    pub id: SegmentId,
    /// Bytes of records in it.
    pub bytes: u64,
    /// How many groups still need it: for entries, or for payloads that their tables refer to.
    pub needed_by: usize,
    /// Whether it is the segment being written.
    pub active: bool,
}

impl Log {
    /// The file in its directory that an open log locks exclusively.
    pub const LOCK_FILE: &str = recovery::LOCK;

    /// Opens the log in `dir`, or creates it and its directory, and starts the writer thread.
    /// Blocks while it verifies segments ([`LogOptions::opening_read_bytes`]).
    ///
    /// # Errors
    /// - `Damage`: a record that was durable is unreadable.
    /// - `Lost`: the log ends before the watermark.
    /// - `InUse`: another process has the log open.
    /// - `Io`: a system call failed, or there is no space for the first segment.
    /// - `Options`: the options are invalid.
    pub fn open(dir: impl AsRef<Path>, options: LogOptions) -> Result<Self, LogError> {
        options.check()?;
        let dir = dir.as_ref();
        let lock = recovery::lock(dir)?;
        let recovered = recovery::open(dir, &options)?;
        Self::start(dir, options, lock, recovered)
    }

    /// Opens a damaged log, which may then have gaps. This modifies the files, so use it on a copy.
    ///
    /// # Errors
    /// `InUse`, `Io`, `Options`, `Newer`.
    pub fn salvage(dir: &Path, options: LogOptions) -> Result<(Self, LogDamage), LogError> {
        options.check()?;
        let lock = recovery::lock(dir)?;
        let (recovered, damage) = salvage::open(dir, &options)?;
        Ok((Self::start(dir, options, lock, recovered)?, damage))
    }

    fn start(
        dir: &Path,
        options: LogOptions,
        lock: recovery::Lock,
        recovered: recovery::RecoveredLog,
    ) -> Result<Self, LogError> {
        let active_left = recovered.cursor.tail.left();
        let opened_at = recovered.state.synced;
        let shared = Arc::new(Shared::new(dir.to_path_buf(), options, recovered.state));
        shared.publish_space(&shared.lock(), active_left);
        let threads = Threads::start(&shared, recovered.cursor, recovered.spare_number)?;
        Ok(Self {
            shared,
            is_new: recovered.is_new,
            opened_at,
            threads: Mutex::new(Some(threads)),
            lock,
        })
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Returns whether another process has the log in `dir` open. Modifies no files.
    #[must_use]
    pub fn is_in_use(dir: &Path) -> bool {
        dir.join(recovery::LOCK).is_file() && matches!(recovery::lock(dir), Err(LogError::InUse(_)))
    }

    /// Returns whether [`Log::open`] created a new log. If the node's tables have applied entries,
    /// a new log means that data was lost.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns where the log ended when it was opened.
    pub fn opened_at(&self) -> LogOffset {
        self.opened_at
    }

    /// Returns how far the log is durable. It never opens at an earlier place, unless its files
    /// were replaced with older copies.
    pub fn synced(&self) -> LogOffset {
        self.shared.lock().synced
    }

    /// Causes a sync if the writer is idle, so that the metrics show how fast the disk is now.
    pub fn probe_disk(&self) {
        let mut state = self.shared.lock();
        if state.queue.is_empty() && !self.space().full {
            state.submit(GroupId::CATALOG, Action::Probe, 0, None);
            self.shared.work.notify_all();
        }
    }

    /// Returns the groups that have ever written to this log, in order.
    pub fn groups(&self) -> Vec<GroupId> {
        self.shared.lock().groups.keys().copied().collect()
    }

    /// Returns the log of `group`, which is empty if the group has never written.
    pub fn group(&self, group: GroupId) -> GroupLog {
        GroupLog::new(Arc::clone(&self.shared), group)
    }

    /// Returns the free space in existing segments. Takes no lock.
    pub fn space(&self) -> Space {
        self.shared.space()
    }

    /// Deletes a spare segment to make space for other files, unless it is reserved.
    pub fn release_spare(&self) {
        self.shared.release_spare();
    }

    /// Returns the used share of the log's disk, in millionths. Spare segments count as free.
    ///
    /// # Errors
    /// The disk cannot be queried.
    pub fn disk_used(&self) -> Result<u64, Fault> {
        let Disk { size, free } = self.disk()?;
        let used = u128::from(size.saturating_sub(free)) * 1_000_000 / u128::from(size.max(1));
        Ok(u64::try_from(used).expect("at most a million"))
    }

    /// Returns the size and free space of the log's disk. Spare segments count as free.
    ///
    /// # Errors
    /// The disk cannot be queried.
    pub fn disk(&self) -> Result<Disk, Fault> {
        let stat = disk::statvfs(&self.shared.dir);
        let stat = stat.map_err(|error| Fault::new("check free space for the log", error))?;
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        let free = free.saturating_add(self.space().free_bytes);
        let size = if self.shared.options.reports_ideal_disk {
            free
        } else {
            stat.f_blocks.saturating_mul(stat.f_frsize)
        };
        Ok(Disk { size, free })
    }

    /// Returns how many more bytes must be free for the log to keep growing for a while without
    /// refusing writes.
    ///
    /// # Errors
    /// The disk cannot be queried.
    pub fn shortfall(&self) -> Result<Shortfall, Fault> {
        self.shortfall_after(0)
    }

    /// Returns the [`Self::shortfall`] once other files have taken `bytes` more.
    pub(crate) fn shortfall_after(&self, bytes: u64) -> Result<Shortfall, Fault> {
        let Disk { size, free } = self.disk()?;
        let minimum_bytes = self.reserve_with(FREE_SEGMENTS_MIN);
        let target = (size / 8).min(FREE_BYTES_TARGET_MAX).max(minimum_bytes);
        Ok(Shortfall {
            to_target: (target + bytes).saturating_sub(free),
            to_minimum: (minimum_bytes + bytes).saturating_sub(free),
        })
    }

    /// Returns whether the disk is full, or has a [`Self::shortfall`].
    pub fn is_short_of_space(&self) -> bool {
        self.space().full || self.shortfall().is_ok_and(|lacking| lacking.to_target > 0)
    }

    /// Returns the free space that a copy must leave on a small disk, so that
    /// [`Self::shortfall`] stays 0 even if the copy starts a new segment.
    #[must_use]
    pub fn copy_margin_bytes(&self) -> u64 {
        self.reserve_with(FREE_SEGMENTS_MIN + 1)
    }

    /// Returns the size of a full segment.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.shared.options.segment_bytes.into()
    }

    /// Returns the disk reserve plus the size of `segments` segments, in bytes.
    fn reserve_with(&self, segments: u64) -> u64 {
        let options = &self.shared.options;
        options.disk_reserve_bytes + segments * u64::from(options.segment_bytes)
    }

    /// Returns the usage of each live segment, in order.
    pub fn segments(&self) -> Vec<SegmentUse> {
        let state = self.shared.lock();
        let active = state.segments.keys().next_back().copied();
        let usage = state.segments.iter().map(|(id, live)| SegmentUse {
            id: *id,
            bytes: u64::from(live.end),
            needed_by: state.needed_by(*id),
            active: active == Some(*id),
        });
        usage.collect()
    }

    /// Returns the id and file size of each sealed segment that is retained only for its payloads,
    /// in order. Spilling the payloads makes such a segment recyclable. Damaged segments are left
    /// to their repair, since they would fail each round that includes them.
    pub fn retained_for_payloads(&self) -> Vec<(SegmentId, u64)> {
        let state = self.shared.lock();
        let active = state.segments.keys().next_back().copied();
        state
            .segments
            .iter()
            .filter(|(id, _)| active != Some(**id) && !state.damaged.contains_key(id))
            .filter(|(id, _)| state.needed_by(**id) > 0 && state.holds_payloads_only(**id))
            .map(|(id, live)| (*id, u64::from(live.file.size)))
            .collect()
    }

    /// Releases the segments of pins older than `age`, so that a slow reader cannot block recycling
    /// forever.
    pub fn expire_pins(&self, age: Duration) {
        let pins = self.shared.lock().pins.clone();
        let live_pins = pins.iter().filter_map(std::sync::Weak::upgrade);
        let expired_count = live_pins.filter(|pin| pin.expire(age)).count();
        if expired_count > 0 {
            tracing::warn!(
                "a snapshot was read for too long; the log no longer retains entries for it"
            );
            self.shared.check_recyclable();
        }
    }

    /// Returns the log's counters and gauges.
    pub fn metrics(&self) -> Arc<LogMetrics> {
        Arc::clone(&self.shared.metrics)
    }

    /// Writes and syncs all queued operations, updates the watermark, and stops the writer. Further
    /// calls do nothing.
    ///
    /// Later operations fail with `Closed`. So do operations that are waiting for disk space, which
    /// is safe because they were never acknowledged. Reads still work.
    ///
    /// # Errors
    /// The failure of the last write or sync, or an earlier one.
    pub fn close(&self) -> Result<(), Arc<LogError>> {
        {
            let mut state = self.shared.lock();
            state.closing = true;
            self.shared.work.notify_all();
            self.shared.queue_drained.notify_all();
            self.shared.spares.notify_all();
        }
        let threads = self
            .threads
            .lock()
            .map_or(None, |mut threads| threads.take());
        let Some(threads) = threads else {
            return Ok(());
        };
        let writer_result = threads.join(&self.shared);
        call_all(
            self.shared.lock().take_waiters(),
            &Err(Arc::new(LogError::Closed)),
        );
        // The writer has stopped, so another process may open the files.
        self.lock.release();
        match writer_result {
            // The writer gave up waiting for disk space. Its earlier writes are intact.
            Err(error) if matches!(*error, LogError::Closed) => Ok(()),
            writer_result => writer_result,
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::error!(%error, "the log was not closed cleanly");
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("dir", &self.shared.dir)
            .finish_non_exhaustive()
    }
}

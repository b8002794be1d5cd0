//! The log of a node.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_model::admin::layout::Disk;
use millrace_model::{Fault, GroupId};

use crate::disk;
use crate::log::shared::{Shared, call_all};
use crate::log::threads::Threads;
use crate::log::{
    GroupLog, LogDamage, LogError, LogMetrics, LogOptions, SegmentId, recovery, salvage,
};

/// A disk has room for a while with so many free segments, whatever its size.
const SEGMENTS_COMFORTABLE: u64 = 4;

/// No disk needs more free room than this, 2 GiB: a node that writes 200 MB a second fills it in
/// ten seconds.
const COMFORTABLE_BYTES_MAX: u64 = 2 << 30;

/// The log of a node, shared by all its groups. Dropping it closes it; [`Log::close`] tells whether
/// that went well.
pub struct Log {
    shared: Arc<Shared>,
    is_new: bool,
    threads: Mutex<Option<Threads>>,
    /// Keeps other processes out until the log is closed.
    lock: recovery::Lock,
}

/// How much room is left without asking the disk for more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Bytes left in the active segment and in those that stand ready.
    pub free_bytes: u64,
    /// The part of `free_bytes` that is set aside for copies.
    pub reserved_bytes: u64,
    /// No further segment can be had: refuse what adds payload (507 `storage_full`); acks, receives
    /// and votes may go on in the reserve. Ends by itself.
    pub full: bool,
}

/// One live segment, for whoever decides what to spill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentUse {
    /// The segment.
    pub id: SegmentId,
    /// Bytes of records in it.
    pub bytes: u64,
    /// How many groups still need it: for entries, or for payloads that their tables refer to.
    pub needed_by: usize,
    /// Whether it is the one being written.
    pub active: bool,
}

impl Log {
    /// The file in its directory that an open log locks exclusively.
    pub const LOCK_FILE: &str = recovery::LOCK;

    /// Opens the log in `dir`, creating it (and the folder) when there is none. Blocks while it
    /// verifies segments ([`LogOptions::opening_read_bytes`]); starts the writer thread.
    ///
    /// # Errors
    /// `Damage`: a record is unreadable that was known to be durable. `Lost`: the log ends before
    /// the watermark. `InUse`: another process has it. `Io`, also when there is no space for a
    /// first segment. `Options`.
    pub fn open(dir: impl AsRef<Path>, options: LogOptions) -> Result<Self, LogError> {
        options.check()?;
        let dir = dir.as_ref();
        let lock = recovery::lock(dir)?;
        let opened = recovery::open(dir, &options)?;
        Self::start(dir, options, lock, opened)
    }

    /// Opens a copy of a damaged log, which may then have gaps. It changes the files.
    ///
    /// # Errors
    /// `InUse`, `Io`, `Options`, or that a newer broker wrote it.
    pub fn salvage(dir: &Path, options: LogOptions) -> Result<(Self, LogDamage), LogError> {
        options.check()?;
        let lock = recovery::lock(dir)?;
        let (opened, damage) = salvage::open(dir, &options)?;
        Ok((Self::start(dir, options, lock, opened)?, damage))
    }

    fn start(
        dir: &Path,
        options: LogOptions,
        lock: recovery::Lock,
        opened: recovery::Opened,
    ) -> Result<Self, LogError> {
        let active_left = opened.start.tail.left();
        let shared = Arc::new(Shared::new(dir.to_path_buf(), options, opened.state));
        shared.tell_space(&shared.lock(), active_left);
        let threads = Threads::start(&shared, opened.start, opened.spare_number)?;
        Ok(Self {
            shared,
            is_new: opened.is_new,
            threads: Mutex::new(Some(threads)),
            lock,
        })
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Whether another process has the log in `dir` open. Changes nothing.
    #[must_use]
    pub fn is_in_use(dir: &Path) -> bool {
        dir.join(recovery::LOCK).is_file() && matches!(recovery::lock(dir), Err(LogError::InUse(_)))
    }

    /// Whether [`Log::open`] found nothing and made a new log. If the node has tables with a
    /// `last_applied`, that is a loss.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The groups that have ever written here, in order.
    pub fn groups(&self) -> Vec<GroupId> {
        self.shared.lock().groups.keys().copied().collect()
    }

    /// The log of one group; it need not have been written to yet. Clones share everything.
    pub fn group(&self, group: GroupId) -> GroupLog {
        GroupLog::new(Arc::clone(&self.shared), group)
    }

    /// How much room there is. Cheap: it takes no lock.
    pub fn space(&self) -> Space {
        self.shared.space()
    }

    /// Deletes a spare segment to make space for other files, unless it is reserved.
    pub fn release_spare(&self) {
        self.shared.release_spare();
    }

    /// How full the disk of the log is, in millionths. Segments that the log has prepared count as
    /// free.
    ///
    /// # Errors
    /// The disk cannot be asked.
    pub fn disk_used(&self) -> Result<u64, Fault> {
        let Disk { size, free } = self.disk()?;
        let used = u128::from(size.saturating_sub(free)) * 1_000_000 / u128::from(size.max(1));
        Ok(u64::try_from(used).expect("a share of a million"))
    }

    /// The size and free space of the log's disk. Prepared segments count as free.
    ///
    /// # Errors
    /// The disk cannot be queried.
    pub fn disk(&self) -> Result<Disk, Fault> {
        let stat = disk::statvfs(&self.shared.dir);
        let stat = stat.map_err(|error| Fault::new("check free space for the log", error))?;
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        let free = free.saturating_add(self.space().free_bytes);
        let size = match self.shared.options.reports_ideal_disk {
            true => free,
            false => stat.f_blocks.saturating_mul(stat.f_frsize),
        };
        Ok(Disk { size, free })
    }

    /// Bytes that the disk lacks until the log can grow for a while without refusing anything.
    ///
    /// # Errors
    /// The disk cannot be asked.
    pub fn lacking_bytes(&self) -> Result<u64, Fault> {
        let Disk { size, free } = self.disk()?;
        let least = self.reserve_with(SEGMENTS_COMFORTABLE);
        let comfortable = (size / 8).min(COMFORTABLE_BYTES_MAX).max(least);
        Ok(comfortable.saturating_sub(free))
    }

    /// The free space that a copy must leave on a small disk, so that [`Self::lacking_bytes`] stays
    /// 0 although the copy begins a segment.
    #[must_use]
    pub fn copy_margin_bytes(&self) -> u64 {
        self.reserve_with(SEGMENTS_COMFORTABLE + 1)
    }

    fn reserve_with(&self, segments: u64) -> u64 {
        let options = &self.shared.options;
        options.disk_reserve_bytes + segments * u64::from(options.segment_bytes)
    }

    /// The live segments in order, and who needs them.
    pub fn segments(&self) -> Vec<SegmentUse> {
        let state = self.shared.lock();
        let active = state.segments.keys().next_back().copied();
        let segment_use = |(id, live): (&SegmentId, &crate::log::state::Live)| SegmentUse {
            id: *id,
            bytes: u64::from(live.end),
            needed_by: state.needed_by(*id),
            active: active == Some(*id),
        };
        state.segments.iter().map(segment_use).collect()
    }

    /// The sealed segments that are kept for payloads alone, with the size of their files, in
    /// order: they could be recycled if their payloads were moved out.
    pub fn kept_for_payloads(&self) -> Vec<(SegmentId, u64)> {
        let state = self.shared.lock();
        let active = state.segments.keys().next_back().copied();
        let segments = state.segments.iter();
        let sealed = segments.filter(|(id, _)| active != Some(**id));
        let kept =
            sealed.filter(|(id, _)| state.needed_by(**id) > 0 && state.holds_payloads_only(**id));
        kept.map(|(id, live)| (*id, u64::from(live.file.size)))
            .collect()
    }

    /// Releases the segments of pins older than `age`: nobody may hold up the log for ever.
    pub fn expire_pins(&self, age: Duration) {
        let pins = self.shared.lock().pins.clone();
        let expired = pins.iter().filter_map(std::sync::Weak::upgrade);
        if expired.filter(|pin| pin.expire(age)).count() > 0 {
            tracing::warn!(
                "a snapshot was read for too long; the log no longer retains entries for it"
            );
            self.shared.look_for_recyclable();
        }
    }

    /// The counters of the log.
    pub fn metrics(&self) -> Arc<LogMetrics> {
        Arc::clone(&self.shared.metrics)
    }

    /// Writes and syncs everything that waits, records the end in the watermark, and stops the
    /// writer. Operations after it get `Closed`, and so does what waits for room that the disk does
    /// not have: nobody was told that it is written. Reads still work. Further calls do nothing.
    ///
    /// # Errors
    /// The failure of the last write or sync, or an earlier one.
    pub fn close(&self) -> Result<(), Arc<LogError>> {
        {
            let mut state = self.shared.lock();
            state.closing = true;
            self.shared.work.notify_all();
            self.shared.room.notify_all();
            self.shared.spares.notify_all();
        }
        let threads = self
            .threads
            .lock()
            .map_or(None, |mut threads| threads.take());
        let Some(threads) = threads else {
            return Ok(());
        };
        let written = threads.join(&self.shared);
        call_all(
            self.shared.lock().take_waiters(),
            &Err(Arc::new(LogError::Closed)),
        );
        // Nothing is written from here on: others may have the files.
        self.lock.release();
        match written {
            // The writer gave up waiting for room. All that it wrote before is intact.
            Err(error) if matches!(*error, LogError::Closed) => Ok(()),
            written => written,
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

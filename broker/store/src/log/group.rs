//! [`GroupLog`]: the handle through which one group reads and writes the node's log.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::mpsc;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use millrace_model::GroupId;

use crate::log::group_state::GroupState;
use crate::log::index::EntryRun;
use crate::log::op::{Action, EntryRecord};
use crate::log::payload::Source;
use crate::log::record::Body;
use crate::log::segment::SegmentFile;
use crate::log::shared::Shared;
use crate::log::state::State;
use crate::log::{LogEntry, LogError, LogId, LogPin, SegmentId, Space, read};

/// The largest vote, in bytes.
const VOTE_BYTES_MAX: usize = 4096;

/// A callback that is called once, when an operation has become durable or has failed.
///
/// Callbacks run on the writer thread, in the order of the operations of all groups. They must not
/// block, do significant work, or call a method that writes to the log.
pub type Callback = Box<dyn FnOnce(Result<(), Arc<LogError>>) + Send>;

/// One group's view of the log. Clones are cheap and share their state. Writes must come from one
/// caller at a time (Raft serialises them). Reads may come from any thread.
#[derive(Clone)]
pub struct GroupLog {
    pub(super) shared: Arc<Shared>,
    pub(super) group: GroupId,
}

impl GroupLog {
    pub(crate) fn new(shared: Arc<Shared>, group: GroupId) -> Self {
        Self { shared, group }
    }

    /// Returns the size limit of an entry's body, in bytes.
    pub fn body_bytes_max(&self) -> usize {
        self.shared.options.body_bytes_max()
    }

    /// Returns the id of the group.
    pub fn id(&self) -> GroupId {
        self.group
    }

    /// Appends `entries` without copying their bodies. They are readable on return, and `done` is
    /// called after the fdatasync that covers them. Blocks only while the write queue holds
    /// [`LogOptions::queue_bytes`](crate::log::LogOptions::queue_bytes) or more.
    ///
    /// An empty log may start at any index. Later indexes must follow the last entry, or the purge
    /// position if that is beyond the last entry.
    ///
    /// # Errors
    /// `OutOfOrder`, `TooLarge`, `Poisoned`, `Closed`. Nothing is appended, and `done` is not
    /// called.
    pub fn append(&self, entries: Vec<LogEntry>, done: Callback) -> Result<(), Arc<LogError>> {
        let body_max = self.shared.options.body_bytes_max();
        if let Some(oversized) = entries.iter().find(|entry| entry.body.len() > body_max) {
            return Err(Arc::new(LogError::TooLarge {
                bytes: oversized.body.len(),
                max: body_max,
            }));
        }

        // Checksums are expensive, so compute them on the caller's thread and outside the lock.
        let records = entries
            .iter()
            .map(|entry| EntryRecord {
                id: entry.id(),
                tag: entry.tag,
                body: Body::new(entry.body.clone()),
            })
            .collect();
        let bytes = entries.iter().map(|entry| entry.body.len()).sum();

        let mut state = self.wait_for_queue_capacity()?;
        let last = state.groups.get(&self.group).and_then(|group| group.last);
        check_order(self.group, last, &entries).map_err(Arc::new)?;
        let op = state.submit(self.group, Action::Append(records), bytes, Some(done));
        state.cache_entries(op, self.group, entries);
        // Unlock before notifying, or the writer would wake up only to block on the lock.
        drop(state);
        self.shared.work.notify_all();
        Ok(())
    }

    /// Removes the entries after `index`, or all unpurged entries for `None`. Readers see the
    /// change on return.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`; `Missing` when `index` was purged or lies beyond the end.
    pub fn truncate_after(&self, index: Option<u64>, done: Callback) -> Result<(), Arc<LogError>> {
        let mut state = self.lock_writable()?;
        let group = state.groups.entry(self.group).or_default();
        let Some(last) = group.last_after_truncation(index) else {
            return Err(Arc::new(LogError::Missing {
                group: self.group,
                index: index.unwrap_or(0),
            }));
        };
        let freed = group.truncate(last);
        state.release_cache_bytes(freed);
        state.submit(self.group, Action::Truncate(last), 0, Some(done));
        self.shared.work.notify_all();
        Ok(())
    }

    /// Removes the entries up to `upto`, which may be beyond the last entry after a snapshot was
    /// installed. Does nothing if they are already purged.
    ///
    /// Their payloads stay readable through [`GroupLog::payload`] until their segment is recycled.
    /// The purge becomes durable with the next sync, which this call does not wait for.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn purge(&self, upto: LogId) -> Result<(), Arc<LogError>> {
        let mut state = self.lock_writable()?;
        let group = state.groups.entry(self.group).or_default();
        if group.is_purged(upto.index) {
            return Ok(());
        }
        let freed = group.purge(upto);
        state.release_cache_bytes(freed);
        state.submit(self.group, Action::Purge(upto), 0, None);
        self.shared.work.notify_all();
        Ok(())
    }

    /// Deletes the group's entries, vote and positions, and releases its segments. Empty the
    /// group's tables first, and write nothing more before `done` is called.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn reset(&self, done: Callback) -> Result<(), Arc<LogError>> {
        let mut state = self.lock_writable()?;
        let freed = state.groups.entry(self.group).or_default().reset();
        state.release_cache_bytes(freed);
        state.submit(self.group, Action::Reset, 0, Some(done));
        self.shared.work.notify_all();
        Ok(())
    }

    /// Stores the group's vote (1 byte to 4 KiB), and calls `done` when it is durable.
    ///
    /// # Errors
    /// `TooLarge`, `Poisoned`, `Closed`.
    pub fn save_vote(&self, vote: Bytes, done: Callback) -> Result<(), Arc<LogError>> {
        if vote.is_empty() || vote.len() > VOTE_BYTES_MAX {
            return Err(Arc::new(LogError::TooLarge {
                bytes: vote.len(),
                max: VOTE_BYTES_MAX,
            }));
        }
        let body = Body::new(vote.clone());
        let mut state = self.lock_writable()?;
        state.groups.entry(self.group).or_default().vote = Some(vote);
        state.submit(self.group, Action::Vote(body), 0, Some(done));
        self.shared.work.notify_all();
        Ok(())
    }

    /// Returns the most recently saved vote.
    pub fn read_vote(&self) -> Option<Bytes> {
        self.read_state(|group| group.vote.clone())
    }

    /// Records the group's committed position, without I/O of its own. The position is written with
    /// the next batch, when the writer becomes idle, or on close. After a crash, an older position
    /// may be read, but never a newer one.
    pub fn save_committed(&self, committed: Option<LogId>) {
        let mut state = self.shared.lock();
        let group = state.groups.entry(self.group).or_default();
        if group.committed != committed {
            (group.committed, group.committed_is_new) = (committed, true);
        }
    }

    /// Returns the most recently saved committed position.
    pub fn read_committed(&self) -> Option<LogId> {
        self.read_state(|group| group.committed)
    }

    /// Returns the id of the last entry, or the purge position if there are no entries.
    pub fn last(&self) -> Option<LogId> {
        self.read_state(|group| group.last)
    }

    /// Returns the id of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.read_state(|group| group.purged)
    }

    /// Returns the id of the entry at `index`, unless it is missing or purged. Does not read the
    /// disk, so it is suitable for Raft's key log ids.
    pub fn log_id(&self, index: u64) -> Option<LogId> {
        self.read_state(|group| group.log_id(index))
    }

    /// Reads the entries in `range`, skipping indexes that are purged or beyond the end. Stops
    /// before the bodies exceed `byte_budget`, but always returns the first entry.
    ///
    /// # Errors
    /// `Io`, `Damage`.
    pub fn read(
        &self,
        range: impl RangeBounds<u64>,
        byte_budget: usize,
    ) -> Result<Vec<LogEntry>, LogError> {
        let mut entries = Vec::new();
        for source in self.sources(range, byte_budget) {
            entries.push(match source {
                Source::Memory(entry) => entry,
                Source::Disk { file, location } => {
                    self.count_disk_read(location.slot.body_len as usize);
                    let offset = location.slot.offset;
                    read::entry(&file, self.group, &location, SegmentFile::read_at)
                        .map_err(|error| self.shared.record_damage(&file, offset, error))?
                }
            });
        }
        Ok(entries)
    }

    /// Returns the highest index up to which all entries are on disk. Entries beyond it must not be
    /// applied.
    pub fn durable_index(&self) -> Option<u64> {
        self.read_state(GroupState::durable_index)
    }

    /// Returns the free space, which all groups share. Takes no lock.
    pub fn space(&self) -> Space {
        self.shared.space()
    }

    /// Calls `done` once `durable_index` has reached `index`. If it already has, `done` runs
    /// immediately, on this thread.
    pub fn when_durable(&self, index: u64, done: Callback) {
        let mut state = self.shared.lock();
        let group = state.groups.entry(self.group).or_default();
        let result = if group.is_durable(index) {
            Ok(())
        } else if let Err(error) = state.check_writable() {
            Err(error)
        } else {
            let group = state.groups.entry(self.group).or_default();
            group.wait(index, done);
            return;
        };
        drop(state);
        done(result);
    }

    /// Blocks until `durable_index` has reached `index`.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn wait_durable(&self, index: u64) -> Result<(), Arc<LogError>> {
        if self.read_state(|group| Some(group.is_durable(index))) == Some(true) {
            return Ok(());
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        // Sending cannot fail, because the receiver waits below.
        self.when_durable(index, Box::new(move |result| drop(sender.send(result))));
        #[cfg(simulation)]
        self.shared.turn();
        receiver
            .recv()
            .unwrap_or_else(|_| Err(Arc::new(LogError::Closed)))
    }

    /// Records that the group's tables are synced up to and including `applied`, and refer to the
    /// segments in `live`. Segments are recycled only on the basis of this call: see
    /// [`crate::refs`].
    pub fn flushed(&self, applied: u64, live: &BTreeSet<SegmentId>) {
        let mut state = self.shared.lock();
        let is_missing = |segment: &&SegmentId| !state.segments.contains_key(segment);
        if let Some(missing) = live.iter().find(is_missing) {
            tracing::error!(
                group = %self.group, segment = missing.0,
                "tables refer to a missing log segment"
            );
        }
        let group = state.groups.entry(self.group).or_default();
        group.retention.set_flushed(applied, live.clone());
        if state.check_recyclable() {
            self.shared.work.notify_all();
        }
    }

    /// Returns the segment that holds entry `index`, even if it is purged. Returns `None` until the
    /// entry is on disk.
    pub fn segment_of(&self, index: u64) -> Option<SegmentId> {
        self.read_state(|group| group.index.get(index).map(|location| location.segment))
    }

    /// Returns the runs of entries in `segments`, including purged entries, in index order.
    pub(crate) fn runs_in(&self, segments: &BTreeSet<SegmentId>) -> Vec<EntryRun> {
        self.read_state(|group| Some(group.index.runs_in(segments)))
            .unwrap_or_default()
    }

    /// Prevents all current and future segments from being recycled, until the pin is narrowed or
    /// dropped.
    pub fn pin(&self) -> LogPin {
        LogPin::all(&self.shared)
    }

    /// Returns the last index that this group may purge while retaining the last `bytes` that were
    /// written to the log, or `None` if it has no older entries. Counts whole segments, which all
    /// groups share.
    pub fn before_last_bytes(&self, bytes: u64) -> Option<u64> {
        let state = self.shared.lock();
        let mut newer_bytes = 0;
        let mut older_segments = BTreeSet::new();
        let mut newer_id: Option<SegmentId> = None;
        for (id, segment) in state.segments.iter().rev() {
            // Ids are consecutive, so a gap stands for segments that were filled and recycled.
            let recycled_count = newer_id.map_or(0, |newer| newer.0 - id.0 - 1);
            newer_bytes += recycled_count * u64::from(self.shared.options.segment_bytes);
            newer_id = Some(*id);

            if newer_bytes >= bytes {
                older_segments.insert(*id);
            }
            newer_bytes += u64::from(segment.end);
        }
        let group = state.groups.get(&self.group)?;
        group.retention.last_index_in(&older_segments)
    }

    /// Reads the group's state under the lock. Returns `None` for an unknown group.
    fn read_state<T>(&self, read: impl FnOnce(&GroupState) -> Option<T>) -> Option<T> {
        self.shared.lock().groups.get(&self.group).and_then(read)
    }

    fn lock_writable(&self) -> Result<MutexGuard<'_, State>, Arc<LogError>> {
        let state = self.shared.lock();
        state.check_writable()?;
        Ok(state)
    }

    /// Waits until the write queue is below its limit, and returns the locked state.
    fn wait_for_queue_capacity(&self) -> Result<MutexGuard<'_, State>, Arc<LogError>> {
        let mut state = self.lock_writable()?;
        while state.queue_bytes >= self.shared.options.queue_bytes {
            state.has_blocked_appends = true;
            state = self.shared.wait(&self.shared.queue_drained, state);
            state.check_writable()?;
        }
        Ok(state)
    }

    /// Locates the entries in `range`, up to the budget.
    fn sources(&self, range: impl RangeBounds<u64>, byte_budget: usize) -> Vec<Source> {
        let state = self.shared.lock();
        let group = state.groups.get(&self.group);
        let Some(indexes) = group.and_then(|group| clamp_to_log(group, &range)) else {
            return Vec::new();
        };

        let mut sources = Vec::new();
        let mut bytes = 0;
        for index in indexes {
            // A log that was never purged may start at an index above 0.
            let Ok(source) = self.source(&state, index) else {
                continue;
            };
            bytes += source.body_len();
            if bytes > byte_budget && !sources.is_empty() {
                break;
            }
            sources.push(source);
        }
        sources
    }

    /// Locates the entry at `index`, even if it is purged.
    pub(super) fn source(&self, state: &State, index: u64) -> Result<Source, LogError> {
        let missing = LogError::Missing {
            group: self.group,
            index,
        };
        let Some(group) = state.groups.get(&self.group) else {
            return Err(missing);
        };
        if let Some(entry) = group.cache.get(index) {
            return Ok(Source::Memory(entry.clone()));
        }
        if group.last.is_none_or(|last| index > last.index) {
            return Err(missing);
        }
        let location = group.index.get(index).ok_or(missing)?;
        let live = state
            .segments
            .get(&location.segment)
            .expect("the index knows live segments only");
        Ok(Source::Disk {
            file: Arc::clone(&live.file),
            location,
        })
    }

    pub(super) fn count_disk_read(&self, bytes: usize) {
        use std::sync::atomic::Ordering::Relaxed;
        let metrics = &self.shared.metrics;
        metrics.disk_reads.fetch_add(1, Relaxed);
        metrics.disk_bytes_read.fetch_add(bytes as u64, Relaxed);
    }
}

impl fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupLog")
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

/// Checks that the indexes of `entries` continue from `last` without a gap.
fn check_order(group: GroupId, last: Option<LogId>, entries: &[LogEntry]) -> Result<(), LogError> {
    let mut last = last.map(|last| last.index);
    for entry in entries {
        if let Some(last) = last
            && last + 1 != entry.index
        {
            return Err(LogError::OutOfOrder {
                group,
                last,
                got: entry.index,
            });
        }
        last = Some(entry.index);
    }
    Ok(())
}

/// Returns the indexes of `range` that are neither purged nor beyond the last entry.
fn clamp_to_log(group: &GroupState, range: &impl RangeBounds<u64>) -> Option<RangeInclusive<u64>> {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(to) => *to,
        Bound::Excluded(end) => end.checked_sub(1)?,
        Bound::Unbounded => u64::MAX,
    };

    let first = group.purged.map_or(0, |purged| purged.index + 1);
    let from = from.max(first);
    let to = to.min(group.last?.index);
    (from <= to).then_some(from..=to)
}

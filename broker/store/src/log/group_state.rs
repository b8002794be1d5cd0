//! The in-memory state of one group's log: its positions, cached entries, index and waiters.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::log::cache::Cache;
use crate::log::index::Index;
use crate::log::retention::Retention;
use crate::log::{Callback, LogEntry, LogId, SegmentId};

/// Entries of one append that are not yet durable.
#[derive(Clone, Copy, Debug)]
struct PendingAppend {
    /// The number of the append in the writer's queue.
    op: u64,
    first: u64,
    last: u64,
}

/// The fields from `vote` to `pending` reflect the latest call, and may be ahead of the disk.
/// `index`, `purged_durably` and `retention` reflect the last sync. An unsynced entry is always in
/// `cache`.
#[derive(Default)]
pub(crate) struct GroupState {
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<LogId>,
    /// Whether `committed` has changed since it was last written.
    pub(crate) committed_is_new: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    pub(crate) cache: Cache,
    pending: VecDeque<PendingAppend>,
    pub(crate) index: Index,
    pub(crate) purged_durably: Option<LogId>,
    pub(crate) retention: Retention,
    /// Callbacks, keyed by the index that must become durable.
    waiters: BTreeMap<u64, Vec<Callback>>,
}

impl GroupState {
    pub(crate) fn is_purged(&self, index: u64) -> bool {
        self.purged.is_some_and(|purged| index <= purged.index)
    }

    /// Returns the id of the entry at `index`, unless it is purged.
    pub(crate) fn log_id(&self, index: u64) -> Option<LogId> {
        if self.is_purged(index) || self.last.is_none_or(|last| index > last.index) {
            return None;
        }
        let cached_id = self.cache.get(index).map(LogEntry::id);
        cached_id.or_else(|| self.index.get(index).map(|location| location.id))
    }

    /// Returns the id that would be last after truncating the entries after `keep`, or `None` if
    /// `keep` is not in the log.
    #[expect(clippy::option_option, reason = "the inner one is an empty log")]
    pub(crate) fn last_after_truncation(&self, keep: Option<u64>) -> Option<Option<LogId>> {
        let Some(keep) = keep else {
            return Some(self.purged);
        };
        if self.purged.is_some_and(|purged| purged.index == keep) {
            return Some(self.purged);
        }
        self.log_id(keep).map(Some)
    }

    /// Records that operation `op` appended the entries `first..=last`, which are not yet synced.
    pub(crate) fn add_pending(&mut self, op: u64, first: u64, last: u64) {
        self.pending.push_back(PendingAppend { op, first, last });
    }

    /// Removes the entries after `last`. Returns the bytes freed in the cache.
    pub(crate) fn truncate(&mut self, last: Option<LogId>) -> usize {
        self.last = last;
        let end = last.map(|last| last.index);
        while let Some(back) = self.pending.back_mut() {
            if let Some(end) = end
                && back.first <= end
            {
                back.last = back.last.min(end);
                break;
            }
            self.pending.pop_back();
        }
        self.cache.truncate_after(end)
    }

    /// Purges up to `upto`, which must be beyond the previous purge. Returns the bytes freed in the
    /// cache.
    pub(crate) fn purge(&mut self, upto: LogId) -> usize {
        self.purged = Some(upto);
        if self.last.is_some_and(|last| last.index >= upto.index) {
            return 0;
        }
        // The log continues after a gap, so new entries would not follow the cached ones.
        self.last = Some(upto);
        self.pending.clear();
        self.cache.truncate_after(None)
    }

    /// Forgets the entries, the vote and all positions. Returns the bytes freed in the cache.
    pub(crate) fn reset(&mut self) -> usize {
        (self.vote, self.committed, self.purged) = (None, None, None);
        self.committed_is_new = false;
        self.waiters.clear();
        self.truncate(None)
    }

    /// Releases all segments, once a reset is durable.
    pub(crate) fn release(&mut self) {
        self.index = Index::default();
        self.retention = Retention::default();
        self.purged_durably = None;
    }

    /// Records that the operations up to `op` are synced.
    pub(crate) fn mark_synced(&mut self, op: u64) {
        while self
            .pending
            .pop_front_if(|pending| pending.op <= op)
            .is_some()
        {}
    }

    /// Returns the highest index up to which all entries are on disk.
    pub(crate) fn durable_index(&self) -> Option<u64> {
        let Some(pending) = self.pending.front() else {
            return self.last.map(|last| last.index);
        };
        let previous_index = pending.first.checked_sub(1)?;
        // A log may start at any index, so the first pending entry may have no predecessor.
        let is_in_log = self.last_after_truncation(Some(previous_index)).is_some();
        is_in_log.then_some(previous_index)
    }

    /// Returns whether all entries up to `index` are on disk.
    pub(crate) fn is_durable(&self, index: u64) -> bool {
        self.durable_index().is_some_and(|durable| durable >= index)
    }

    /// Returns whether this group prevents `segment` from being recycled.
    pub(crate) fn needs(&self, segment: SegmentId) -> bool {
        self.retention
            .needs(segment, self.purged_durably.map(|purged| purged.index))
    }

    /// Registers `done` to be called when `index` is durable.
    pub(crate) fn wait(&mut self, index: u64, done: Callback) {
        self.waiters.entry(index).or_default().push(done);
    }

    /// Removes and returns the waiters whose index is durable.
    pub(crate) fn take_due_waiters(&mut self) -> Vec<Callback> {
        if self.waiters.is_empty() {
            return Vec::new();
        }
        let Some(durable) = self.durable_index() else {
            return Vec::new();
        };
        let later_waiters = self.waiters.split_off(&(durable + 1));
        std::mem::replace(&mut self.waiters, later_waiters)
            .into_values()
            .flatten()
            .collect()
    }

    /// Removes and returns all waiters, for when there will be no more syncs.
    pub(crate) fn take_waiters(&mut self) -> Vec<Callback> {
        std::mem::take(&mut self.waiters)
            .into_values()
            .flatten()
            .collect()
    }
}

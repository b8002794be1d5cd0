//! The state that callers, the writer and the spare allocator share under one lock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use millrace_model::GroupId;

use crate::fault::Damage;
use crate::log::group_state::GroupState;
use crate::log::op::{Action, Effect, Op};
use crate::log::pinned::PinnedSegments;
use crate::log::segment::{SegmentFile, Spare};
use crate::log::tail::Tail;
use crate::log::{
    Callback, LogEntry, LogError, LogId, LogMetrics, LogOffset, LogOptions, SegmentId,
};

/// The most bytes of bodies that one sync covers. Beyond a few MiB, a larger batch only adds
/// latency.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// A segment in use.
#[derive(Debug)]
pub(crate) struct LiveSegment {
    pub(crate) file: Arc<SegmentFile>,
    /// The offset just after its last record.
    pub(crate) end: u32,
}

impl LiveSegment {
    pub(crate) fn from_tail(tail: &Tail) -> Self {
        Self {
            file: Arc::clone(&tail.file),
            end: tail.next,
        }
    }
}

/// The writer's next task.
pub(crate) enum Work {
    /// Write the operations and sync once. If segments are `retired`, first write a checkpoint
    /// without them.
    Batch {
        ops: Vec<Op>,
        committed: Vec<(GroupId, Option<LogId>)>,
        retired: Vec<LiveSegment>,
    },
    /// The queue is empty: write a seal record, which proves that the records before it were
    /// synced.
    Seal {
        committed: Vec<(GroupId, Option<LogId>)>,
    },
    /// The queue is empty and the log is closing.
    Close,
}

/// The segments that a scrub has retired. See `retirement`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retirement {
    /// The last of them; `None` while it is not chosen, and all segments count as retired.
    pub(super) last: Option<SegmentId>,
    /// Whether the groups must purge their entries in them now.
    pub(super) is_due: bool,
}

pub(crate) struct State {
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    pub(crate) segments: BTreeMap<SegmentId, LiveSegment>,
    /// Segments that await verification, with the offset up to which each is verified.
    pub(crate) unverified: BTreeMap<SegmentId, u32>,
    /// The first damage that was found in each segment.
    pub(crate) damaged: BTreeMap<SegmentId, Damage>,
    /// The segments that a scrub is getting rid of.
    pub(crate) retirement: Option<Retirement>,
    /// How far the log is durable.
    pub(crate) synced: LogOffset,
    /// The pins of long-running readers.
    pub(crate) pins: Vec<Weak<PinnedSegments>>,
    /// The spare segments, either zeroed or recycled.
    pub(crate) free: Vec<Spare>,
    /// The bytes of `free` that are set aside for each copy of a moving topic or queue, by the
    /// copy's id.
    pub(crate) reservations: BTreeMap<u64, u64>,
    /// Whether the log has outgrown the small first segments.
    pub(crate) uses_full_size: bool,
    /// Whether the writer is waiting with a record that is too large for the current segment size.
    pub(crate) needs_larger_segment: bool,
    /// The number of files that are moving between `free` and `segments`. They count against
    /// `segments_max`.
    pub(crate) in_transition: usize,
    /// Whether the last attempt to allocate a segment failed for lack of space.
    pub(crate) allocation_failed: bool,
    /// Whether the writer is waiting because a write found the disk full. This cannot happen on a
    /// file system that overwrites in place.
    pub(crate) write_blocked: bool,
    pub(super) queue: VecDeque<Op>,
    pub(crate) queue_bytes: usize,
    /// Whether an append is waiting for the queue to shrink. The writer signals only then, which
    /// saves a system call per batch.
    pub(crate) has_blocked_appends: bool,
    /// The numbers of the last operation that was queued, and of the last that was synced.
    last_op: u64,
    synced_op: u64,
    /// The operation number and group of each cached append, in eviction order.
    cached_appends: VecDeque<(u64, GroupId)>,
    cache_bytes: usize,
    has_recyclable: bool,
    /// Whether nothing has been written since the last seal record.
    pub(crate) sealed: bool,
    pub(crate) closing: bool,
    /// The failure that stopped all writes.
    pub(crate) poison: Option<Arc<LogError>>,
}

impl State {
    pub(crate) fn new(
        groups: BTreeMap<GroupId, GroupState>,
        segments: BTreeMap<SegmentId, LiveSegment>,
        free: Vec<Spare>,
        options: &LogOptions,
    ) -> Self {
        let first = options.first_bytes();
        let is_large = |live: &LiveSegment| live.file.size > first;
        let uses_full_size = first == options.segment_bytes || segments.values().any(is_large);
        let last_segment = segments.last_key_value();

        Self {
            synced: last_segment.map_or((0, 0), |(id, live)| (id.0, live.end)),
            damaged: BTreeMap::new(),
            retirement: None,
            groups,
            segments,
            unverified: BTreeMap::new(),
            pins: Vec::new(),
            free,
            reservations: BTreeMap::new(),
            uses_full_size,
            needs_larger_segment: false,
            in_transition: 0,
            allocation_failed: false,
            write_blocked: false,
            queue: VecDeque::new(),
            queue_bytes: 0,
            has_blocked_appends: false,
            last_op: 0,
            synced_op: 0,
            cached_appends: VecDeque::new(),
            cache_bytes: 0,
            has_recyclable: false,
            sealed: false,
            closing: false,
            poison: None,
        }
    }

    /// Fails if the log has failed or is closing.
    pub(crate) fn check_writable(&self) -> Result<(), Arc<LogError>> {
        if let Some(poison) = &self.poison {
            return Err(Arc::new(LogError::Poisoned(Arc::clone(poison))));
        }
        if self.closing {
            Err(Arc::new(LogError::Closed))
        } else {
            Ok(())
        }
    }

    pub(crate) fn begin_segment(&mut self, live: LiveSegment) {
        for pin in self.pins.iter().filter_map(Weak::upgrade) {
            pin.add_segment(&live.file);
        }
        self.segments.insert(live.file.id, live);
        self.in_transition -= 1;
    }

    /// Takes a spare segment of at least `bytes` for the writer.
    pub(crate) fn take_free(&mut self, bytes: usize) -> Option<Spare> {
        let spare = self.take_smallest(bytes)?;
        self.needs_larger_segment = false;
        self.in_transition += 1;
        Some(spare)
    }

    /// Removes the smallest spare segment of at least `bytes`. Among equals it takes the most
    /// recently added, so that freshly zeroed spares stay in reserve.
    pub(crate) fn take_smallest(&mut self, bytes: usize) -> Option<Spare> {
        let newest_first = self.free.iter().enumerate().rev();
        let large_enough = newest_first.filter(|(_, spare)| spare.size as usize >= bytes);
        let (at, _) = large_enough.min_by_key(|(_, spare)| spare.size)?;
        Some(self.free.remove(at))
    }

    /// Queues `action` for the writer. Returns the number of the operation.
    pub(crate) fn submit(
        &mut self,
        group: GroupId,
        action: Action,
        bytes: usize,
        done: Option<Callback>,
    ) -> u64 {
        self.last_op += 1;
        self.queue_bytes += bytes;
        self.queue.push_back(Op {
            number: self.last_op,
            group,
            action,
            bytes,
            done,
        });
        self.last_op
    }

    /// Adds the entries of operation `op` to the group's cache, and marks them as pending.
    pub(crate) fn cache_entries(&mut self, op: u64, group: GroupId, entries: Vec<LogEntry>) {
        let state = self.groups.entry(group).or_default();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        state.add_pending(op, first.index, last.index);
        state.last = Some(last.id());
        for entry in entries {
            self.cache_bytes += state.cache.push(op, entry);
        }
        self.cached_appends.push_back((op, group));
    }

    /// Accounts for cache bytes that a truncation or a purge freed.
    pub(crate) fn release_cache_bytes(&mut self, bytes: usize) {
        self.cache_bytes -= bytes;
    }

    /// Returns the writer's next task, if any, without waiting.
    pub(crate) fn next_work(&mut self) -> Option<Work> {
        let retired = if self.has_recyclable {
            self.take_recyclable()
        } else {
            Vec::new()
        };
        if !retired.is_empty() || !self.queue.is_empty() {
            self.sealed = false;
            return Some(Work::Batch {
                ops: self.take_ops(),
                committed: self.take_committed(),
                retired,
            });
        }
        if self.closing {
            return Some(Work::Close);
        }
        if self.sealed {
            return None;
        }
        self.sealed = true;
        Some(Work::Seal {
            committed: self.take_committed(),
        })
    }

    /// Returns an upper bound of the segment space that the queued operations need.
    #[cfg(simulation)]
    pub(crate) fn queue_bytes(&self) -> usize {
        /// An upper bound of a record's overhead.
        const RECORD_BYTES: usize = 256;
        let bytes = self.queue.iter().map(|op| match &op.action {
            Action::Append(entries) => op.bytes + entries.len() * RECORD_BYTES,
            _ => op.bytes + RECORD_BYTES,
        });
        bytes.sum::<usize>() + 16 * RECORD_BYTES
    }

    /// Takes operations from the queue up to [`BATCH_BYTES_MAX`], but at least one.
    fn take_ops(&mut self) -> Vec<Op> {
        let mut bytes = 0;
        let mut ops = Vec::new();
        while let Some(op) = self.queue.front() {
            bytes += op.bytes;
            if bytes > BATCH_BYTES_MAX && !ops.is_empty() {
                break;
            }
            ops.extend(self.queue.pop_front());
        }
        ops
    }

    /// Returns the committed positions that changed since the last call.
    pub(crate) fn take_committed(&mut self) -> Vec<(GroupId, Option<LogId>)> {
        let take_if_changed = |(id, group): (&GroupId, &mut GroupState)| {
            std::mem::take(&mut group.committed_is_new).then_some((*id, group.committed))
        };
        self.groups.iter_mut().filter_map(take_if_changed).collect()
    }

    /// Returns whether a segment can be recycled, in which case the caller must wake the writer.
    pub(crate) fn check_recyclable(&mut self) -> bool {
        self.has_recyclable =
            self.has_recyclable || self.segments.keys().any(|id| self.is_recyclable(*id));
        self.has_recyclable
    }

    fn is_recyclable(&self, segment: SegmentId) -> bool {
        let is_active = self.segments.keys().next_back() == Some(&segment);
        !is_active && !self.groups.values().any(|group| group.needs(segment))
    }

    /// Returns how many groups still need `segment`.
    pub(crate) fn needed_by(&self, segment: SegmentId) -> usize {
        self.groups
            .values()
            .filter(|group| group.needs(segment))
            .count()
    }

    /// Returns whether `segment` is needed for nothing but payloads.
    pub(crate) fn holds_payloads_only(&self, segment: SegmentId) -> bool {
        self.groups.values().all(|group| {
            let purged = group.purged_durably.map(|purged| purged.index);
            !group.needs(segment) || group.retention.needs_payloads_only(segment, purged)
        })
    }

    /// Removes the segments that no group or reader needs. They may be overwritten once a
    /// checkpoint without them is synced.
    pub(crate) fn take_recyclable(&mut self) -> Vec<LiveSegment> {
        self.has_recyclable = false;
        // Readers get the file only under this lock, so a count of 1 proves that there is no
        // reader.
        let has_no_reader = |live: &LiveSegment| Arc::strong_count(&live.file) == 1;
        let ids: Vec<_> = self
            .segments
            .iter()
            .filter(|(id, live)| has_no_reader(live) && self.is_recyclable(**id))
            .map(|(id, _)| *id)
            .collect();
        for group in self.groups.values_mut() {
            for id in &ids {
                group.index.drop_segment(*id);
                group.retention.forget(*id);
            }
        }
        self.in_transition += ids.len();
        ids.iter()
            .filter_map(|id| self.segments.remove(id))
            .collect()
    }

    /// Applies the effects of synced records, in log order. Returns the callbacks to call, in the
    /// same order.
    pub(crate) fn apply(
        &mut self,
        effects: Vec<Effect>,
        options: &LogOptions,
        metrics: &LogMetrics,
    ) -> Vec<Callback> {
        let mut callbacks = Vec::new();
        for effect in effects {
            self.apply_one(effect, &mut callbacks, metrics);
        }
        self.evict(options.cache_bytes);
        metrics.cache_bytes.store(self.cache_bytes as u64, Relaxed);
        metrics.queue_bytes.store(self.queue_bytes as u64, Relaxed);
        callbacks
    }

    fn apply_one(&mut self, effect: Effect, callbacks: &mut Vec<Callback>, metrics: &LogMetrics) {
        match effect {
            Effect::Entry(group, location) => {
                let group = self.groups.entry(group).or_default();
                group.index.push(location);
                group.retention.hold(location.segment, location.id.index);
            }
            Effect::Truncate(group, last) => {
                let group = self.groups.entry(group).or_default();
                group.index.truncate_after(last.map(|last| last.index));
            }
            Effect::Purge(group, upto) => {
                let group = self.groups.entry(group).or_default();
                group.purged_durably = Some(upto);
                self.check_recyclable();
            }
            Effect::Reset(group) => {
                self.groups.entry(group).or_default().release();
                self.check_recyclable();
            }
            Effect::Finish {
                number,
                group,
                bytes,
                done,
            } => {
                assert!(
                    number > self.synced_op,
                    "operations finish in the order of the stream"
                );
                self.synced_op = number;
                self.queue_bytes -= bytes;
                metrics.batches.fetch_add(1, Relaxed);
                callbacks.extend(done);
                let group = self.groups.entry(group).or_default();
                group.mark_synced(number);
                callbacks.extend(group.take_due_waiters());
            }
        }
    }

    /// Evicts the oldest synced entries until the cache fits its budget.
    fn evict(&mut self, budget: usize) {
        while self.cache_bytes > budget {
            let synced_op = self.synced_op;
            let Some((op, group)) = self.cached_appends.pop_front_if(|(op, _)| *op <= synced_op)
            else {
                return;
            };
            if let Some(group) = self.groups.get_mut(&group) {
                self.cache_bytes -= group.cache.evict(op);
            }
        }
    }

    /// Stops all further writes. Returns the callbacks of all queued operations and waiters.
    pub(crate) fn fail(&mut self, error: Arc<LogError>) -> Vec<Callback> {
        self.poison.get_or_insert(error);
        self.queue_bytes = 0;
        let mut callbacks: Vec<_> = self.queue.drain(..).filter_map(|op| op.done).collect();
        callbacks.extend(self.take_waiters());
        callbacks
    }

    /// Removes and returns the callbacks that wait for an index to become durable.
    pub(crate) fn take_waiters(&mut self) -> Vec<Callback> {
        let groups = self.groups.values_mut();
        groups.flat_map(GroupState::take_waiters).collect()
    }
}

//! The log's writer thread: takes all waiting operations, writes them, syncs once, and runs their
//! callbacks.
//!
//! *Framing* a record encodes it in memory for the next write. A *checkpoint* record holds the
//! state of all groups. The *watermark* file records how far the log was synced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use millrace_model::GroupId;

use crate::clock::Instant;
use crate::disk;
use crate::fault::IoFault;
use crate::log::checkpoint::GroupCheckpoint;
use crate::log::cursor::WriteCursor;
use crate::log::index::{EntryLocation, Slot};
use crate::log::op::{Action, Effect, EntryRecord, Op};
use crate::log::outline;
use crate::log::record::{Body, Header, Kind, record_bytes};
use crate::log::segment::{Spare, live_name, sync_dir};
use crate::log::shared::{Shared, call_all};
use crate::log::state::{LiveSegment, Work};
use crate::log::tail::{Tail, WriteSize};
use crate::log::watermark::Mark;
use crate::log::{LogError, LogId, SegmentId};

/// The space kept free at the end of a segment, in addition to two checkpoints. It covers the end
/// record, a seal, and the growth of the checkpoint between two checks.
const HEADROOM_BYTES: usize = 1024;

/// The only writer of segments and of the watermark.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    cursor: WriteCursor,
    /// The rest of the current batch.
    unframed_ops: VecDeque<Op>,
    /// The changes to apply once the framed records are synced.
    effects: Vec<Effect>,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, cursor: WriteCursor) -> Self {
        Self {
            shared,
            cursor,
            unframed_ops: VecDeque::new(),
            effects: Vec::new(),
        }
    }

    /// Writes until the log closes or fails.
    #[cfg(not(simulation))]
    pub(crate) fn run(mut self) -> Result<(), Arc<LogError>> {
        loop {
            let work = self.next_work()?;
            if let Some(ended) = self.perform(work) {
                return ended;
            }
        }
    }

    /// Returns whether `bytes` of records fit into the active segment.
    #[cfg(simulation)]
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        self.cursor.tail.fits(bytes + self.headroom())
    }

    /// Does `work`. Returns the writer's final result if the log has closed or failed.
    pub(crate) fn perform(&mut self, work: Work) -> Option<Result<(), Arc<LogError>>> {
        let is_closing = matches!(work, Work::Close);
        let is_timed = !self.shared.options.reports_ideal_disk;
        self.shared.metrics.set_writing(is_timed);
        let result = match work {
            Work::Batch {
                ops,
                committed,
                retired,
            } => self.batch(ops, committed, &retired),
            Work::Seal { committed } => self.seal(committed),
            Work::Close => self.close(),
        };
        self.shared.metrics.set_writing(false);
        match result {
            Ok(()) => is_closing.then_some(Ok(())),
            Err(error) => Some(Err(self.fail(error))),
        }
    }

    #[cfg(not(simulation))]
    fn next_work(&self) -> Result<Work, Arc<LogError>> {
        let mut state = self.shared.lock();
        loop {
            if let Some(poison) = &state.poison {
                return Err(Arc::clone(poison));
            }
            if let Some(work) = state.next_work() {
                return Ok(work);
            }
            state = self.shared.wait(&self.shared.work, state);
        }
    }

    fn batch(
        &mut self,
        ops: Vec<Op>,
        committed: Vec<(GroupId, Option<LogId>)>,
        retired: &[LiveSegment],
    ) -> Result<(), LogError> {
        self.unframed_ops = ops.into();
        if !retired.is_empty() {
            self.recycle(retired)?;
        }
        for (group, committed) in committed {
            self.frame(Header::bare(Kind::Committed, group, committed), None)?;
            self.group_checkpoint(group).committed = committed;
        }
        while let Some(op) = self.unframed_ops.pop_front() {
            self.frame_op(op)?;
        }
        self.flush()
    }

    fn group_checkpoint(&mut self, group: GroupId) -> &mut GroupCheckpoint {
        self.cursor.checkpoint.groups.entry(group).or_default()
    }

    /// Frames the records of `op`. The checkpoint is updated after each record, never before: the
    /// record may need a new segment, whose initial checkpoint must not include it yet.
    fn frame_op(&mut self, op: Op) -> Result<(), LogError> {
        let Op {
            number,
            group,
            action,
            bytes,
            done,
        } = op;
        let result = self.frame_action(group, action);
        // Pushed even after an error, so that `fail` finds the callback.
        self.effects.push(Effect::Finish {
            number,
            group,
            bytes,
            done,
        });
        result
    }

    fn frame_action(&mut self, group: GroupId, action: Action) -> Result<(), LogError> {
        match action {
            Action::Append(entries) => {
                for entry in entries {
                    self.frame_entry(group, entry)?;
                }
            }
            Action::Vote(body) => {
                let vote = body.bytes.clone();
                let header = Header::bare(Kind::Vote, group, None).with_body(&body);
                self.frame(header, Some(body))?;
                self.group_checkpoint(group).vote = Some(vote);
            }
            Action::Truncate(last) => {
                self.frame(Header::bare(Kind::Truncate, group, last), None)?;
                let segment = self.cursor.tail.file.id;
                self.group_checkpoint(group).truncate(last, segment);
                self.effects.push(Effect::Truncate(group, last));
            }
            Action::Purge(upto) => {
                self.frame(Header::bare(Kind::Purge, group, Some(upto)), None)?;
                self.group_checkpoint(group).purge(upto);
                self.effects.push(Effect::Purge(group, upto));
            }
            Action::Reset => {
                self.frame(Header::bare(Kind::Reset, group, None), None)?;
                let segment = self.cursor.tail.file.id;
                self.group_checkpoint(group).reset(segment);
                self.effects.push(Effect::Reset(group));
            }
            Action::EndSegment(id) => {
                if self.cursor.tail.file.id == id {
                    self.rotate(0)?;
                }
            }
            Action::Probe => {
                self.frame(Header::bare(Kind::Seal, group, None), None)?;
            }
        }
        Ok(())
    }

    fn frame_entry(&mut self, group: GroupId, entry: EntryRecord) -> Result<(), LogError> {
        let EntryRecord { id, tag, body } = entry;
        let header = Header {
            tag,
            ..Header::bare(Kind::Entry, group, Some(id))
        }
        .with_body(&body);
        let offset = self.frame(header, Some(body))?;
        self.group_checkpoint(group).last = Some(id);
        let slot = Slot {
            offset,
            body_len: header.body_len,
        };
        let segment = self.cursor.tail.file.id;
        let location = EntryLocation { id, segment, slot };
        self.effects.push(Effect::Entry(group, location));
        Ok(())
    }

    /// Frames a record, starting a new segment if necessary. Returns the record's offset.
    fn frame(&mut self, header: Header, body: Option<Body>) -> Result<u32, LogError> {
        let bytes = header.record_bytes() + self.headroom();
        if !self.cursor.tail.fits(bytes) {
            self.rotate(bytes)?;
            if !self.cursor.tail.fits(bytes) {
                return Err(LogError::TooLarge {
                    bytes,
                    max: self.cursor.tail.left() as usize,
                });
            }
        }
        Ok(self.cursor.tail.frame(header, body))
    }

    /// Returns the bytes to keep free in the active segment. Recycling needs a checkpoint, which
    /// must fit even when the disk is full.
    fn headroom(&self) -> usize {
        2 * record_bytes(self.cursor.checkpoint.encoded_bytes()) + HEADROOM_BYTES
    }

    /// Returns whether a checkpoint and the end record still fit.
    fn fits_checkpoint(&self) -> bool {
        let checkpoint_bytes = record_bytes(self.cursor.checkpoint.encoded_bytes());
        self.cursor.tail.fits(checkpoint_bytes + record_bytes(0))
    }

    /// Syncs all framed records, and runs their callbacks.
    fn flush(&mut self) -> Result<(), LogError> {
        if !self.cursor.tail.is_written() {
            self.write()?;
            self.sync()?;
            self.watermark_new_groups()?;
        }
        self.complete();
        Ok(())
    }

    fn write(&mut self) -> Result<(), LogError> {
        let WriteSize { records, bytes } = loop {
            match self.cursor.tail.write() {
                Ok(written) => break written,
                // Only on a file system that does not overwrite in place.
                Err(fault) if fault.is_full() => self.shared.make_space(&fault)?,
                Err(fault) => return Err(fault.into()),
            }
        };
        let metrics = &self.shared.metrics;
        metrics.records.fetch_add(records as u64, Relaxed);
        metrics.bytes_written.fetch_add(u64::from(bytes), Relaxed);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), LogError> {
        let started_at = Instant::now();
        self.cursor.tail.sync()?;
        let duration = self.shared.options.reported_sync(started_at.elapsed());
        // A simulated sync waits before the writer's turn, so no time has passed here.
        #[cfg(simulation)]
        let duration = duration
            + std::time::Duration::from_millis(crate::simulation::sync_ms(&self.shared.dir));
        self.shared.metrics.syncs.observe(duration);
        if let Some(observe) = &self.shared.options.on_sync {
            observe(duration);
        }
        Ok(())
    }

    /// Adds new groups to the watermark before their first records are acknowledged. Otherwise, a
    /// lost log would look as if the group had never voted.
    fn watermark_new_groups(&mut self) -> Result<(), LogError> {
        let mut groups = self.cursor.checkpoint.groups.keys();
        if groups.any(|group| !self.cursor.watermarked_groups.contains(group)) {
            self.set_watermark()?;
        }
        Ok(())
    }

    fn set_watermark(&mut self) -> Result<(), LogError> {
        self.cursor
            .watermarked_groups
            .extend(self.cursor.checkpoint.groups.keys());
        let mark = Mark::at_tail(&self.cursor.tail, &self.cursor.checkpoint);
        Ok(self.cursor.watermark.set(&mark)?)
    }

    /// Applies the effects of the synced records to the shared state, and runs their callbacks.
    fn complete(&mut self) {
        let effects = std::mem::take(&mut self.effects);
        let mut state = self.shared.lock();
        if let Some(live) = state.segments.get_mut(&self.cursor.tail.file.id) {
            live.end = self.cursor.tail.next;
        }
        state.synced = (self.cursor.tail.file.id.0, self.cursor.tail.synced);
        if !state.uses_full_size && self.cursor.tail.is_half_full() {
            state.uses_full_size = true;
            self.shared.spares.notify_all();
        }
        let callbacks = state.apply(effects, &self.shared.options, &self.shared.metrics);
        self.shared.publish_space(&state, self.cursor.tail.left());
        let has_blocked_appends = std::mem::take(&mut state.has_blocked_appends);
        drop(state);
        if has_blocked_appends {
            self.shared.queue_drained.notify_all();
        }
        call_all(callbacks, &Ok(()));
    }

    /// Writes a seal record, which states up to which offset the segment is synced. Recovery can
    /// then treat a bad record before that offset as damage instead of a torn write. The seal
    /// itself is not synced, so it survives a process crash but not a power loss.
    fn seal(&mut self, committed: Vec<(GroupId, Option<LogId>)>) -> Result<(), LogError> {
        let bytes = record_bytes(0) * (committed.len() + 1) + self.headroom();
        let fits = self.cursor.tail.fits(bytes);
        for (group, committed) in committed {
            self.group_checkpoint(group).committed = committed;
            if fits {
                let header = Header::bare(Kind::Committed, group, committed);
                self.cursor.tail.frame(header, None);
            }
        }
        if fits {
            let header = Header::bare(Kind::Seal, GroupId::CATALOG, None);
            self.cursor.tail.frame(header, None);
            self.write()?;
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), LogError> {
        let committed = self.shared.lock().take_committed();
        self.seal(committed)?;
        self.sync()?;
        self.set_watermark()
    }

    /// Ends the active segment, and starts one with space for `bytes` of records. Blocks until such
    /// a segment is available.
    fn rotate(&mut self, bytes: usize) -> Result<(), LogError> {
        self.flush()?;
        let free = self.wait_for_spare(bytes)?;
        self.cursor.tail.end()?;
        if let Some(bytes) = self.shared.options.sealed_bytes_read(free.size) {
            let outline = std::mem::take(&mut self.cursor.tail.outline);
            self.cursor
                .outlines
                .push(outline.finish(&self.cursor.tail.file), bytes);
        }
        self.begin(&free)
    }

    /// Returns a spare segment with space for `bytes` of records. While there is none, recycles
    /// segments or waits for the allocator.
    fn wait_for_spare(&mut self, bytes: usize) -> Result<Spare, LogError> {
        // The new segment begins with a checkpoint, which the headroom covers.
        let needed_bytes =
            (bytes + self.headroom()).min(self.shared.options.segment_bytes as usize);

        loop {
            let mut state = self.shared.lock();
            let retired = loop {
                if let Some(spare) = state.take_free(needed_bytes) {
                    self.shared.writer_waits.store(false, Relaxed);
                    self.shared.spares.notify_all();
                    return Ok(spare);
                }

                if self.fits_checkpoint() {
                    let retired = state.take_recyclable();
                    if !retired.is_empty() {
                        break retired;
                    }
                }

                if state.closing {
                    return Err(LogError::Closed);
                }
                state.needs_larger_segment = needed_bytes > self.cursor.tail.file.size as usize;
                state.uses_full_size = true;
                self.shared.writer_waits.store(true, Relaxed);
                self.shared.spares.notify_all();
                state = self.shared.wait(&self.shared.work, state);
            };

            drop(state);
            self.recycle(&retired)?;
        }
    }

    /// Starts the next segment in the file `free`.
    fn begin(&mut self, free: &Spare) -> Result<(), LogError> {
        let id = SegmentId(self.cursor.next_segment_id);
        self.cursor.next_segment_id += 1;
        let mut live = std::mem::take(&mut self.cursor.checkpoint.live);
        live.insert(id);
        self.cursor.checkpoint.set_live(live);
        self.cursor.tail = Tail::begin(free, id, self.cursor.log_id, &self.cursor.checkpoint)?;
        sync_dir(&self.shared.dir)?;
        let live = LiveSegment::from_tail(&self.cursor.tail);
        let mut state = self.shared.lock();
        state.begin_segment(live);
        self.shared.publish_space(&state, self.cursor.tail.left());
        drop(state);
        self.set_watermark()
    }

    /// Releases segments: first syncs a checkpoint without them, then reuses or deletes their
    /// files.
    fn recycle(&mut self, retired: &[LiveSegment]) -> Result<(), LogError> {
        let mut live = std::mem::take(&mut self.cursor.checkpoint.live);
        live.retain(|id| retired.iter().all(|retired| retired.file.id != *id));
        self.cursor.checkpoint.set_live(live);
        if self.fits_checkpoint() {
            self.cursor.tail.frame_checkpoint(&self.cursor.checkpoint);
            self.flush()?;
        } else {
            self.rotate(0)?;
        }
        for live in retired {
            self.release_file(live)?;
        }
        Ok(())
    }

    /// Keeps the file of a recycled segment as a spare, or deletes it.
    fn release_file(&self, live: &LiveSegment) -> Result<(), LogError> {
        let path = &live.file.path;
        outline::remove(path);
        let is_copy_on_write = disk::is_copy_on_write(path);

        let mut state = self.shared.lock();
        let size = live.file.size;
        let needs_spare = state.free.len() < self.shared.options.free_segments_max
            || self.shared.missing_bytes(&state) > 0;
        // A new spare is overwritten in place, so it replaces this file while there is space.
        let is_replaced = is_copy_on_write && !state.allocation_failed;
        let is_damaged = state.damaged.remove(&live.file.id).is_some();
        let is_reusable = !is_replaced && !is_damaged && !state.is_retired(live.file.id);

        if needs_spare && is_reusable && size == self.shared.spare_bytes(&state) {
            let name = format!("{}.free", live_name(live.file.id));
            let free = self.shared.dir.join(name);
            disk::rename(path, &free).map_err(IoFault::at("recycle", path))?;
            state.free.push(Spare { path: free, size });
        } else {
            disk::remove_file(path).map_err(IoFault::at("remove", path))?;
        }

        state.in_transition -= 1;
        self.shared.metrics.segments_recycled.fetch_add(1, Relaxed);
        self.shared.publish_space(&state, self.cursor.tail.left());
        drop(state);
        self.shared.spares.notify_all();
        Ok(())
    }

    /// Poisons the log, and fails all waiting operations in order.
    fn fail(&mut self, error: LogError) -> Arc<LogError> {
        tracing::error!(%error, "the log has failed");
        let error = Arc::new(error);
        self.shared
            .lock()
            .poison
            .get_or_insert_with(|| Arc::clone(&error));
        let mut callbacks = Vec::new();
        for effect in std::mem::take(&mut self.effects) {
            if let Effect::Finish { done, .. } = effect {
                callbacks.extend(done);
            }
        }
        callbacks.extend(self.unframed_ops.drain(..).filter_map(|op| op.done));
        call_all(callbacks, &Err(Arc::clone(&error)));
        self.shared.fail(&error);
        error
    }
}

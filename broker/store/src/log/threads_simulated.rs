//! Replaces the log's threads in a simulation. Their work is done by a task of the simulated node,
//! or directly by a caller that would block, so that the seed determines the order.

use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use crate::fault::IoFault;
use crate::log::cursor::WriteCursor;
use crate::log::record::HEADER_BYTES;
use crate::log::shared::Shared;
use crate::log::signal::{IdleWriter, Signal, Worker};
use crate::log::state::{State, Work};
use crate::log::writer::Writer;
use crate::log::{LogError, spares};
use crate::simulation;

impl Worker for Writer {
    fn fits(&self, bytes: usize) -> bool {
        Writer::fits(self, bytes)
    }

    fn perform(&mut self, work: Work) -> Option<Result<(), Arc<LogError>>> {
        Writer::perform(self, work)
    }
}

/// Holds no handles, because the task ends with its node.
pub(crate) struct Threads;

impl Threads {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        cursor: WriteCursor,
        spare_number: u64,
    ) -> Result<Self, LogError> {
        let writer = Writer::new(Arc::clone(shared), cursor);
        *shared.engine.lock() = IdleWriter {
            writer: Some(Box::new(writer)),
            spare_number,
            ended: None,
        };
        let wake = Arc::clone(&shared.engine.wake);
        wake.notify_one();
        let (weak, retry) = (Arc::downgrade(shared), shared.options.full_retry);
        tokio::spawn(run(wake, weak, shared.dir.clone(), retry));
        Ok(Self)
    }

    #[allow(clippy::unused_self, reason = "as with threads")]
    pub(crate) fn join(self, shared: &Shared) -> Result<(), Arc<LogError>> {
        shared.turn();
        let mut idle = shared.engine.lock();
        // Breaks the reference cycle between the writer and `Shared`.
        idle.writer = None;
        idle.ended.take().unwrap_or(Ok(()))
    }
}

async fn run(wake: Arc<Notify>, shared: Weak<Shared>, dir: PathBuf, retry: Duration) {
    loop {
        // The timeout is needed because nothing signals that a full disk has space again.
        let _ = tokio::time::timeout(retry, wake.notified()).await;
        tokio::time::sleep(Duration::from_millis(simulation::sync_ms(&dir))).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        shared.turn();
        shared.rot_if_asked();
    }
}

impl Shared {
    /// See [`simulation::rot`]. It picks one of the last entries that the synced tables have
    /// applied, since their events are the most likely to be needed.
    fn rot_if_asked(&self) -> Option<()> {
        if !simulation::world().disk_for_path(&self.dir).ok()?.rots {
            return None;
        }
        let below = |count: usize| simulation::random() as usize % count.max(1);

        let state = self.lock();
        let group = state.groups.values().nth(below(state.groups.len()))?;
        let index = group
            .retention
            .flushed_index()?
            .checked_sub(below(20) as u64)
            // Empty tables report 0 too, and have not applied that entry.
            .filter(|index| *index > 0)?;
        let entry = group
            .index
            .get(index)
            .filter(|entry| entry.slot.body_len > 0)?;
        let file = &state.segments[&entry.segment].file;
        let offset =
            entry.slot.offset + (HEADER_BYTES + below(entry.slot.body_len as usize)) as u32;

        let mut byte = [0];
        file.read_at(&mut byte, offset).ok()?;
        // Sync the seal record first, or recovery could mistake the damage for a torn write.
        file.sync().ok()?;
        file.write_bytes_at(&[byte[0] ^ 1], offset).ok()?;
        file.sync().ok()?;
        simulation::world().disk_for_path(&self.dir).ok()?.rots = false;
        Some(())
    }

    /// Releases the lock and does the pending work, instead of waiting for it.
    pub(crate) fn wait<'a>(
        &'a self,
        _: &Signal,
        state: MutexGuard<'a, State>,
    ) -> MutexGuard<'a, State> {
        drop(state);
        self.turn();
        self.lock()
    }

    /// Does all pending work of the writer and the spare allocator.
    pub(crate) fn turn(&self) {
        self.make_spares();
        let Some(mut writer) = self.engine.lock().writer.take() else {
            return;
        };
        while let Some(work) = self.next_work(&*writer) {
            if let Some(ended) = writer.perform(work) {
                self.engine.lock().ended = Some(ended);
                return;
            }
        }
        self.engine.lock().writer = Some(writer);
        self.make_spares();
    }

    /// Returns the next task that cannot block. The real writer waits when it lacks a segment. This
    /// one cannot, so on a full disk it takes only operations that are certain to fit.
    fn next_work(&self, writer: &dyn Worker) -> Option<Work> {
        let mut state = self.lock();
        if state.poison.is_some() {
            return None;
        }
        if has_space(&state, writer) {
            return state.next_work();
        }
        // Offer only the first operation, and put the others back afterwards.
        let first = state.queue.len().min(1);
        let later = state.queue.split_off(first);
        let work = has_space(&state, writer).then(|| state.next_work());
        state.queue.extend(later);
        work.flatten()
    }

    fn wants_spare(&self) -> bool {
        let state = self.lock();
        self.lacks_spare(&state) && !state.closing
    }

    fn make_spares(&self) {
        let mut allocation_failed = false;
        while self.wants_spare() && !allocation_failed {
            let number = self.engine.lock().spare_number;
            let size = self.spare_bytes(&self.lock());
            match self
                .check_spare_space(size)
                .and_then(|()| spares::create_spare(&self.dir, number, size, || false))
            {
                Ok(spare) => {
                    self.engine.lock().spare_number += 1;
                    self.lock().free.push(spare);
                    self.add_free_bytes(size.into());
                }
                Err(fault) if fault.is_full() => allocation_failed = true,
                // The disk is dead. Closing keeps the writer from waiting for a segment.
                Err(_) => self.lock().closing = true,
            }
        }
        let mut state = self.lock();
        state.allocation_failed = allocation_failed;
        self.publish_full(&state);
    }

    /// Ignores the disk reserve if the writer needs a segment, because it cannot wait.
    fn check_spare_space(&self, size: u32) -> Result<(), IoFault> {
        let waits = self.writer_waits.load(Relaxed);
        spares::check_disk_space(self, size, waits)
    }
}

/// Returns whether all queued operations fit into the existing segments.
fn has_space(state: &State, writer: &dyn Worker) -> bool {
    /// An upper bound for the checkpoints and the end record of a segment.
    const OVERHEAD_BYTES: usize = 16 << 10;
    let bytes = state.queue_bytes();
    let sizes = state.free.iter().map(|spare| spare.size as usize);
    // A record is never split, so up to half of each further segment can stay unused.
    let in_all = sizes.clone().sum::<usize>() / 2;
    // The operations also fit if the largest spare alone can hold them.
    let in_one = sizes.max().unwrap_or(0).saturating_sub(OVERHEAD_BYTES);
    !state.allocation_failed || state.closing || bytes <= in_all.max(in_one) || writer.fits(bytes)
}

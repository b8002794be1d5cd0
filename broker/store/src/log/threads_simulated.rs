//! What the threads of a log do, done by a task of the simulated node, or at once by whoever would
//! wait for it: in an order that the seed decides.

use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use crate::fault::IoFault;
use crate::log::shared::Shared;
use crate::log::signal::{Rest, Signal, Worker};
use crate::log::start::Start;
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

/// Nothing: a task ends with its node.
pub(crate) struct Threads;

impl Threads {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        start: Start,
        spare_number: u64,
    ) -> Result<Self, LogError> {
        let writer = Writer::new(Arc::clone(shared), start);
        *shared.engine.lock() = Rest {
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
        let mut rest = shared.engine.lock();
        // Ends a circle of references, which would keep both sides in memory.
        rest.writer = None;
        rest.ended.take().unwrap_or(Ok(()))
    }
}

async fn run(wake: Arc<Notify>, shared: Weak<Shared>, dir: PathBuf, retry: Duration) {
    loop {
        // Nobody tells when a full disk has room again.
        let _ = tokio::time::timeout(retry, wake.notified()).await;
        tokio::time::sleep(Duration::from_millis(simulation::sync_ms(&dir))).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        shared.turn();
    }
}

impl Shared {
    /// Gives up the lock and does what is waited for.
    pub(crate) fn wait<'a>(
        &'a self,
        _: &Signal,
        state: MutexGuard<'a, State>,
    ) -> MutexGuard<'a, State> {
        drop(state);
        self.turn();
        self.lock()
    }

    /// Does all that there is to do for the threads of a log.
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

    /// A thread writes until it lacks a segment, and waits there. This writer cannot wait, so on a
    /// full disk it takes only operations that are sure to fit.
    fn next_work(&self, writer: &dyn Worker) -> Option<Work> {
        let mut state = self.lock();
        if state.poison.is_some() {
            return None;
        }
        if has_space(&state, writer) {
            return state.next_work();
        }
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
        let mut starved = false;
        while self.wants_spare() && !starved {
            let number = self.engine.lock().spare_number;
            let size = self.spare_bytes(&self.lock());
            match self
                .find_room(size)
                .and_then(|()| spares::make(&self.dir, number, size, || false))
            {
                Ok(spare) => {
                    self.engine.lock().spare_number += 1;
                    self.lock().free.push(spare);
                    self.add_free_bytes(size.into());
                }
                Err(fault) if fault.is_full() => starved = true,
                // The disk is dead: nobody is to wait for a segment any more.
                Err(_) => self.lock().closing = true,
            }
        }
        let mut state = self.lock();
        state.starved = starved;
        self.tell_full(&state);
    }

    /// A writer that needs a segment gets one, whatever others are left with: it cannot wait here.
    fn find_room(&self, size: u32) -> Result<(), IoFault> {
        let waits = self.writer_waits.load(Relaxed);
        spares::has_room(self, size, waits)
    }
}

/// Whether everything in the queue fits the segments that exist.
fn has_space(state: &State, writer: &dyn Worker) -> bool {
    /// More than the checkpoints and the end record of a segment take.
    const OVERHEAD_BYTES: usize = 16 << 10;
    let bytes = state.queue_bytes();
    let sizes = state.free.iter().map(|spare| spare.size as usize);
    // A record is never split, so up to half of each further segment can stay unused.
    let in_all = sizes.clone().sum::<usize>() / 2;
    let in_one = sizes.max().unwrap_or(0).saturating_sub(OVERHEAD_BYTES);
    !state.starved || state.closing || bytes <= in_all.max(in_one) || writer.fits(bytes)
}

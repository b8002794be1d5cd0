//! The signals of simulated tables: a caller that would block runs the flusher instead.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use crate::clock::Instant;
use crate::tables::state::State;

/// A reference to the flusher, which a waiting caller runs itself.
#[derive(Default)]
pub(crate) struct ChangeSignal(OnceLock<Weak<IdleFlusher>>);

impl ChangeSignal {
    /// Does nothing, because no thread waits in a simulation.
    #[allow(clippy::unused_self, reason = "as with threads")]
    pub(crate) fn notify_all(&self) {}

    /// Runs the flusher while `busy` returns true. The returned flag is false if it still does
    /// after several turns.
    pub(crate) fn wait_while<'a>(
        &self,
        mutex: &'a Mutex<State>,
        mut state: MutexGuard<'a, State>,
        _: Duration,
        mut busy: impl FnMut(&mut State) -> bool,
    ) -> (MutexGuard<'a, State>, bool) {
        /// One turn may freeze, the next write, and a third sync.
        const TURNS_MAX: usize = 8;
        for _ in 0..TURNS_MAX {
            if !busy(&mut state) {
                return (state, true);
            }
            drop(state);
            if let Some(idle) = self.0.get().and_then(Weak::upgrade) {
                idle.turn();
            }
            state = mutex.lock().unwrap_or_else(PoisonError::into_inner);
        }
        let is_done = !busy(&mut state);
        (state, is_done)
    }
}

/// The flusher, as a trait because it refers to the state that stores it.
pub(crate) trait Worker: Send {
    /// Does what is due. Continues with the next deadline, or breaks when stopped or failed.
    fn step(&mut self) -> ControlFlow<(), Option<Instant>>;
}

/// Holds the flusher between its turns, and wakes its task.
#[derive(Default)]
pub(crate) struct Engine(pub(crate) Arc<IdleFlusher>);

#[derive(Default)]
pub(crate) struct IdleFlusher {
    pub(crate) wake: Notify,
    flusher: Mutex<Option<Box<dyn Worker>>>,
}

impl Engine {
    pub(crate) fn wake(&self) {
        self.0.wake.notify_one();
    }

    /// Registers the signal of a group that the flusher now serves.
    pub(crate) fn serve(&self, changed: &ChangeSignal) {
        let _ = changed.0.set(Arc::downgrade(&self.0));
    }
}

impl IdleFlusher {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Box<dyn Worker>>> {
        self.flusher.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes and syncs whatever is due. Returns the deadline for the next turn.
    pub(crate) fn turn(&self) -> Option<Instant> {
        let mut flusher = self.lock().take()?;
        let deadline = flusher.step().continue_value()?;
        *self.lock() = Some(flusher);
        deadline
    }
}

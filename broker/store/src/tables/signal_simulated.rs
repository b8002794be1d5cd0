//! The signals of simulated tables: a caller that would block runs the flusher instead.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use crate::clock::Instant;
use crate::tables::state::State;

/// The flusher, which everybody who waits has to drive.
#[derive(Default)]
pub(crate) struct Changed(OnceLock<Weak<Rest>>);

impl Changed {
    /// Nobody ever waits.
    #[allow(clippy::unused_self, reason = "as with threads")]
    pub(crate) fn tell(&self) {}

    /// Lets the flusher work while `busy`; false when that leads nowhere.
    pub(crate) fn wait_while<'a>(
        &self,
        mutex: &'a Mutex<State>,
        mut state: MutexGuard<'a, State>,
        _: Duration,
        mut busy: impl FnMut(&mut State) -> bool,
    ) -> (MutexGuard<'a, State>, bool) {
        /// A turn may freeze, the next one write, and one more sync.
        const TURNS_MAX: usize = 8;
        for _ in 0..TURNS_MAX {
            if !busy(&mut state) {
                return (state, true);
            }
            drop(state);
            if let Some(rest) = self.0.get().and_then(Weak::upgrade) {
                rest.turn();
            }
            state = mutex.lock().unwrap_or_else(PoisonError::into_inner);
        }
        let came = !busy(&mut state);
        (state, came)
    }
}

/// The flusher, as a trait because it refers to the state that stores it.
pub(crate) trait Worker: Send {
    /// Does what is due. Continues with the next deadline, or breaks when stopped or failed.
    fn step(&mut self) -> ControlFlow<(), Option<Instant>>;
}

/// The flusher, while it is not at work.
#[derive(Default)]
pub(crate) struct Engine(pub(crate) Arc<Rest>);

#[derive(Default)]
pub(crate) struct Rest {
    pub(crate) wake: Notify,
    flusher: Mutex<Option<Box<dyn Worker>>>,
}

impl Engine {
    pub(crate) fn wake(&self) {
        self.0.wake.notify_one();
    }

    /// Registers the signal of a group that the flusher now serves.
    pub(crate) fn serve(&self, changed: &Changed) {
        let _ = changed.0.set(Arc::downgrade(&self.0));
    }
}

impl Rest {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Box<dyn Worker>>> {
        self.flusher.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes and syncs what is due; when to look again.
    pub(crate) fn turn(&self) -> Option<Instant> {
        let mut flusher = self.lock().take()?;
        let deadline = flusher.step().continue_value()?;
        *self.lock() = Some(flusher);
        deadline
    }
}

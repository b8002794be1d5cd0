//! The condition variables between the flusher and the owners of tables. `signal_simulated.rs`
//! replaces this module in a simulation.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::tables::state::State;

/// What an owner waits on.
#[derive(Default)]
pub(crate) struct Changed(Condvar);

impl Changed {
    /// Wakes whoever waits.
    pub(crate) fn tell(&self) {
        self.0.notify_all();
    }

    /// Waits while `busy`, for `max` at most. The flag is false after a timeout.
    pub(crate) fn wait_while<'a>(
        &self,
        _: &'a Mutex<State>,
        state: MutexGuard<'a, State>,
        max: Duration,
        busy: impl FnMut(&mut State) -> bool,
    ) -> (MutexGuard<'a, State>, bool) {
        let waited = self.0.wait_timeout_while(state, max, busy);
        let (state, outcome) = waited.unwrap_or_else(PoisonError::into_inner);
        (state, !outcome.timed_out())
    }
}

/// What the flusher waits on.
#[derive(Default)]
pub(crate) struct Engine(pub(crate) Condvar);

impl Engine {
    pub(crate) fn wake(&self) {
        self.0.notify_one();
    }

    /// Registers the signal of a group that the flusher now serves.
    #[allow(clippy::unused_self, reason = "a simulated one has to know")]
    pub(crate) fn serve(&self, _: &Changed) {}
}

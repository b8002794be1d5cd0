//! The condition variables between the flusher and the owners of tables. `signal_simulated.rs`
//! replaces this module in a simulation.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::tables::state::State;

/// Signals a change of a group's state to the threads that wait for the flusher.
#[derive(Default)]
pub(crate) struct ChangeSignal(Condvar);

impl ChangeSignal {
    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
    }

    /// Waits while `busy` returns true, for at most `max`. The returned flag is false after a
    /// timeout.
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

/// Wakes the flusher.
#[derive(Default)]
pub(crate) struct Engine(pub(crate) Condvar);

impl Engine {
    pub(crate) fn wake(&self) {
        self.0.notify_one();
    }

    /// Registers the signal of a group that the flusher now serves.
    #[allow(clippy::unused_self, reason = "the simulated version needs `self`")]
    pub(crate) fn serve(&self, _: &ChangeSignal) {}
}

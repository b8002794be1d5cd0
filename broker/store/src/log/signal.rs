//! The condition variables of a log. `signal_simulated.rs` replaces this module in a simulation.

use std::sync::Condvar;

pub(crate) type Signal = Condvar;

/// Creates signals. The simulated version also holds the writer.
pub(crate) struct Engine;

impl Engine {
    pub(crate) fn new() -> Self {
        Self
    }

    #[allow(clippy::unused_self, reason = "the simulated version needs `self`")]
    pub(crate) fn signal(&self) -> Signal {
        Condvar::new()
    }
}

//! The condition variables of a log. `signal_simulated.rs` replaces this module in a simulation.

use std::sync::Condvar;

/// What threads wait on.
pub(crate) type Signal = Condvar;

/// Creates signals. The simulated version also holds the writer.
pub(crate) struct Engine;

impl Engine {
    pub(crate) fn new() -> Self {
        Self
    }

    #[allow(clippy::unused_self, reason = "a simulated one is told")]
    pub(crate) fn signal(&self) -> Signal {
        Condvar::new()
    }
}

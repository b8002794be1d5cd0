//! The signals of a simulated log: they wake a task, and never block.

use std::sync::{Arc, LockResult, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::log::LogError;
use crate::log::state::{State, Work};

/// Wakes the task.
pub(crate) struct Signal(Arc<Notify>);

/// The result of a wait, which always times out in a simulation.
pub(crate) struct Waited;

impl Waited {
    pub(crate) fn timed_out(&self) -> bool {
        true
    }
}

impl Signal {
    pub(crate) fn notify_all(&self) {
        self.0.notify_one();
    }

    /// Nobody waits in a simulation.
    pub(crate) fn wait_timeout<'a>(
        &self,
        state: MutexGuard<'a, State>,
        _: Duration,
    ) -> LockResult<(MutexGuard<'a, State>, Waited)> {
        Ok((state, Waited))
    }
}

/// The writer, as a trait because it refers to the state that stores it.
pub(crate) trait Worker: Send {
    fn fits(&self, bytes: usize) -> bool;
    fn perform(&mut self, work: Work) -> Option<Result<(), Arc<LogError>>>;
}

/// The writer, when it is not at work, and what became of it.
#[derive(Default)]
pub(crate) struct Engine {
    pub(crate) wake: Arc<Notify>,
    at_rest: Mutex<Rest>,
}

#[derive(Default)]
pub(crate) struct Rest {
    pub(crate) writer: Option<Box<dyn Worker>>,
    pub(crate) spare_number: u64,
    pub(crate) ended: Option<Result<(), Arc<LogError>>>,
}

impl Engine {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn signal(&self) -> Signal {
        Signal(Arc::clone(&self.wake))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Rest> {
        self.at_rest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

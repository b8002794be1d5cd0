//! The signals of a simulated log: they wake a task, and never block.

use std::sync::{Arc, LockResult, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::log::LogError;
use crate::log::state::{State, Work};

/// Wakes the task that replaces the log's threads.
pub(crate) struct Signal(Arc<Notify>);

/// The result of a wait, which always times out in a simulation.
pub(crate) struct WaitResult;

impl WaitResult {
    pub(crate) fn timed_out(&self) -> bool {
        true
    }
}

impl Signal {
    pub(crate) fn notify_all(&self) {
        self.0.notify_one();
    }

    /// Returns immediately, because a simulation must not block.
    pub(crate) fn wait_timeout<'a>(
        &self,
        state: MutexGuard<'a, State>,
        _: Duration,
    ) -> LockResult<(MutexGuard<'a, State>, WaitResult)> {
        Ok((state, WaitResult))
    }
}

/// The writer, as a trait because it refers to the state that stores it.
pub(crate) trait Worker: Send {
    fn fits(&self, bytes: usize) -> bool;
    fn perform(&mut self, work: Work) -> Option<Result<(), Arc<LogError>>>;
}

/// Holds the writer between its turns, and the signal that wakes its task.
#[derive(Default)]
pub(crate) struct Engine {
    pub(crate) wake: Arc<Notify>,
    idle: Mutex<IdleWriter>,
}

/// The writer between two turns. A turn does all work that is pending at that moment.
#[derive(Default)]
pub(crate) struct IdleWriter {
    pub(crate) writer: Option<Box<dyn Worker>>,
    pub(crate) spare_number: u64,
    /// The writer's final result, once the log has closed or failed.
    pub(crate) ended: Option<Result<(), Arc<LogError>>>,
}

impl Engine {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn signal(&self) -> Signal {
        Signal(Arc::clone(&self.wake))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, IdleWriter> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

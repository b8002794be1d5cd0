//! Starts the flusher's thread at a low priority, and lets it sleep until there is work.

use std::io;
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;

use millrace_model::Fault;

use crate::clock::Instant;
use crate::tables::flusher::{Flusher, FlusherControl};
use crate::tables::shared::SharedState;

impl FlusherControl {
    /// Sleeps until woken or until `deadline`. Returns the registered groups, or `None` if the
    /// flusher must stop.
    pub(crate) fn next(&self, deadline: Option<Instant>) -> Option<Vec<Arc<SharedState>>> {
        let mut inner = self.lock();
        loop {
            let timeout = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            if inner.stopped {
                return None;
            }
            if inner.woken || timeout.is_some_and(|timeout| timeout.is_zero()) {
                inner.woken = false;
                return Some(inner.groups.clone());
            }
            let condvar = &self.engine.0;
            inner = match timeout {
                None => condvar.wait(inner).unwrap_or_else(PoisonError::into_inner),
                Some(timeout) => {
                    let waited = condvar.wait_timeout(inner, timeout);
                    let (guard, _) = waited.unwrap_or_else(PoisonError::into_inner);
                    guard
                }
            };
        }
    }
}

/// Runs `work` on a thread of lower priority, which the threads that it starts inherit. No request
/// waits for tables to be written, so on a busy machine flushes and compactions should yield to
/// requests. The lag is bounded, because a group with a full overlay waits for the flusher.
///
/// # Panics
/// When `work` does.
pub(crate) fn with_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("tables-open".into())
            .spawn_scoped(scope, || {
                lower_priority();
                work()
            })?;
        let result = thread.join();
        Ok(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Lowers the priority of this thread, and of the threads that it starts.
fn lower_priority() {
    /// Five steps of niceness reduce the scheduling weight to a third. On a busy machine, that
    /// leaves a quarter of a core, which is what the tables need at the broker's full write rate.
    const NICENESS_CHANGE: i32 = 5;
    if let Err(error) = millrace_platform::change_thread_priority(NICENESS_CHANGE) {
        tracing::debug!(%error, "cannot lower the table writer's priority");
    }
}

pub(crate) struct FlusherThread(JoinHandle<()>);

impl FlusherThread {
    pub(crate) fn start(flusher: Flusher) -> Result<Self, Fault> {
        let spawned = std::thread::Builder::new()
            .name("tables".into())
            .spawn(move || {
                lower_priority();
                flusher.run();
            });
        let failed = |error| Fault::new("start the flusher of tables", error);
        spawned.map(Self).map_err(failed)
    }

    /// Waits for the thread, after [`FlusherControl::stop`].
    pub(crate) fn join(self) {
        // The flusher catches its panics, and reports them as faults.
        self.0.join().ok();
    }
}

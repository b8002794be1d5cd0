//! The thread of the flusher, and waiting for it.

use std::io;
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;

use millrace_model::Fault;

use crate::clock::Instant;
use crate::tables::cell::Cell;
use crate::tables::flusher::{Desk, Flusher};

impl Desk {
    /// Sleeps until woken or `deadline`; `None` when it is time to end.
    pub(crate) fn next(&self, deadline: Option<Instant>) -> Option<Vec<Arc<Cell>>> {
        let mut signal = self.lock();
        loop {
            let left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            if signal.stopped {
                return None;
            }
            if signal.woken || left.is_some_and(|left| left.is_zero()) {
                signal.woken = false;
                return Some(signal.cells.clone());
            }
            signal = match left {
                None => self
                    .engine
                    .0
                    .wait(signal)
                    .unwrap_or_else(PoisonError::into_inner),
                Some(left) => {
                    let waited = self.engine.0.wait_timeout(signal, left);
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }
}

/// Does `work` on a thread of lower priority, which the threads that it starts inherit. No request
/// waits for tables to be written, so on a busy machine flushes and compactions should yield to
/// requests. Memory bounds the lag: a group that fills its memory waits for the flusher.
///
/// # Panics
/// When `work` does.
pub(crate) fn behind_others<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let behind = std::thread::Builder::new()
            .name("tables-open".into())
            .spawn_scoped(scope, || {
                run_behind_others();
                work()
            })?;
        let done = behind.join();
        Ok(done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Lowers the priority of this thread, and of the threads that it starts.
fn run_behind_others() {
    /// Niceness is -20 to 19. Five steps are a third of the weight: on a machine that others keep
    /// busy, a quarter of a core is left, which is what the tables need when the broker is filled
    /// at full speed.
    const BEHIND_OTHERS: i32 = 5;
    if let Err(error) = rustix::process::nice(BEHIND_OTHERS) {
        tracing::debug!(%error, "cannot lower the table writer's priority");
    }
}

/// The thread of the flusher.
pub(crate) struct FlusherThread(JoinHandle<()>);

impl FlusherThread {
    pub(crate) fn start(flusher: Flusher) -> Result<Self, Fault> {
        let spawned = std::thread::Builder::new()
            .name("tables".into())
            .spawn(move || {
                run_behind_others();
                flusher.run();
            });
        let failed = |error| Fault::new("start the flusher of tables", error);
        spawned.map(Self).map_err(failed)
    }

    /// Waits until it has ended, as it was told to.
    pub(crate) fn join(self) {
        // Its panics are caught and told as faults.
        self.0.join().ok();
    }
}

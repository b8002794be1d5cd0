//! Replaces the flusher's thread in a simulation. Its work is done by a task of the simulated node,
//! or directly by a caller that would block.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use millrace_model::Fault;

use crate::clock::Instant;
use crate::tables::flusher::{Flusher, FlusherControl};
use crate::tables::signal::{IdleFlusher, Worker};

/// Runs `work` directly, because a simulation has only one thread.
#[allow(clippy::unnecessary_wraps, reason = "as with threads")]
pub(crate) fn with_low_priority<T>(work: impl FnOnce() -> T) -> std::io::Result<T> {
    Ok(work())
}

impl Worker for Flusher {
    fn step(&mut self) -> ControlFlow<(), Option<Instant>> {
        let mut inner = self.control.lock();
        if inner.stopped {
            return ControlFlow::Break(());
        }
        inner.woken = false;
        let groups = inner.groups.clone();
        drop(inner);
        match self.turn(&groups) {
            Ok(deadline) => ControlFlow::Continue(deadline),
            Err(fault) => {
                self.control.fail(&fault);
                ControlFlow::Break(())
            }
        }
    }
}

async fn run(control: Weak<FlusherControl>, idle: Arc<IdleFlusher>) {
    let mut deadline = None;
    loop {
        let woken = idle.wake.notified();
        match deadline {
            None => woken.await,
            Some(deadline) => {
                let _ = tokio::time::timeout_at(deadline, woken).await;
            }
        }
        if control.upgrade().is_none() {
            return;
        }
        deadline = idle.turn();
    }
}

/// The handle of the flusher's task.
pub(crate) struct FlusherThread(Arc<IdleFlusher>);

impl FlusherThread {
    #[allow(clippy::unnecessary_wraps, reason = "as with threads")]
    pub(crate) fn start(flusher: Flusher) -> Result<Self, Fault> {
        let idle = Arc::clone(&flusher.control.engine.0);
        let control = Arc::downgrade(&flusher.control);
        *idle.lock() = Some(Box::new(flusher));
        tokio::spawn(run(control, Arc::clone(&idle)));
        Ok(Self(idle))
    }

    /// Drops the flusher, which breaks its reference cycle with [`FlusherControl`].
    pub(crate) fn join(self) {
        self.0.lock().take();
    }
}

//! What the thread of the flusher does, done by a task of the simulated node, or at once by whoever
//! would wait for it.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use millrace_model::Fault;

use crate::clock::Instant;
use crate::tables::flusher::{Desk, Flusher};
use crate::tables::signal::{Rest, Worker};

/// There are no threads.
#[allow(clippy::unnecessary_wraps, reason = "as with threads")]
pub(crate) fn behind_others<T>(work: impl FnOnce() -> T) -> std::io::Result<T> {
    Ok(work())
}

impl Worker for Flusher {
    fn step(&mut self) -> ControlFlow<(), Option<Instant>> {
        let mut signal = self.desk.lock();
        if signal.stopped {
            return ControlFlow::Break(());
        }
        signal.woken = false;
        let cells = signal.cells.clone();
        drop(signal);
        match self.turn(&cells) {
            Ok(deadline) => ControlFlow::Continue(deadline),
            Err(fault) => {
                self.desk.fail(&fault);
                ControlFlow::Break(())
            }
        }
    }
}

async fn run(desk: Weak<Desk>, rest: Arc<Rest>) {
    let mut deadline = None;
    loop {
        let woken = rest.wake.notified();
        match deadline {
            None => woken.await,
            Some(deadline) => {
                let _ = tokio::time::timeout_at(deadline, woken).await;
            }
        }
        if desk.upgrade().is_none() {
            return;
        }
        deadline = rest.turn();
    }
}

/// Ends the flusher.
pub(crate) struct FlusherThread(Arc<Rest>);

impl FlusherThread {
    #[allow(clippy::unnecessary_wraps, reason = "as with threads")]
    pub(crate) fn start(flusher: Flusher) -> Result<Self, Fault> {
        let rest = Arc::clone(&flusher.desk.engine.0);
        let desk = Arc::downgrade(&flusher.desk);
        *rest.lock() = Some(Box::new(flusher));
        tokio::spawn(run(desk, Arc::clone(&rest)));
        Ok(Self(rest))
    }

    /// Ends a circle of references, which would keep both sides in memory.
    pub(crate) fn join(self) {
        self.0.lock().take();
    }
}

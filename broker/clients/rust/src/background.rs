//! The thread that has a client's connections and sends its batches.
//!
//! All clones share those. On the runtime of one caller, they would stall for the others whenever
//! that runtime is idle or has ended.

use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::task::AbortOnDropHandle;

/// The thread ends when this is dropped.
pub(crate) struct Background {
    handle: Handle,
    thread: thread::ThreadId,
    _alive: oneshot::Sender<()>,
}

impl Background {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (alive, dropped) = oneshot::channel();
        let builder = thread::Builder::new().name("millrace".into());
        let thread = builder.spawn(move || runtime.block_on(dropped))?;
        Ok(Self {
            handle,
            thread: thread.thread().id(),
            _alive: alive,
        })
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(task)
    }

    /// Runs work on the thread, until it ends or this future is dropped.
    ///
    /// For a caller on that thread, dropping takes effect at once.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        if thread::current().id() == self.thread {
            return Ok(Box::pin(work).await);
        }
        AbortOnDropHandle::new(self.spawn(work)).await
    }
}

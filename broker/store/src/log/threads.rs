//! The two threads of a log: the writer, and the allocator of spare segments.

use std::sync::Arc;
use std::thread::JoinHandle;

use crate::fault::IoFault;
use crate::log::cursor::WriteCursor;
use crate::log::shared::Shared;
use crate::log::writer::Writer;
use crate::log::{LogError, spares};

pub(crate) struct Threads {
    writer: JoinHandle<Result<(), Arc<LogError>>>,
    allocator: JoinHandle<()>,
}

impl Threads {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        cursor: WriteCursor,
        spare_number: u64,
    ) -> Result<Self, LogError> {
        let writer = Writer::new(Arc::clone(shared), cursor);
        let allocator_shared = Arc::clone(shared);
        let guard = FailOnPanic(Arc::clone(shared));
        let writer = spawn("log-writer", shared, move || {
            let _guard = guard;
            raise_priority();
            writer.run()
        })?;
        let allocator = spawn("log-spares", shared, move || {
            spares::run(&allocator_shared, spare_number);
        })?;
        Ok(Self { writer, allocator })
    }

    /// Waits for both threads after `closing` was set. Returns the writer's result.
    pub(crate) fn join(self, _: &Shared) -> Result<(), Arc<LogError>> {
        let writer_result = self.writer.join();
        // The allocator has no result, and a panic in it has already been printed.
        let _ = self.allocator.join();
        writer_result.unwrap_or_else(|_| Err(Arc::new(LogError::WriterPanicked)))
    }
}

/// Fails all waiting operations if the writer thread panics.
struct FailOnPanic(Arc<Shared>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&Arc::new(LogError::WriterPanicked));
        }
    }
}

/// Raises the priority of this thread. All requests wait for the writer, which needs little CPU,
/// but on a busy machine Linux delays it by up to 4 ms after each sync. The higher priority gains
/// 10 % of throughput and 15 % of p99 latency there. It needs `CAP_SYS_NICE`, and is optional.
fn raise_priority() {
    /// Niceness is -20 to 19.
    const NICENESS_CHANGE: i32 = -15;
    if let Err(error) = millrace_platform::change_thread_priority(NICENESS_CHANGE) {
        tracing::debug!(%error, "cannot raise the log writer's priority");
    }
}

fn spawn<T: Send + 'static>(
    name: &str,
    shared: &Shared,
    body: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, LogError> {
    let spawned = std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(body);
    Ok(spawned.map_err(IoFault::at("start a thread for", &shared.dir))?)
}

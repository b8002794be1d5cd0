//! The tokio runtime of the broker.

use std::io;
use std::num::NonZero;

use tokio::runtime::{Builder, Runtime};

use crate::test_host;

/// Starts the runtime of `serve`, and of the floor server that `bench` measures the broker against.
/// It has `threads` workers, by default the number of cores minus one.
///
/// The remaining core is for the log writer, the tables' threads, the kernel's networking, and
/// other processes. On two cores, one worker needs a fifth less CPU time per event than two,
/// between which requests migrate, and has a lower tail latency; see
/// `broker/docs/internals/speed.md`.
///
/// # Errors
/// When the operating system refuses the threads.
pub(crate) fn start(threads: Option<usize>) -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(workers(threads))
        .thread_name("millrace")
        .enable_all()
        .build()
}

/// The number of request threads, given the setting `threads`.
pub(crate) fn workers(threads: Option<usize>) -> usize {
    threads.unwrap_or((cores() - 1).max(1))
}

/// The number of cores that the broker may use, at least 1.
pub(crate) fn cores() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    test_host::cores_max().map_or(cores, |max| max.clamp(1, cores))
}

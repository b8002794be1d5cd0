//! The data that a log's handles and threads share: the locked state, its condition variables, and
//! the values that are read without the lock.

use bytes::Bytes;
use quick_cache::sync::Cache;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::log::signal::{Engine, Signal};
use crate::log::state::State;
use crate::log::{Callback, LogError, LogMetrics, LogOptions, SegmentId, Space};

/// The spare segments that payloads may not use once the disk is full. They are left for acks,
/// receives and votes.
pub(crate) const RESERVE_SEGMENTS: usize = 1;
/// The capacity of the block cache: up to 16 MiB.
const BLOCKS_MAX: usize = 1_024;
/// The panic message for a poisoned lock.
pub(crate) const POISONED: &str =
    "a panic under the log's lock is a bug, and nothing may be written after it";

/// Identifies a block of an entry's body in the block cache.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct BlockKey {
    pub(crate) segment: SegmentId,
    pub(crate) record_offset: u32,
    /// The block's offset in the body.
    pub(crate) block_start: usize,
}

pub(crate) struct Shared {
    pub(crate) dir: PathBuf,
    pub(crate) options: LogOptions,
    pub(crate) metrics: Arc<LogMetrics>,
    state: Mutex<State>,
    /// Blocks of entries whose checksums were verified.
    pub(crate) blocks: Cache<BlockKey, Bytes>,
    /// Wakes the writer when there is work.
    pub(crate) work: Signal,
    /// Wakes blocked appenders when the write queue has shrunk.
    pub(crate) queue_drained: Signal,
    /// Wakes the spare allocator when a spare was taken or the log is closing.
    pub(crate) spares: Signal,
    /// Whether the writer is blocked because no free segment is available.
    pub(crate) writer_waits: AtomicBool,
    free_bytes: AtomicU64,
    pub(crate) reserved_bytes: AtomicU64,
    full: AtomicBool,
    /// Replaces the threads in a simulation.
    #[cfg_attr(not(simulation), allow(dead_code))]
    pub(crate) engine: Engine,
}

impl Shared {
    pub(crate) fn new(dir: PathBuf, options: LogOptions, state: State) -> Self {
        let engine = Engine::new();
        Self {
            dir,
            options,
            metrics: Arc::default(),
            state: Mutex::new(state),
            blocks: Cache::with_options(
                crate::read_cache::options(BLOCKS_MAX),
                Default::default(),
                Default::default(),
                Default::default(),
            ),
            work: engine.signal(),
            queue_drained: engine.signal(),
            spares: engine.signal(),
            writer_waits: AtomicBool::new(false),
            free_bytes: AtomicU64::new(0),
            reserved_bytes: AtomicU64::new(0),
            full: AtomicBool::new(false),
            engine,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(POISONED)
    }

    /// Releases the lock, waits for `signal`, and locks again.
    #[cfg(not(simulation))]
    pub(crate) fn wait<'a>(
        &self,
        signal: &Signal,
        state: MutexGuard<'a, State>,
    ) -> MutexGuard<'a, State> {
        signal.wait(state).expect(POISONED)
    }

    /// Publishes the free space. Must be called whenever segments are added or removed.
    pub(crate) fn publish_space(&self, state: &State, active_left: u32) {
        let free_bytes = state.ready_bytes() + u64::from(active_left);
        self.free_bytes.store(free_bytes, Relaxed);
        self.publish_full(state);
        self.metrics
            .segments_live
            .store(state.segments.len() as u64, Relaxed);
        self.publish_spare_count(state);
    }

    pub(crate) fn publish_spare_count(&self, state: &State) {
        let count = state.free.len() as u64;
        self.metrics.segments_free.store(count, Relaxed);
    }

    /// Corrects the free bytes for a new or deleted spare, until the writer publishes them again.
    pub(crate) fn add_free_bytes(&self, bytes: i64) {
        let sum = |free: u64| Some(free.saturating_add_signed(bytes));
        let _ = self.free_bytes.try_update(Relaxed, Relaxed, sum);
    }

    /// Publishes whether the disk is full.
    pub(crate) fn publish_full(&self, state: &State) {
        let lacks_spares = state.free.len() <= RESERVE_SEGMENTS || self.missing_bytes(state) > 0;
        let is_full = (state.allocation_failed && lacks_spares) || state.write_blocked;
        self.full.store(is_full, Relaxed);
    }

    pub(crate) fn space(&self) -> Space {
        Space {
            free_bytes: self.free_bytes.load(Relaxed),
            reserved_bytes: self.reserved_bytes.load(Relaxed),
            full: self.full.load(Relaxed),
        }
    }

    /// Wakes the writer if a segment can be recycled. Called when a pin releases segments.
    pub(crate) fn check_recyclable(&self) {
        if self.lock().check_recyclable() {
            self.work.notify_all();
        }
    }

    /// Stops all further writes, and fails every waiting operation.
    pub(crate) fn fail(&self, error: &Arc<LogError>) {
        let callbacks = self.lock().fail(Arc::clone(error));
        for signal in [&self.work, &self.queue_drained, &self.spares] {
            signal.notify_all();
        }
        call_all(callbacks, &Err(Arc::clone(error)));
    }
}

/// Calls every callback with `result`. The lock must not be held, because callbacks may read the
/// log.
pub(crate) fn call_all(callbacks: Vec<Callback>, result: &Result<(), Arc<LogError>>) {
    for callback in callbacks {
        callback(result.clone());
    }
}

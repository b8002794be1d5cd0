//! What a worker tells a health check or a test.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::sync::lock;
use crate::verdict::Verdict;

#[derive(Debug, Default)]
enum Status {
    #[default]
    NotRunning,
    /// No request has finished. The flag is set once a connection has taken the first.
    Connecting(Arc<AtomicBool>),
    Connected,
    Disconnected,
}

/// How many messages of a worker have got each verdict, also from its handlers' own calls.
///
/// A verdict counts when it is given, whether or not the broker confirms it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The messages that were handled.
    pub acks: u64,
    /// The messages that failed, timed out or were to be retried.
    pub nacks: u64,
    /// The messages that were given up.
    pub rejects: u64,
}

#[derive(Debug, Default)]
struct State {
    status: Status,
    is_paused: bool,
    counts: Counts,
}

/// The state of a worker, for a health check. [`Worker::health`](crate::Worker::health) makes one.
#[derive(Clone, Debug)]
pub struct Health(Arc<Mutex<State>>);

/// The worker counts as running until this is dropped.
pub(crate) struct Running(Health);

impl Health {
    /// Whether the worker has started and not yet ended.
    pub fn running(&self) -> bool {
        !matches!(lock(&self.0).status, Status::NotRunning)
    }

    /// Whether the worker runs, and the broker has served its latest request or holds its first.
    pub fn connected(&self) -> bool {
        match &lock(&self.0).status {
            Status::Connecting(has_left) => has_left.load(Relaxed),
            status => matches!(status, Status::Connected),
        }
    }

    /// Whether a [`PauseHandle`](crate::PauseHandle) has paused the worker.
    pub fn paused(&self) -> bool {
        lock(&self.0).is_paused
    }

    /// The worker's verdicts so far, also after its end.
    pub fn counts(&self) -> Counts {
        lock(&self.0).counts
    }

    pub(crate) fn set_paused(&self, is_paused: bool) {
        lock(&self.0).is_paused = is_paused;
    }

    pub(crate) fn count(&self, verdict: &Verdict) {
        let counts = &mut lock(&self.0).counts;
        match verdict {
            Verdict::Ack => counts.acks += 1,
            Verdict::Nack(..) => counts.nacks += 1,
            Verdict::Reject(_) => counts.rejects += 1,
            Verdict::Extend(_) | Verdict::Release => {}
        }
    }

    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    pub(crate) fn start(&self) -> Running {
        lock(&self.0).status = Status::Connecting(Arc::default());
        Running(self.clone())
    }

    /// The flag for a receive to set when it leaves.
    pub(crate) fn departure(&self) -> Arc<AtomicBool> {
        match &lock(&self.0).status {
            Status::Connecting(has_left) => has_left.clone(),
            _ => Arc::default(),
        }
    }

    pub(crate) fn record(&self, is_served: bool) {
        match &mut lock(&self.0).status {
            Status::NotRunning => {}
            status if is_served => *status = Status::Connected,
            status => *status = Status::Disconnected,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        lock(&self.0.0).status = Status::NotRunning;
    }
}

//! What a worker tells a health check.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::sync::lock;

#[derive(Debug, Default)]
enum Status {
    #[default]
    NotRunning,
    /// No request has finished. The flag is set once a connection has taken the first.
    Connecting(Arc<AtomicBool>),
    Connected,
    Disconnected,
}

/// The state of a worker, for a health check. [`Worker::health`](crate::Worker::health) makes one.
#[derive(Clone, Debug)]
pub struct Health(Arc<Mutex<Status>>);

/// The worker counts as running until this is dropped.
pub(crate) struct Running(Health);

impl Health {
    /// Whether the worker has started and not yet ended.
    pub fn running(&self) -> bool {
        !matches!(*lock(&self.0), Status::NotRunning)
    }

    /// Whether the worker runs, and the broker has served its latest request or holds its first.
    pub fn connected(&self) -> bool {
        match &*lock(&self.0) {
            Status::Connecting(has_left) => has_left.load(Relaxed),
            status => matches!(status, Status::Connected),
        }
    }

    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    pub(crate) fn start(&self) -> Running {
        *lock(&self.0) = Status::Connecting(Arc::default());
        Running(self.clone())
    }

    /// The flag for a receive to set when it leaves.
    pub(crate) fn departure(&self) -> Arc<AtomicBool> {
        match &*lock(&self.0) {
            Status::Connecting(has_left) => has_left.clone(),
            _ => Arc::default(),
        }
    }

    pub(crate) fn record(&self, is_served: bool) {
        match &mut *lock(&self.0) {
            Status::NotRunning => {}
            status if is_served => *status = Status::Connected,
            status => *status = Status::Disconnected,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        *lock(&self.0.0) = Status::NotRunning;
    }
}

//! [`Idle`]: configured instances that wait for the next batch of their binding.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use lru::LruCache;

use crate::runtime::configured::Configured;

/// Idle instances of all bindings, bounded together: a thousand quiet subscriptions must not hold a
/// thousand memories.
pub(crate) struct Idle {
    max: usize,
    shelves: Mutex<IdleLists>,
}

struct IdleLists {
    /// In the order in which bindings last put an instance back, each with the time of that.
    of: LruCache<u64, Vec<(Configured, Instant)>>,
    count: usize,
}

impl Idle {
    /// Room for `max` instances.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            shelves: Mutex::new(IdleLists {
                of: LruCache::unbounded(),
                count: 0,
            }),
        }
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        let shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
        shelves.count
    }

    /// The instance of `binding` that was put back last: its memory is the warmest.
    pub(crate) fn take(&self, binding: u64) -> Option<Configured> {
        let mut shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
        let instance = shelves.of.peek_mut(&binding)?.pop();
        shelves.count -= usize::from(instance.is_some());
        instance.map(|(instance, _)| instance)
    }

    /// Keeps an instance. When there is no room, one of the binding that was idle longest goes.
    pub(crate) fn put(&self, binding: u64, instance: Configured) {
        // Dropped after the lock is released: unmapping memory takes microseconds.
        let _evicted = {
            let mut shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
            shelves.put(binding, instance);
            if shelves.count > self.max {
                shelves.evict()
            } else {
                None
            }
        };
    }

    /// Drops all instances of a binding that is no more.
    pub(crate) fn forget(&self, binding: u64) {
        let _shelf = {
            let mut shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
            let shelf = shelves.of.pop(&binding);
            shelves.count -= shelf.as_ref().map_or(0, Vec::len);
            shelf
        };
    }

    /// Drops the instances that have been idle for `time` or longer.
    pub(crate) fn expire(&self, time: Duration) {
        let mut expired = Vec::new();
        let mut shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
        shelves.of.retain(|_, shelf| {
            let old = shelf.partition_point(|(_, since)| since.elapsed() >= time);
            expired.extend(shelf.drain(..old));
            !shelf.is_empty()
        });
        shelves.count -= expired.len();
        drop(shelves);
    }

    /// Drops one idle instance, if there is one: its memory or its place in the pool is needed.
    pub(crate) fn make_room(&self) -> bool {
        let evicted = self
            .shelves
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .evict();
        evicted.is_some()
    }
}

impl IdleLists {
    fn put(&mut self, binding: u64, mut instance: Configured) {
        // Under the lock, so that a waiter whom this wakes can evict the instance.
        instance.suspend();
        self.count += 1;
        let shelf = self.of.get_or_insert_mut(binding, Vec::new);
        shelf.push((instance, Instant::now()));
    }

    fn evict(&mut self) -> Option<Configured> {
        let evicted = self.of.iter_mut().rev().find_map(|(_, shelf)| shelf.pop());
        self.count -= usize::from(evicted.is_some());
        evicted.map(|(instance, _)| instance)
    }
}

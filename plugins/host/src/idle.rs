//! [`Idle`]: configured instances that wait for the next batch of their binding.

use std::sync::{Mutex, PoisonError};

use lru::LruCache;

use crate::configured::Configured;

/// Idle instances of all bindings, bounded together: a thousand quiet subscriptions must not hold a
/// thousand memories.
pub(crate) struct Idle {
    max: usize,
    shelves: Mutex<Shelves>,
}

struct Shelves {
    /// In the order in which bindings last put an instance back.
    of: LruCache<u64, Vec<Configured>>,
    count: usize,
}

impl Idle {
    /// Room for `max` instances.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            shelves: Mutex::new(Shelves {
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
        instance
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

    /// Drops one idle instance, if there is one: somebody needs its place in the pool.
    pub(crate) fn make_room(&self) -> bool {
        let evicted = self
            .shelves
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .evict();
        evicted.is_some()
    }
}

impl Shelves {
    fn put(&mut self, binding: u64, instance: Configured) {
        self.count += 1;
        self.of.get_or_insert_mut(binding, Vec::new).push(instance);
    }

    fn evict(&mut self) -> Option<Configured> {
        let evicted = self.of.iter_mut().rev().find_map(|(_, shelf)| shelf.pop());
        self.count -= usize::from(evicted.is_some());
        evicted
    }
}

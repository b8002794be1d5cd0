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
    /// Instances by binding, in the order of the last return, each with the time of its return.
    of: LruCache<u64, Vec<(Configured, Instant)>>,
    count: usize,
}

impl Idle {
    /// An empty list for up to `max` instances.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            shelves: Mutex::new(IdleLists {
                of: LruCache::unbounded(),
                count: 0,
            }),
        }
    }

    /// The number of idle instances.
    pub(crate) fn count(&self) -> usize {
        let shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
        shelves.count
    }

    /// Takes the most recently returned instance of `binding`, whose memory is the warmest.
    pub(crate) fn take(&self, binding: u64) -> Option<Configured> {
        let mut shelves = self.shelves.lock().unwrap_or_else(PoisonError::into_inner);
        let instance = shelves.of.peek_mut(&binding)?.pop();
        shelves.count -= usize::from(instance.is_some());
        instance.map(|(instance, _)| instance)
    }

    /// Keeps an instance. At the limit, drops one of the least recently used binding.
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

    /// Drops all instances of a binding.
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

    /// Drops one idle instance to free its memory and pool slot. Returns whether there was one.
    pub(crate) fn evict_one(&self) -> bool {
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
        // Under the lock, so that a waiter that this wakes can evict the instance.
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

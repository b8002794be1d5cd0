//! The room in the client's buffer. Calls wait for it in a line for each destination.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::error::{Error, Result};
use crate::sync::lock;

pub(crate) struct Room {
    capacity: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    used: usize,
    held: HashMap<Arc<str>, usize>,
    lines: HashMap<Arc<str>, BTreeMap<u64, Arc<Waiter>>>,
    next: u64,
}

struct Waiter {
    key: Option<String>,
    failure: Mutex<Option<Error>>,
    wake: Notify,
}

/// A call's place in its line, until this is dropped.
pub(crate) struct Place {
    room: Arc<Room>,
    path: Arc<str>,
    number: u64,
    waiter: Arc<Waiter>,
}

/// An event's bytes, which are taken until this is dropped.
pub(crate) struct Share {
    room: Arc<Room>,
    path: Arc<str>,
    size: usize,
}

impl Room {
    pub(crate) fn new(capacity: usize) -> Self {
        let state = Mutex::default();
        Self { capacity, state }
    }

    pub(crate) fn line_up(self: &Arc<Self>, path: &str, key: Option<String>) -> Place {
        let waiter = Arc::new(Waiter {
            key,
            failure: Mutex::default(),
            wake: Notify::new(),
        });
        let (path, mut state) = (Arc::<str>::from(path), lock(&self.state));
        let number = state.next;
        state.next += 1;
        let line = state.lines.entry(path.clone()).or_default();
        line.insert(number, waiter.clone());
        Place {
            room: self.clone(),
            path,
            number,
            waiter,
        }
    }

    /// Fails the calls in a line for whose key the function has an error.
    pub(crate) fn turn_away(&self, path: &str, failure: impl Fn(&Option<String>) -> Option<Error>) {
        // A copy, since a call may need the state while it holds the lock of its failure.
        let line = lock(&self.state).lines.get(path).cloned();
        for waiter in line.unwrap_or_default().into_values() {
            if let Some(error) = failure(&waiter.key) {
                *lock(&waiter.failure) = Some(error);
                waiter.wake.notify_one();
            }
        }
    }
}

impl Place {
    /// Runs `enter` unless the call was turned away, which cannot happen meanwhile.
    pub(crate) fn unless_failed(&self, enter: impl FnOnce()) -> Result<()> {
        let failure = lock(&self.waiter.failure);
        failure.clone().map_or(Ok(()), Err).map(|()| enter())
    }

    pub(crate) async fn take(&self, size: usize) -> Result<Share> {
        loop {
            self.unless_failed(|| ())?;
            if let Some(share) = self.try_take(size) {
                return Ok(share);
            }
            self.waiter.wake.notified().await;
        }
    }

    fn try_take(&self, size: usize) -> Option<Share> {
        let mut state = lock(&self.room.state);
        let (first, _) = state.lines.get(&self.path)?.first_key_value()?;
        let held = state.held.get(&self.path).copied().unwrap_or(0);
        let mut limit = self.room.capacity;
        // A destination that holds little may exceed the limit, so a stuck one blocks no other.
        if held < limit.div_ceil(32) {
            limit = limit.saturating_mul(2);
        }
        if *first != self.number || (state.used > 0 && state.used + size > limit) {
            return None;
        }
        state.used += size;
        state.held.insert(self.path.clone(), held + size);
        let (room, path) = (self.room.clone(), self.path.clone());
        Some(Share { room, path, size })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = lock(&self.room.state);
        if let Some(line) = state.lines.get_mut(&self.path) {
            line.remove(&self.number);
            match line.values().next() {
                Some(first) => first.wake.notify_one(),
                None => drop(state.lines.remove(&self.path)),
            }
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut state = lock(&self.room.state);
        state.used -= self.size;
        if let Some(held) = state.held.remove(&self.path).filter(|it| *it > self.size) {
            state.held.insert(self.path.clone(), held - self.size);
        }
        for first in state.lines.values().filter_map(|it| it.values().next()) {
            first.wake.notify_one();
        }
    }
}

//! An in-memory implementation of the WIT interfaces `state` and `timers`, for native tests.
//!
//! It checks the limits on a single key, value or timer, but not those per event or subscription.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use crate::bindings::stateful::millrace::plugin::state::{Entry, Refusal};
use crate::bindings::stateful::millrace::plugin::timers::Refusal as TimerRefusal;

const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 64 * 1024;
const SCAN_ENTRIES_MAX: usize = 1_000;
const TIMER_DELAY_MS_MAX: u64 = 100 * 365 * 86_400_000;

#[derive(Clone)]
pub(super) struct StoredValue {
    pub(super) value: Vec<u8>,
    expires_at_ms: Option<u64>,
}

#[derive(Clone)]
pub(super) struct Timer {
    pub(super) due_at_ms: u64,
    pub(super) data: Vec<u8>,
}

/// The state and timers of one plugin.
#[derive(Clone, Default)]
pub(super) struct Store {
    values: BTreeMap<String, StoredValue>,
    pub(super) timers: BTreeMap<String, Timer>,
    /// When the current event was accepted.
    now_ms: u64,
}

thread_local! {
    /// The store of the harness whose plugin is running on this thread.
    static CURRENT: RefCell<Store> = RefCell::default();
}

/// Makes `store` the target of the plugin's `state` and `timers` calls.
pub(super) fn set_current(store: Store) {
    CURRENT.set(store);
}

/// Returns the current store with the plugin's changes, and leaves an empty one.
pub(super) fn take_current() -> Store {
    CURRENT.take()
}

impl Store {
    /// Returns a copy for an event accepted at `now_ms`, without the values that have expired.
    pub(super) fn snapshot_at(&self, now_ms: u64) -> Self {
        let mut values = self.values.clone();
        values.retain(|_, stored| stored.expires_at_ms.is_none_or(|expiry| now_ms < expiry));
        Self {
            values,
            timers: self.timers.clone(),
            now_ms,
        }
    }

    pub(super) fn scan(
        &self,
        prefix: &str,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&String, &StoredValue)> {
        let from = match after.filter(|after| *after >= prefix) {
            Some(after) => Bound::Excluded(after),
            None => Bound::Included(prefix),
        };
        let range = self.values.range::<str, _>((from, Bound::Unbounded));
        range.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Stores a value, or deletes the key if `stored` is `None`.
    fn write(&mut self, key: &str, stored: Option<StoredValue>) -> Result<(), Refusal> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(Refusal::BadKey);
        }
        match stored {
            Some(stored) if stored.value.len() > VALUE_BYTES_MAX => return Err(Refusal::TooLarge),
            Some(stored) => self.values.insert(key.to_owned(), stored),
            None => self.values.remove(key),
        };
        Ok(())
    }
}

pub(crate) fn get(key: &str) -> Option<Vec<u8>> {
    CURRENT.with_borrow(|store| store.values.get(key).map(|stored| stored.value.clone()))
}

pub(crate) fn get_many(keys: &[String]) -> Vec<Option<Vec<u8>>> {
    keys.iter().map(|key| get(key)).collect()
}

pub(crate) fn put(key: &str, value: &[u8], ttl_ms: Option<u64>) -> Result<(), Refusal> {
    CURRENT.with_borrow_mut(|store| {
        let expires_at_ms = ttl_ms.map(|ttl_ms| store.now_ms.saturating_add(ttl_ms));
        let value = value.to_owned();
        let stored = StoredValue {
            value,
            expires_at_ms,
        };
        store.write(key, Some(stored))
    })
}

pub(crate) fn delete(key: &str) -> Result<(), Refusal> {
    CURRENT.with_borrow_mut(|store| store.write(key, None))
}

pub(crate) fn add(key: &str, number: i64) -> Result<i64, Refusal> {
    CURRENT.with_borrow_mut(|store| {
        let existing = store.values.get(key);
        let text = existing.map_or("0", |stored| {
            str::from_utf8(&stored.value).unwrap_or_default()
        });
        let before: i64 = text.parse().map_err(|_| Refusal::NoNumber)?;
        let sum = before.saturating_add(number);
        let stored = StoredValue {
            value: sum.to_string().into_bytes(),
            expires_at_ms: existing.and_then(|stored| stored.expires_at_ms),
        };
        store.write(key, Some(stored))?;
        Ok(sum)
    })
}

pub(crate) fn scan(prefix: &str, after: Option<&str>, limit: u32) -> Vec<Entry> {
    let limit = SCAN_ENTRIES_MAX.min(limit as usize);
    CURRENT.with_borrow(|store| {
        let page = store.scan(prefix, after).take(limit);
        let entries = page.map(|(key, stored)| Entry {
            key: key.clone(),
            value: stored.value.clone(),
        });
        entries.collect()
    })
}

pub(crate) fn set(key: &str, at_ms: u64, data: &[u8]) -> Result<(), TimerRefusal> {
    let delay_ms = at_ms.saturating_sub(CURRENT.with_borrow(|store| store.now_ms));
    if !(1..=TIMER_DELAY_MS_MAX).contains(&delay_ms) {
        return Err(TimerRefusal::BadTime);
    }
    if data.len() > VALUE_BYTES_MAX {
        return Err(TimerRefusal::TooLarge);
    }
    check_timer_key(key)?;
    let timer = Timer {
        due_at_ms: at_ms,
        data: data.to_vec(),
    };
    CURRENT.with_borrow_mut(|store| store.timers.insert(key.to_owned(), timer));
    Ok(())
}

pub(crate) fn cancel(key: &str) -> Result<(), TimerRefusal> {
    check_timer_key(key)?;
    CURRENT.with_borrow_mut(|store| store.timers.remove(key));
    Ok(())
}

fn check_timer_key(key: &str) -> Result<(), TimerRefusal> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) || key.contains(char::is_control) {
        return Err(TimerRefusal::BadKey);
    }
    Ok(())
}

//! The state of a plugin under tests. The functions are those of the interfaces `state` and
//! `timers`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use crate::bindings::stateful::millrace::plugin::state::{Entry, Refusal};
use crate::bindings::stateful::millrace::plugin::timers::Refusal as TimerRefusal;

const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 64 * 1024;
const SCAN_MAX: usize = 1_000;
const TIMER_MS_MAX: u64 = 100 * 365 * 86_400_000;

/// A value with the time from which on no event finds it.
#[derive(Clone)]
pub(super) struct Kept {
    pub(super) value: Vec<u8>,
    expires_at_ms: Option<u64>,
}

/// What a plugin remembers.
#[derive(Clone, Default)]
pub(super) struct Store {
    values: BTreeMap<String, Kept>,
    /// The due time and data of each timer.
    pub(super) timers: BTreeMap<String, (u64, Vec<u8>)>,
    now_ms: u64,
}

thread_local! {
    /// What the functions of the state see: that of the harness whose plugin runs.
    static PRESENT: RefCell<Store> = RefCell::default();
}

/// Lets the plugin see a state.
pub(super) fn lend(store: Store) {
    PRESENT.set(store);
}

/// What the plugin has made of the state.
pub(super) fn take() -> Store {
    PRESENT.take()
}

impl Store {
    /// The state as an event finds it that is accepted at this time.
    pub(super) fn at(&self, now_ms: u64) -> Self {
        let values = self.values.iter().filter(|(_, kept)| {
            let expires_at_ms = kept.expires_at_ms;
            expires_at_ms.is_none_or(|expires_at_ms| now_ms < expires_at_ms)
        });
        Self {
            values: values
                .map(|(key, kept)| (key.clone(), kept.clone()))
                .collect(),
            timers: self.timers.clone(),
            now_ms,
        }
    }

    pub(super) fn scan(
        &self,
        prefix: &str,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&String, &Kept)> {
        let from = match after.filter(|after| *after >= prefix) {
            Some(after) => Bound::Excluded(after),
            None => Bound::Included(prefix),
        };
        let range = self.values.range::<str, _>((from, Bound::Unbounded));
        range.take_while(move |(key, _)| key.starts_with(prefix))
    }

    fn change(&mut self, key: &str, kept: Option<Kept>) -> Result<(), Refusal> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(Refusal::BadKey);
        }
        match kept {
            Some(kept) if kept.value.len() > VALUE_BYTES_MAX => return Err(Refusal::TooLarge),
            Some(kept) => self.values.insert(key.to_owned(), kept),
            None => self.values.remove(key),
        };
        Ok(())
    }
}

pub(crate) fn get(key: &str) -> Option<Vec<u8>> {
    PRESENT.with_borrow(|store| store.values.get(key).map(|kept| kept.value.clone()))
}

pub(crate) fn get_many(keys: &[String]) -> Vec<Option<Vec<u8>>> {
    keys.iter().map(|key| get(key)).collect()
}

pub(crate) fn put(key: &str, value: &[u8], ttl_ms: Option<u64>) -> Result<(), Refusal> {
    PRESENT.with_borrow_mut(|store| {
        let expires_at_ms = ttl_ms.map(|ttl_ms| store.now_ms.saturating_add(ttl_ms));
        let value = value.to_owned();
        let kept = Kept {
            value,
            expires_at_ms,
        };
        store.change(key, Some(kept))
    })
}

pub(crate) fn delete(key: &str) -> Result<(), Refusal> {
    PRESENT.with_borrow_mut(|store| store.change(key, None))
}

pub(crate) fn add(key: &str, number: i64) -> Result<i64, Refusal> {
    PRESENT.with_borrow_mut(|store| {
        let present = store.values.get(key);
        let text = present.map_or("0", |kept| str::from_utf8(&kept.value).unwrap_or_default());
        let before: i64 = text.parse().map_err(|_| Refusal::NoNumber)?;
        let sum = before.saturating_add(number);
        let kept = Kept {
            value: sum.to_string().into_bytes(),
            expires_at_ms: present.and_then(|kept| kept.expires_at_ms),
        };
        store.change(key, Some(kept))?;
        Ok(sum)
    })
}

pub(crate) fn scan(prefix: &str, after: Option<&str>, limit: u32) -> Vec<Entry> {
    let limit = SCAN_MAX.min(limit as usize);
    PRESENT.with_borrow(|store| {
        let found = store.scan(prefix, after).take(limit);
        let entries = found.map(|(key, kept)| Entry {
            key: key.clone(),
            value: kept.value.clone(),
        });
        entries.collect()
    })
}

pub(crate) fn set(key: &str, at_ms: u64, data: &[u8]) -> Result<(), TimerRefusal> {
    if !(1..=TIMER_MS_MAX).contains(&at_ms.saturating_sub(PRESENT.with_borrow(|it| it.now_ms))) {
        return Err(TimerRefusal::BadTime);
    }
    if data.len() > VALUE_BYTES_MAX {
        return Err(TimerRefusal::TooLarge);
    }
    cancel(key)?;
    PRESENT.with_borrow_mut(|store| store.timers.insert(key.to_owned(), (at_ms, data.to_vec())));
    Ok(())
}

pub(crate) fn cancel(key: &str) -> Result<(), TimerRefusal> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) || key.contains(char::is_control) {
        return Err(TimerRefusal::BadKey);
    }
    PRESENT.with_borrow_mut(|store| store.timers.remove(key));
    Ok(())
}

//! [`Idle`]: configured instances that wait for the next batch of their binding.
//!
//! When memory is short, the account with the most idle memory loses an instance of its least
//! recently used binding. With bindings that are used in turn, that rule alone would always drop
//! the one that is needed next. So most new instances are evicted first, until they are reused.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use lru::LruCache;
use millrace_model::Account;
use parking_lot::Mutex;

use crate::runtime::configured::Configured;

/// While memory is short, one in this many new instances may replace an old one.
const ADMIT_EVERY: u64 = 8;

/// An instance up to this size is kept longer by a factor, since a quiet tenant's events would
/// otherwise each pay for a start.
const SMALL_BYTES: usize = 2 << 20;
const SMALL_TIME_FACTOR: u32 = 30;

const MINUTE: Duration = Duration::from_secs(60);

/// Identifies a binding.
#[derive(Clone, Copy)]
pub(crate) struct BindingKey {
    pub(crate) account: Account,
    pub(crate) number: u64,
}

/// The idle instances of all bindings. They are dropped outside the lock, which takes microseconds.
#[derive(Default)]
pub(crate) struct Idle(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    accounts: BTreeMap<Account, AccountList>,
    new_instances: u64,
    evictions: RecentCount,
}

struct AccountList {
    /// The instances of each binding, in the order of their return.
    bindings: LruCache<u64, Vec<Kept>>,
    bytes: usize,
}

struct Kept {
    instance: Configured,
    bytes: usize,
    since: Instant,
}

impl Idle {
    /// The number of idle instances.
    pub(crate) fn count(&self) -> usize {
        let lists = self.0.lock();
        let bindings = lists.accounts.values().flat_map(|list| &list.bindings);
        bindings.map(|(_, instances)| instances.len()).sum()
    }

    /// How many instances a minute are dropped for lack of memory.
    pub(crate) fn evictions_per_minute(&self) -> u64 {
        self.0.lock().evictions.per_minute(Instant::now())
    }

    /// Takes the most recently returned instance of `binding`, whose memory is the warmest.
    pub(crate) fn take(&self, binding: BindingKey) -> Option<Configured> {
        let mut lists = self.0.lock();
        let list = lists.accounts.get_mut(&binding.account)?;
        let kept = list.bindings.peek_mut(&binding.number)?.pop()?;
        list.bytes -= kept.bytes;
        Some(kept.instance)
    }

    /// Keeps an instance.
    pub(crate) fn put(&self, binding: BindingKey, mut instance: Configured) {
        let mut lists = self.0.lock();
        let since = Instant::now();
        let goes_first = !instance.is_reused() && !lists.admits_new_instance(since);

        // Under the lock, so that a waiter that this wakes can evict the instance.
        let bytes = instance.suspend();
        let list = lists
            .accounts
            .entry(binding.account)
            .or_insert_with(|| AccountList {
                bindings: LruCache::unbounded(),
                bytes: 0,
            });
        list.bytes += bytes;
        let instances = list.bindings.get_or_insert_mut(binding.number, Vec::new);
        instances.push(Kept {
            instance,
            bytes,
            since,
        });

        if goes_first {
            list.bindings.demote(&binding.number);
        }
    }

    /// Drops all instances of a binding.
    pub(crate) fn forget(&self, binding: BindingKey) {
        let mut lists = self.0.lock();
        let Some(list) = lists.accounts.get_mut(&binding.account) else {
            return;
        };
        let instances = list.bindings.pop(&binding.number).unwrap_or_default();
        list.bytes -= instances.iter().map(|kept| kept.bytes).sum::<usize>();
        drop(lists);
    }

    /// Drops the instances that have been idle for `time`, or longer if they are small.
    pub(crate) fn expire(&self, time: Duration) {
        let now = Instant::now();
        let has_expired = |kept: &mut Kept| {
            let factor = if kept.bytes <= SMALL_BYTES {
                SMALL_TIME_FACTOR
            } else {
                1
            };
            now - kept.since >= time * factor
        };

        let mut expired = Vec::new();
        self.0.lock().accounts.retain(|_, list| {
            list.bindings.retain(|_, instances| {
                for kept in instances.extract_if(.., has_expired) {
                    list.bytes -= kept.bytes;
                    expired.push(kept);
                }
                !instances.is_empty()
            });
            !list.bindings.is_empty()
        });
    }

    /// Drops one idle instance to free its memory and pool slot. Returns whether there was one.
    pub(crate) fn evict_one(&self) -> bool {
        let evicted = self.0.lock().evict();
        evicted.is_some()
    }
}

impl Lists {
    fn admits_new_instance(&mut self, now: Instant) -> bool {
        self.new_instances += 1;
        self.evictions.per_minute(now) == 0 || self.new_instances.is_multiple_of(ADMIT_EVERY)
    }

    fn evict(&mut self) -> Option<Kept> {
        let list = self.accounts.values_mut().max_by_key(|list| list.bytes)?;
        loop {
            let (_, instances) = list.bindings.iter_mut().next_back()?;
            if let Some(kept) = instances.pop() {
                list.bytes -= kept.bytes;
                self.evictions.add(Instant::now());
                return Some(kept);
            }
            list.bindings.pop_lru();
        }
    }
}

/// Counts the events of the current minute, and of the one before.
#[derive(Default)]
struct RecentCount {
    minute_began: Option<Instant>,
    current: u64,
    previous: u64,
}

impl RecentCount {
    fn add(&mut self, now: Instant) {
        self.advance(now);
        self.current += 1;
    }

    fn per_minute(&mut self, now: Instant) -> u64 {
        self.advance(now);
        self.current.max(self.previous)
    }

    fn advance(&mut self, now: Instant) {
        let age = now - *self.minute_began.get_or_insert(now);
        if age >= MINUTE {
            self.previous = if age < 2 * MINUTE { self.current } else { 0 };
            self.current = 0;
            self.minute_began = Some(now);
        }
    }
}

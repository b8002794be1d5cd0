//! An index of a queue's entries by time. All of it is in rows, and its start is cached in memory.

use std::collections::BTreeSet;

use millrace_model::Timestamp;

/// The maximum number of cached keys. The next ones are read when the cache is empty.
pub(crate) const CACHED_KEYS_MAX: usize = 4_096;

pub(crate) use crate::storage::keys::TimeKey;

/// The cached start of a time index.
///
/// Invariant: `cached` holds exactly the keys below `uncached_from`, and at most
/// [`CACHED_KEYS_MAX`].
#[derive(Debug, Default)]
pub(crate) struct TimeIndex {
    cached: BTreeSet<TimeKey>,
    /// `None` if the whole index is cached.
    uncached_from: Option<TimeKey>,
}

impl TimeIndex {
    /// Returns an index whose rows have not been read yet.
    pub(crate) fn unread() -> Self {
        Self {
            cached: BTreeSet::new(),
            uncached_from: Some((Timestamp(0), 0)),
        }
    }

    /// Adds a key. The caller must write its row.
    pub(crate) fn insert(&mut self, key: TimeKey) {
        if self.is_cached(key) {
            let is_new = self.cached.insert(key);
            assert!(is_new, "{key:?} is listed once");
        }
        if self.cached.len() > CACHED_KEYS_MAX {
            self.uncached_from = self.cached.pop_last();
        }
    }

    /// Removes an existing key. The caller must remove its row.
    pub(crate) fn remove(&mut self, key: TimeKey) {
        let was_cached = self.cached.remove(&key);
        assert_eq!(was_cached, self.is_cached(key), "caching of {key:?}");
    }

    fn is_cached(&self, key: TimeKey) -> bool {
        self.uncached_from
            .is_none_or(|uncached_from| key < uncached_from)
    }

    /// Returns the first key, if it is cached.
    pub(crate) fn first(&self) -> Option<TimeKey> {
        self.cached.first().copied()
    }

    /// Returns a lower bound for the first time, or `None` if the index is empty.
    pub(crate) fn next_at(&self) -> Option<Timestamp> {
        let (at, _) = self.first().or(self.uncached_from)?;
        Some(at)
    }

    /// Returns the key to read from, if the cache needs a refill.
    pub(crate) fn refill_from(&self) -> Option<TimeKey> {
        if self.cached.is_empty() {
            self.uncached_from
        } else {
            None
        }
    }

    /// Refills the cache with the rows from [`TimeIndex::refill_from`] to `uncached_from`.
    pub(crate) fn refill(&mut self, cached: BTreeSet<TimeKey>, uncached_from: Option<TimeKey>) {
        assert!(self.cached.is_empty(), "only an empty cache is refilled");
        (self.cached, self.uncached_from) = (cached, uncached_from);
    }

    /// Whether the cache matches the start of `rows`, and is empty only if they are.
    pub(crate) fn is_consistent(&self, rows: &BTreeSet<TimeKey>) -> bool {
        let cached = rows.iter().filter(|key| self.is_cached(**key));
        cached.eq(&self.cached) && (rows.is_empty() || !self.cached.is_empty())
    }
}

//! Maintains a queue's time indexes: delays, expiries and late arrivals.
//!
//! Entries are stored in the order of arrival, so retention normally checks only the first one. A
//! *late arrival* was accepted long before the entries in front of it, such as when it waited in
//! the outbox of a group without a quorum. Retention finds those in an index by acceptance time.

use std::collections::BTreeSet;

use millrace_model::{Fault, Tables};

use super::time_index::{TimeIndex, TimeKey};
use super::{END, Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// An entry that was in transit for less time is not indexed, and may outlive the retention by this
/// much. A delivery between groups takes milliseconds, or seconds during an election.
pub(crate) const LATE_MS: u64 = 10_000;

const SCAN_ROWS: usize = 1_024;

const _: () = assert!(SCAN_ROWS <= super::time_index::CACHED_KEYS_MAX);

impl Queue {
    /// Updates the queue's age bounds for a new entry, or indexes it as a late arrival.
    pub(super) fn track_age(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &mut Entry) {
        let accepted_at = entry.enqueued_at;
        if self.row.entries + self.in_transit_count() == 0 {
            (self.row.oldest, self.row.latest) = (accepted_at, accepted_at);
        } else if accepted_at.plus_ms(LATE_MS) < self.row.latest {
            entry.is_late = true;
            self.index_late(tables, (accepted_at, sequence));
        } else {
            self.row.oldest = self.row.oldest.min(accepted_at);
            self.row.latest = self.row.latest.max(accepted_at);
        }
    }

    pub(super) fn index_late(&mut self, tables: &mut dyn Tables, time_key: TimeKey) {
        self.late.insert(time_key);
        tables.insert(&keys::timed(keys::LATE, self.id, time_key), Vec::new());
    }

    pub(super) fn unindex_late(&mut self, tables: &mut dyn Tables, time_key: TimeKey) {
        self.late.remove(time_key);
        tables.remove(&keys::timed(keys::LATE, self.id, time_key));
    }

    /// Refills the empty caches of the time indexes. A queue with lanes also finds its head.
    pub(crate) fn refill_indexes(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        if self.rules.kind.has_lanes() {
            self.find_head(tables)?;
        }
        self.refill_delays(tables)?;
        self.refill_expiring(tables)?;
        self.refill_late(tables)
    }

    pub(super) fn refill_late(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let is_live = |queue: &Self, sequence| sequence >= queue.row.head;
        self.refill_index(tables, keys::LATE, |queue| &mut queue.late, is_live)
    }

    /// Adds an entry to the expiry index. A leased entry is not indexed: if it has expired, it is
    /// dropped when its lease ends.
    pub(super) fn index_expiry(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            self.expiring.insert((at, sequence));
            let key = keys::timed(keys::EXPIRES, self.id, (at, sequence));
            tables.insert(&key, Vec::new());
        }
    }

    pub(super) fn unindex_expiry(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            self.expiring.remove((at, sequence));
            tables.remove(&keys::timed(keys::EXPIRES, self.id, (at, sequence)));
        }
    }

    pub(super) fn refill_expiring(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let is_live = |queue: &Self, sequence| sequence >= queue.row.head;
        self.refill_index(tables, keys::EXPIRES, |queue| &mut queue.expiring, is_live)
    }

    pub(super) fn refill_delays(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let is_live = |queue: &Self, sequence| queue.delays.contains(sequence);
        self.refill_index(tables, keys::DELAY, |queue| &mut queue.delays.ends, is_live)
    }

    /// Reads rows with `tag` until the cache of `index` has a live key, or no rows are left.
    fn refill_index(
        &mut self,
        tables: &dyn Tables,
        tag: u8,
        index: fn(&mut Self) -> &mut TimeIndex,
        is_live: impl Fn(&Self, u64) -> bool,
    ) -> Result<(), Fault> {
        let until = keys::timed(tag, self.id, END);
        while let Some(from) = index(self).refill_from() {
            let rows = tables.scan(&keys::timed(tag, self.id, from), &until, SCAN_ROWS)?;
            let mut time_keys = BTreeSet::new();
            let mut uncached_from = None;
            for (key, _) in &rows {
                let (at, sequence) =
                    keys::time_and_sequence(key).ok_or_else(|| damaged("an entry by its time"))?;
                // Entries that are not live were purged, and their rows wait to be deleted.
                if is_live(self, sequence) {
                    time_keys.insert((at, sequence));
                }
                if rows.len() == SCAN_ROWS {
                    uncached_from = Some((at, sequence + 1));
                }
            }
            index(self).refill(time_keys, uncached_from);
        }
        Ok(())
    }
}

//! Entries that came late: they were accepted in another group long before others that are in front
//! of them.
//!
//! Entries are in the order in which they came, so the first one is the oldest, and retention looks
//! at it alone. That is wrong for an entry that was under way while its group had no majority. Such
//! entries are listed by the time at which they were accepted.

use std::collections::BTreeSet;

use millrace_model::{Fault, Tables};

use super::entry::Entry;
use super::time_index::{End, Ends};
use super::{END, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Entries that were under way for less are not late: they may outlive the retention by as much.
/// Between two groups it takes milliseconds, and seconds while a leader is replaced.
pub(crate) const LATE_MS: u64 = 10_000;

/// Rows that one scan of a list reads.
const SCAN: usize = 1_024;

const _: () = assert!(SCAN <= super::time_index::ENDS_MAX);

impl Queue {
    /// Notes how old an entry is that joins at the end. If it is older than others by much, it is
    /// listed.
    pub(super) fn note_age(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &mut Entry) {
        let accepted_at = entry.enqueued_at;
        if self.row.entries + self.missing() == 0 {
            (self.row.oldest, self.row.latest) = (accepted_at, accepted_at);
        } else if accepted_at.plus_ms(LATE_MS) < self.row.latest {
            entry.is_late = true;
            self.list_late(tables, (accepted_at, sequence));
        } else {
            self.row.oldest = self.row.oldest.min(accepted_at);
            self.row.latest = self.row.latest.max(accepted_at);
        }
    }

    pub(super) fn list_late(&mut self, tables: &mut dyn Tables, end: End) {
        self.late.insert(end);
        tables.insert(&keys::timed(keys::LATE, self.id, end), Vec::new());
    }

    pub(super) fn unlist_late(&mut self, tables: &mut dyn Tables, end: End) {
        self.late.remove(end);
        tables.remove(&keys::timed(keys::LATE, self.id, end));
    }

    /// Refills the lists of delays, expiries and late entries that are empty in memory. In a queue
    /// with lanes, also finds the head.
    pub(crate) fn look_ahead(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        if self.rules.kind.has_lanes() {
            self.find_head(tables)?;
        }
        self.read_delays(tables)?;
        self.read_expiring(tables)?;
        self.read_late(tables)
    }

    /// Reads the next late entries, if none is left in memory.
    pub(super) fn read_late(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let head = self.row.head;
        self.read_ends(
            tables,
            keys::LATE,
            |queue| &mut queue.late,
            |_, at| at >= head,
        )
    }

    /// Lists an entry by the time at which it expires. A leased one is not listed: if it expired,
    /// it is dropped when its lease ends.
    pub(super) fn list_expiry(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            self.expiring.insert((at, sequence));
            let key = keys::timed(keys::EXPIRES, self.id, (at, sequence));
            tables.insert(&key, Vec::new());
        }
    }

    pub(super) fn unlist_expiry(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            self.expiring.remove((at, sequence));
            tables.remove(&keys::timed(keys::EXPIRES, self.id, (at, sequence)));
        }
    }

    /// Reads the next entries that expire, where none is left in memory.
    pub(super) fn read_expiring(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let head = self.row.head;
        self.read_ends(
            tables,
            keys::EXPIRES,
            |queue| &mut queue.expiring,
            |_, at| at >= head,
        )
    }

    /// Reads the next delays, if none is left in memory.
    pub(super) fn read_delays(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let is_live = |queue: &Self, sequence| queue.delays.contains(sequence);
        self.read_ends(tables, keys::DELAY, |queue| &mut queue.delays.ends, is_live)
    }

    fn read_ends(
        &mut self,
        tables: &dyn Tables,
        tag: u8,
        list: fn(&mut Self) -> &mut Ends,
        is_live: impl Fn(&Self, u64) -> bool,
    ) -> Result<(), Fault> {
        let until = keys::timed(tag, self.id, END);
        while let Some(from) = list(self).unread() {
            let rows = tables.scan(&keys::timed(tag, self.id, from), &until, SCAN)?;
            let ends = rows.iter().map(|(key, _)| keys::time_and_sequence(key));
            let ends = ends.collect::<Option<BTreeSet<End>>>();
            let mut ends = ends.ok_or_else(|| damaged("an entry by its time"))?;
            let last = ends.last().filter(|_| rows.len() == SCAN);
            let beyond = last.map(|(at, sequence)| (*at, sequence + 1));
            // Entries that are not live were purged, and wait to be swept.
            ends.retain(|(_, sequence)| is_live(self, *sequence));
            list(self).read(ends, beyond);
        }
        Ok(())
    }
}

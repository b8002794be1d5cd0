//! Decides which FIFO keys a partition hands over after the number of partitions was raised.
//!
//! A key is *foreign* to a partition if a later partition now owns it. A foreign key stays in its
//! old partition until no entry with that key is left there. From then on, its events are forwarded
//! to the later partition. So a key never returns, and is never in two partitions at once.
//!
//! A [`Lane`] is the hash of a key.

use std::collections::BTreeSet;

use millrace_model::messaging::partition::{self, Handover};
use millrace_model::{Fault, Lane, Tables, Timestamp, limit};

use super::{Queue, QueueRow, Rules};

/// A cache of the delayed entries with foreign keys, which no other index finds by key.
#[derive(Debug, Default)]
pub(super) struct DelayedKeys {
    /// Keys and sequences. May include entries that are no longer delayed.
    entries: BTreeSet<(Lane, u64)>,
    /// The cache covers the entries below this sequence.
    covered: u64,
}

/// Returns the row of a new queue. Each partition has its own range of sequences.
pub(super) fn initial_row(rules: &Rules) -> QueueRow {
    let index = rules
        .partition
        .as_ref()
        .map_or(0, |partition| partition.index);
    let first = partition::first_sequence(index);
    QueueRow {
        head: first,
        fresh: first,
        tail: first,
        ..QueueRow::default()
    }
}

impl Queue {
    /// Returns the partition that must get a new event with this routing key, if it is another one.
    pub(crate) fn redirect_partition(
        &mut self,
        tables: &dyn Tables,
        key: u64,
    ) -> Result<Option<u32>, Fault> {
        let Some(partition) = &self.rules.partition else {
            return Ok(None);
        };
        let Some(target) = partition.next_for(key) else {
            return Ok(None);
        };
        // The handover to the partitions below `settled` is complete.
        let may_have_entries = self.rules.is_fifo() && target >= partition.settled;
        let lane = Lane(key);
        let has_entries = may_have_entries
            && (self.is_lane_in_use(tables, lane)? || self.has_delayed_entry(tables, lane)?);
        Ok(if has_entries { None } else { Some(target) })
    }

    fn is_foreign(&self, lane: Lane) -> bool {
        let partition = self.rules.partition.as_ref();
        partition.is_some_and(|partition| partition.next_for(lane.0).is_some())
    }

    /// Whether a foreign key has a delayed entry. Updates [`DelayedKeys`] on the way.
    fn has_delayed_entry(&mut self, tables: &dyn Tables, lane: Lane) -> Result<bool, Fault> {
        // Add the entries that were appended since the last call.
        let mut cache = self.delayed_keys.take().unwrap_or_default();
        for sequence in self.delays.sequences(cache.covered) {
            if let Some(entry_lane) = self.read(tables, sequence)?.lane
                && self.is_foreign(entry_lane)
            {
                cache.entries.insert((entry_lane, sequence));
            }
        }
        cache.covered = self.row.tail;
        // Drop the key's cached entries until one is still delayed.
        let entries = &mut self.delayed_keys.insert(cache).entries;
        while let Some(&(_, sequence)) = entries.range((lane, 0)..=(lane, u64::MAX)).next() {
            if self.delays.contains(sequence) {
                return Ok(true);
            }
            entries.remove(&(lane, sequence));
        }
        Ok(false)
    }

    /// Searches one page of entries for a foreign key, and returns where the search continues: at
    /// the first such entry, at the end of a full page, or else at the first deduplication key.
    pub(crate) fn find_foreign(&self, tables: &dyn Tables, from: u64) -> Result<Handover, Fault> {
        const START_OF_KEYS: Handover = Handover::Keys(None, Timestamp(0));
        if !self.rules.is_fifo() {
            return Ok(START_OF_KEYS);
        }
        let page = self.entries_in(tables, from..self.row.tail, limit::CARRY_ROWS_MAX)?;
        for (sequence, entry) in &page {
            if entry.lane.is_some_and(|lane| self.is_foreign(lane)) {
                return Ok(Handover::Entries(*sequence));
            }
        }
        Ok(match page.get(limit::CARRY_ROWS_MAX - 1) {
            Some((last_of_full_page, _)) => Handover::Entries(*last_of_full_page),
            None => START_OF_KEYS,
        })
    }
}

//! Decides which FIFO keys a partition hands over after the number of partitions was raised.
//!
//! A key stays in its old partition as long as that has an entry with the key. Afterwards, all of
//! its events are passed on. So the key never returns, and is never in two partitions at once.

use std::collections::BTreeSet;

use millrace_model::messaging::partition::{self, Handover};
use millrace_model::{Fault, Lane, Tables, Timestamp, limit};

use super::row::QueueRow;
use super::{Queue, Rules};

/// The delayed entries whose keys belong to later partitions. They are in no lane yet. This cache
/// may list entries that are no longer delayed.
#[derive(Debug, Default)]
pub(super) struct DelayedKeys {
    entries: BTreeSet<(Lane, u64)>,
    /// The first sequence that was not read.
    next: u64,
}

pub(super) fn first_row(rules: &Rules) -> QueueRow {
    let first = partition::first_sequence(rules.partition.as_ref().map_or(0, |it| it.index));
    QueueRow {
        head: first,
        fresh: first,
        tail: first,
        ..QueueRow::default()
    }
}

impl Queue {
    /// Returns the partition that must get a new event with this routing key, if it is another one.
    pub(crate) fn passes_to(
        &mut self,
        tables: &dyn Tables,
        key: u64,
    ) -> Result<Option<u32>, Fault> {
        let Some(own) = &self.rules.partition else {
            return Ok(None);
        };
        let next = own.next_for(key);
        let may_have = self.rules.is_fifo() && next.is_some_and(|it| it >= own.settled);
        let stays = may_have
            && (self.is_lane_in_use(tables, Lane(key))? || self.has_delayed(tables, Lane(key))?);
        Ok(next.filter(|_| !stays))
    }

    fn is_foreign(&self, lane: Lane) -> bool {
        self.rules
            .partition
            .as_ref()
            .is_some_and(|it| it.next_for(lane.0).is_some())
    }

    fn has_delayed(&mut self, tables: &dyn Tables, lane: Lane) -> Result<bool, Fault> {
        let mut known = self.delayed_keys.take().unwrap_or_default();
        for sequence in self.delays.sequences(known.next) {
            let lane = self
                .read(tables, sequence)?
                .lane
                .filter(|it| self.is_foreign(*it));
            known.entries.extend(lane.map(|it| (it, sequence)));
        }
        known.next = self.row.tail;
        let entries = &mut self.delayed_keys.insert(known).entries;
        while let Some(&first) = entries.range((lane, 0)..=(lane, u64::MAX)).next() {
            if self.delays.contains(first.1) {
                return Ok(true);
            }
            entries.remove(&first);
        }
        Ok(false)
    }

    /// Searches one page of entries for a FIFO key that belongs to a later partition.
    pub(crate) fn find_foreign(&self, tables: &dyn Tables, from: u64) -> Result<Handover, Fault> {
        let end = if self.rules.is_fifo() {
            self.row.tail
        } else {
            0
        };
        let entries = self.entries_in(tables, from..end, limit::CARRY_ROWS_MAX)?;
        let foreign = entries
            .iter()
            .find(|(_, it)| it.lane.is_some_and(|it| self.is_foreign(it)));
        Ok(match foreign.or(entries.get(limit::CARRY_ROWS_MAX - 1)) {
            Some((sequence, _)) => Handover::Entries(*sequence),
            None => Handover::Keys(None, Timestamp(0)),
        })
    }
}

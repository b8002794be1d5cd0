//! Removes the oldest entries: for `drop_oldest`, and from the buffer of a link.

use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Feature, Tables, Timestamp, limit};

use super::Queue;

/// The entries that an arrival drops while ticks trim the queue. More than one, so that arrivals
/// cannot outrun the trimming, but few, so that a large batch stays cheap.
const DROPS_WHILE_TRIMMING: usize = 2;

impl Queue {
    /// Drops the oldest entries so that a new one of `bytes` fits, and leaves a large excess to
    /// ticks. Drops nothing while a move may still bring older entries.
    pub(super) fn drop_to_fit(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        bytes: u64,
    ) -> Result<(), Fault> {
        if !self.rules.drops_oldest || self.gap().is_some() {
            return Ok(());
        }
        let budget = match self.row.timers.trim_at {
            Some(_) => DROPS_WHILE_TRIMMING,
            None if self.rules.format.has(Feature::BoundedOverflow) => limit::OVERFLOW_DROPS_MAX,
            None => usize::MAX,
        };
        let is_full = |queue: &Self| {
            let (entries, bytes) = (queue.row.entries, queue.row.bytes + bytes);
            entries > 0 && queue.exceeds_limits(entries + 1, bytes)
        };
        self.drop_oldest(tables, budget, is_full)?;
        if is_full(self) {
            self.row.timers.trim_at.get_or_insert(at);
        }
        Ok(())
    }

    /// Drops up to `budget` entries of the excess that arrivals left, and returns how many.
    pub(super) fn trim(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        if self.row.timers.trim_at.is_none() {
            return Ok(0);
        }
        // The newest entry stays, even if it exceeds `max_bytes` alone.
        let has_excess = |queue: &Self| {
            let (entries, bytes) = (queue.row.entries, queue.row.bytes);
            queue.rules.drops_oldest && entries > 1 && queue.exceeds_limits(entries, bytes)
        };
        let dropped = self.drop_oldest(tables, budget, has_excess)?;
        // The new time puts the queue behind others whose work is due.
        self.row.timers.trim_at = has_excess(self).then_some(at);
        Ok(dropped)
    }

    fn exceeds_limits(&self, entries: u64, bytes: u64) -> bool {
        self.rules.entries_max.is_some_and(|max| entries > max)
            || self.rules.bytes_max.is_some_and(|max| bytes > max)
    }

    /// Drops up to `budget` of the oldest entries while `is_needed` holds, and returns how many.
    fn drop_oldest(
        &mut self,
        tables: &mut dyn Tables,
        budget: usize,
        is_needed: impl Fn(&Self) -> bool,
    ) -> Result<usize, Fault> {
        let mut dropped = 0;
        while dropped < budget && is_needed(self) {
            let (sequence, entry) = self.first_entry(tables)?;
            self.drop_first(tables, sequence, &entry, Exit::Dropped)?;
            dropped += 1;
        }
        Ok(dropped)
    }

    /// Deletes the entries up to the sequence `upto`, and returns how many.
    pub(crate) fn delete_upto(&mut self, tables: &mut dyn Tables, upto: u64) -> Result<u64, Fault> {
        let entries_before = self.row.entries;
        while self.row.entries > 0 {
            let (sequence, entry) = self.first_entry(tables)?;
            if sequence > upto {
                break;
            }
            self.drop_first(tables, sequence, &entry, Exit::Deleted)?;
        }
        Ok(entries_before - self.row.entries)
    }
}

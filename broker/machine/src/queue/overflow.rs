//! Keeps a full queue within its limits, by `drop_oldest` or `dead_letter`. Also removes the oldest
//! entries from the buffer of a link.

use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, Feature, Tables, Timestamp, limit};

use super::{Arrival, DeadEntry, Queue};

/// The entries that an arrival drops while ticks trim the queue. More than one, so that arrivals
/// cannot outrun the trimming, but few, so that a large batch stays cheap.
const DROPS_WHILE_TRIMMING: usize = 2;

impl Queue {
    /// Whether new deliveries that do not fit go to the dead-letter queue.
    pub(crate) fn can_overflow(&self) -> bool {
        self.rules.overflows && !self.is_closed_to_entries()
    }

    /// Whether this arrival exceeds the limit and may overflow. No entry can be removed behind the gap of
    /// a move, so there the queue takes it beyond its limit.
    pub(crate) fn overflows_with(&self, arrival: &Arrival) -> bool {
        self.can_overflow()
            && arrival.entrance == Entrance::Delivered
            && !arrival.is_repair
            && !self.vacancy().takes(EnqueueReason::New, 1)
            && !self.is_behind_gap(self.row.tail)
    }

    /// Appends an arrival and removes it at once, so that it has a sequence and counts in the totals
    /// like any dead letter. It keeps the rest of its delay.
    pub(crate) fn pass_through(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        arrival: Arrival,
    ) -> Result<DeadEntry, Fault> {
        let sequence = self.append(tables, at, arrival)?;
        let entry = self.read(tables, sequence)?;
        let cause = DeadLetterReason::Overflow;
        self.remove_entry(tables, sequence, &entry, Exit::DeadLettered(cause))?;

        let dead = self.to_dead_letter(at, sequence, &entry, cause, None);
        Ok(DeadEntry {
            delay_ms: entry.due.map_or(0, |due| due.since(at)),
            ..dead.expect("a queue that overflows has a dead-letter queue")
        })
    }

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
            let row = &queue.row;
            let bytes_after = row.bytes + bytes;
            row.entries > 0 && queue.exceeds_limits(row.entries + 1, bytes_after)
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
            let row = &queue.row;
            queue.rules.drops_oldest
                && row.entries > 1
                && queue.exceeds_limits(row.entries, row.bytes)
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
            self.drop_first(tables, sequence, &entry, Exit::Unrecorded)?;
        }
        Ok(entries_before - self.row.entries)
    }
}

//! The timed work of a queue: ends leases and delays, and drops entries that have expired or are
//! older than the retention.
//!
//! Each step handles at most `budget` entries, and returns how many it handled. The *window* caches
//! the next entries that were never received. A *lane* holds the entries of one key or priority.

use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::messaging::exit::Exit;
use millrace_model::{Fault, Refusal, Tables, Timestamp};

use super::settle::{DeadEntry, Retry};
use super::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::each_row;

impl Queue {
    /// Does the work that is due at `at`, for at most `budget` entries. Returns the number of
    /// entries handled, and the dead letters.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<(usize, Vec<DeadEntry>), Fault> {
        self.reopen(at);
        self.row.timers.withheld_until.take_if(|until| *until <= at);
        let mut dead = Vec::new();
        let mut work = 0;
        while let Some((lease_end, sequence)) = self.leases.first_end()
            && lease_end <= at
            && work < budget
        {
            dead.extend(self.end_lease(tables, at, sequence, Retry::default())?);
            work += 1;
        }
        work += self.end_delays(tables, at, budget - work)?;
        work += self.expire_entries(tables, at, budget - work, &mut dead)?;
        work += self.end_retention(tables, at, budget - work)?;
        work += self.end_acked(tables, at, budget - work)?;
        work += self.trim(tables, at, budget - work)?;
        work += self.continue_review(tables, at, budget - work)?;
        assert!(work <= budget, "a tick is bounded");
        Ok((work, dead))
    }

    /// Counts the entries that have passed their retention or expiry time at `at`.
    pub(crate) fn count_overdue(&self, tables: &dyn Tables, at: Timestamp) -> Result<u64, Fault> {
        let from = keys::entry(self.id, self.row.head);
        let until = keys::entry(self.id, self.row.tail);
        let mut count = 0;
        each_row(tables, &from, &until, |_, value| {
            if self.is_past_retention(at, &Entry::decode(value)?) {
                count += 1;
            }
            Ok(())
        })?;
        Ok(count)
    }

    pub(super) fn is_past_retention(&self, at: Timestamp, entry: &Entry) -> bool {
        let retention = self.rules.retention_ms;
        retention.is_some_and(|ms| entry.enqueued_at.plus_ms(ms) <= at) || entry.has_expired(at)
    }

    /// Ends leases of zero length right after their receive. Returns the dead letters.
    pub(crate) fn end_zero_leases(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequences: impl Iterator<Item = u64>,
    ) -> Result<Vec<DeadEntry>, Fault> {
        let mut dead = Vec::new();
        for sequence in sequences {
            dead.extend(self.end_lease(tables, at, sequence, Retry::NOW)?);
        }
        Ok(dead)
    }

    /// Makes delayed entries ready. Their rows stay unchanged, since only the delays are consulted.
    fn end_delays(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while let Some((due, sequence)) = self.delays.ends.first()
            && due <= at
            && work < budget
        {
            self.end_delay(tables, sequence, due);
            self.refill_delays(tables)?;
            self.row.delayed_from = due;
            if self.rules.kind.has_lanes() {
                let entry = self.read(tables, sequence)?;
                self.end_retry_delay(tables, sequence, &entry)?;
                self.unreceived.note_ready(sequence, &entry);
                self.make_ready(tables, sequence, entry.lane)?;
            } else if sequence < self.window.covered() {
                // An entry past the window is read when the window gets there.
                self.add_returned(sequence);
            }
            work += 1;
        }
        Ok(work)
    }

    /// Drops expired entries, or makes dead letters of them. While a queue moves here, they stay
    /// until all entries have arrived.
    fn expire_entries(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
        dead: &mut Vec<DeadEntry>,
    ) -> Result<usize, Fault> {
        if !self.expires_entries() {
            return Ok(0);
        }
        self.refill_expiring(tables)?;
        let mut work = 0;
        while let Some((expires_at, sequence)) = self.expiring.first()
            && expires_at <= at
            && work < budget
        {
            let entry = self.read(tables, sequence)?;
            if self.rules.dead_letters_expired() {
                let cause = DeadLetterReason::Expired;
                self.remove_entry(tables, sequence, &entry, Exit::DeadLettered(cause))?;
                dead.extend(self.to_dead_letter(at, sequence, &entry, cause, None));
            } else {
                self.drop_entry(tables, sequence, &entry, Exit::Expired)?;
            }
            work += 1;
        }
        Ok(work)
    }

    /// Unlocks the FIFO lane of an entry whose retry delay has ended.
    fn end_retry_delay(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
    ) -> Result<(), Fault> {
        if entry.receive_count > 0 && self.rules.is_fifo() {
            self.release(tables, entry.lane, sequence)?;
        }
        Ok(())
    }

    pub(super) fn end_delay(&mut self, tables: &mut dyn Tables, sequence: u64, due: Timestamp) {
        self.delays.remove(sequence, due);
        self.delayed_behind -= u64::from(self.is_behind_gap(sequence));
        tables.remove(&keys::timed(keys::DELAY, self.id, (due, sequence)));
    }

    /// Drops entries that are past the retention, in any state: late arrivals by their index, and
    /// all others from the head. `row.oldest` is only a lower bound, and is corrected here.
    fn end_retention(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let retention_ms = match self.rules.retention_ms {
            Some(ms) if self.expires_entries() => ms,
            _ => return Ok(0),
        };
        self.refill_late(tables)?;

        let has_ended = |accepted_at: Timestamp| accepted_at.plus_ms(retention_ms) <= at;
        let mut work = 0;
        while work < budget && self.row.entries > 0 {
            if let Some((accepted_at, sequence)) = self.late.first()
                && has_ended(accepted_at)
            {
                let entry = self.read(tables, sequence)?;
                self.drop_entry(tables, sequence, &entry, Exit::Expired)?;
            } else if has_ended(self.row.oldest) {
                let (sequence, entry) = self.first_entry(tables)?;
                // The clock of the group that an entry came from may be ahead.
                self.row.oldest = entry.enqueued_at.min(at);
                if !has_ended(entry.enqueued_at) {
                    break;
                }
                self.drop_first(tables, sequence, &entry, Exit::Expired)?;
            } else {
                break;
            }
            work += 1;
        }
        Ok(work)
    }

    /// Drops the entry with the lowest sequence.
    pub(super) fn drop_first(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        exit: Exit,
    ) -> Result<(), Fault> {
        // No earlier entry is left, so the fresh entries start after this one.
        if !self.rules.kind.has_lanes() {
            self.row.fresh = self.row.fresh.max(sequence + 1);
        }
        self.drop_entry(tables, sequence, entry, exit)
    }

    /// Returns the entry with the lowest sequence. The queue must not be empty.
    pub(super) fn first_entry(&mut self, tables: &dyn Tables) -> Result<(u64, Entry), Fault> {
        if self.rules.kind.has_lanes() {
            self.find_head(tables)?;
            return Ok((self.row.head, self.read(tables, self.row.head)?));
        }
        self.fill_window(tables)?;
        let fresh = self.window.front();
        let first_of_each_state = [
            self.leases.first_sequence(),
            self.returned.first().copied(),
            self.delays.first_sequence(),
            fresh.map(|fresh| fresh.sequence),
        ];
        let lowest = first_of_each_state.into_iter().flatten().min();
        let sequence = lowest.expect("a queue that counts entries lists them");
        match fresh.filter(|fresh| fresh.sequence == sequence) {
            Some(fresh) => Ok((sequence, fresh.clone().into())),
            None => Ok((sequence, self.read(tables, sequence)?)),
        }
    }

    /// Deletes an entry, and returns whether it existed. Refuses like [`Queue::find`], or if the
    /// entry is leased and `with_lease` is false.
    pub(crate) fn cancel(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        with_lease: bool,
        exit: Exit,
    ) -> Result<Result<bool, Refusal>, Fault> {
        let entry = match self.find(tables, sequence)? {
            Ok(Some(entry)) => entry,
            Ok(None) => return Ok(Ok(false)),
            Err(refusal) => return Ok(Err(refusal)),
        };
        if !with_lease && entry.lease.is_some() {
            return Ok(Err(Refusal::MessageLeased(sequence)));
        }
        self.drop_entry(tables, sequence, &entry, exit)?;
        Ok(Ok(true))
    }

    /// Reads an entry, if it exists. Refuses if the entry is in transit or blocked by a move.
    pub(crate) fn find(
        &self,
        tables: &dyn Tables,
        sequence: u64,
    ) -> Result<Result<Option<Entry>, Refusal>, Fault> {
        let value = self.entry_row(tables, sequence)?;
        if self.is_behind_gap(sequence) || (value.is_none() && self.may_be_in_transit(sequence)) {
            return Ok(Err(Refusal::QueueMoving(self.id.into())));
        }
        let entry = value.map(|value| Entry::decode(&value)).transpose()?;
        Ok(Ok(entry))
    }

    /// Removes an entry in any state, and releases its payload.
    pub(super) fn drop_entry(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        exit: Exit,
    ) -> Result<(), Fault> {
        self.remove_entry(tables, sequence, entry, exit)?;
        tables.release(entry.payload, 1);
        Ok(())
    }

    /// Removes an entry in any state. The caller then owns its payload reference.
    pub(super) fn remove_entry(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        exit: Exit,
    ) -> Result<(), Fault> {
        self.detach(tables, sequence, entry)?;
        self.delete_row(tables, sequence, entry, exit);
        self.refill_expiring(tables)?;
        self.refill_late(tables)
    }

    /// Removes an entry from the index of its state. The caller must delete it or index it again.
    pub(crate) fn detach(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
    ) -> Result<(), Fault> {
        let is_delayed = entry.due.is_some() && self.delays.contains(sequence);
        if is_delayed && let Some(due) = entry.due {
            self.end_delay(tables, sequence, due);
            self.refill_delays(tables)?;
        }
        let was_leased = self.leases.remove(sequence).is_some();
        match entry.lane {
            Some(_) if was_leased => self.release(tables, entry.lane, sequence)?,
            Some(_) if is_delayed => self.end_retry_delay(tables, sequence, entry)?,
            Some(lane) => self.leave_lane(tables, lane, sequence)?,
            None => {
                self.remove_returned(sequence);
                self.window.remove(sequence);
            }
        }
        Ok(())
    }
}

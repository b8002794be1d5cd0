//! The timed work of a queue: ends leases and delays, and drops entries that have expired or are
//! older than the retention.

use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Refusal, Tables, Timestamp};

use super::Queue;
use super::entry::Entry;
use super::settle::{Dead, Retry};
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
    ) -> Result<(usize, Vec<Dead>), Fault> {
        self.reopen(at);
        let mut dead = Vec::new();
        let mut work = self.end_leases(tables, at, budget, &mut dead)?;
        work += self.end_delays(tables, at, budget - work)?;
        work += self.end_lives(tables, at, budget - work, &mut dead)?;
        work += self.end_retention(tables, at, budget - work)?;
        work += self.end_acked(tables, at, budget - work)?;
        work += self.trim(tables, at, budget - work)?;
        work += self.continue_review(tables, at, budget - work)?;
        assert!(work <= budget, "a tick is bounded");
        Ok((work, dead))
    }

    /// How many entries have passed their retention or expiry time at `at`.
    pub(crate) fn count_overdue(&self, tables: &dyn Tables, at: Timestamp) -> Result<u64, Fault> {
        let [from, until] = [self.row.head, self.row.tail].map(|it| keys::entry(self.id, it));
        let mut count = 0;
        each_row(tables, &from, &until, |_, value| {
            count += u64::from(self.has_outlived(at, &Entry::decode(value)?));
            Ok(())
        })?;
        Ok(count)
    }

    pub(super) fn has_outlived(&self, at: Timestamp, entry: &Entry) -> bool {
        let retention = self.rules.retention_ms;
        retention.is_some_and(|ms| entry.enqueued_at.plus_ms(ms) <= at) || entry.has_expired(at)
    }

    /// Ends leases of zero length right after their receive. Returns the dead letters.
    pub(crate) fn end_at_once(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequences: impl Iterator<Item = u64>,
    ) -> Result<Vec<Dead>, Fault> {
        let mut dead = Vec::new();
        for sequence in sequences {
            dead.extend(self.end_lease(tables, at, sequence, Retry::NOW)?);
        }
        Ok(dead)
    }

    fn end_leases(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
        dead: &mut Vec<Dead>,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while let Some((end, sequence)) = self.leases.first_end()
            && end <= at
            && work < budget
        {
            dead.extend(self.end_lease(tables, at, sequence, Retry::default())?);
            work += 1;
        }
        Ok(work)
    }

    /// The row of an entry whose delay ends stays as it is: the list of delays decides.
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
            self.read_delays(tables)?;
            self.row.delayed_from = due;
            if self.rules.kind.has_lanes() {
                let entry = self.read(tables, sequence)?;
                self.end_rest(tables, sequence, &entry)?;
                self.give_back(tables, (sequence, entry.lane))?;
            } else if sequence < self.window.covered() {
                // An entry past the window is read when the window gets there.
                self.list_returned(sequence);
            }
            work += 1;
        }
        Ok(work)
    }

    /// Drops expired entries, or makes dead letters of them. While a queue moves here, they stay
    /// until all entries have arrived.
    fn end_lives(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
        dead: &mut Vec<Dead>,
    ) -> Result<usize, Fault> {
        if !self.expires_entries() {
            return Ok(0);
        }
        let rule = self.rules.dead_letter;
        let are_kept = rule.is_some_and(|rule| rule.takes_expired);
        self.read_expiring(tables)?;
        let mut work = 0;
        while let Some((expires_at, sequence)) = self.expiring.first()
            && expires_at <= at
            && work < budget
        {
            let entry = self.read(tables, sequence)?;
            if are_kept {
                self.take_out(tables, (sequence, &entry), Exit::DeadLettered)?;
                dead.extend(self.dead(at, (sequence, &entry), (DeadLetterReason::Expired, None)));
            } else {
                self.drop_entry(tables, (sequence, &entry), Exit::Expired)?;
            }
            work += 1;
        }
        Ok(work)
    }

    /// A delay in a FIFO queue ends: after a receive, later entries of the lane waited for it.
    fn end_rest(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
    ) -> Result<(), Fault> {
        let rested = entry.receive_count > 0 && self.rules.is_fifo();
        match entry.lane.filter(|_| rested) {
            Some(lane) => self.release(tables, lane, sequence),
            None => Ok(()),
        }
    }

    fn end_delay(&mut self, tables: &mut dyn Tables, sequence: u64, due: Timestamp) {
        self.delays.remove(sequence, due);
        self.delayed_behind -= u64::from(self.is_behind(sequence));
        tables.remove(&keys::timed(keys::DELAY, self.id, (due, sequence)));
    }

    /// Drops entries that are too old, whatever their state: late ones by their time, all others in
    /// their order. `oldest` is no later than the first entry; when they differ, this finds out.
    fn end_retention(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let Some(retention_ms) = self.rules.retention_ms.filter(|_| self.expires_entries()) else {
            return Ok(0);
        };
        self.read_late(tables)?;
        let has_ended = |accepted_at: Timestamp| accepted_at.plus_ms(retention_ms) <= at;
        let mut work = 0;
        while work < budget && self.row.entries > 0 {
            let late = self
                .late
                .first()
                .filter(|(accepted_at, _)| has_ended(*accepted_at));
            let (sequence, entry) = match late {
                Some((_, sequence)) => (sequence, self.read(tables, sequence)?),
                None if has_ended(self.row.oldest) => {
                    let (sequence, entry) = self.first_entry(tables)?;
                    // The clock of the group that an entry came from may be ahead.
                    self.row.oldest = entry.enqueued_at.min(at);
                    if !has_ended(entry.enqueued_at) {
                        break;
                    }
                    self.drop_first(tables, (sequence, &entry), Exit::Expired)?;
                    work += 1;
                    continue;
                }
                None => break,
            };
            self.drop_entry(tables, (sequence, &entry), Exit::Expired)?;
            work += 1;
        }
        Ok(work)
    }

    /// Drops the entry of the smallest sequence.
    pub(super) fn drop_first(
        &mut self,
        tables: &mut dyn Tables,
        (sequence, entry): (u64, &Entry),
        how: Exit,
    ) -> Result<(), Fault> {
        // Nothing lives below: the fresh entries begin behind it at the earliest.
        if !self.rules.kind.has_lanes() {
            self.row.fresh = self.row.fresh.max(sequence + 1);
        }
        self.drop_entry(tables, (sequence, entry), how)
    }

    /// The entry of the smallest sequence. There must be one.
    pub(super) fn first_entry(&mut self, tables: &dyn Tables) -> Result<(u64, Entry), Fault> {
        if self.rules.kind.has_lanes() {
            self.find_head(tables)?;
            return Ok((self.row.head, self.read(tables, self.row.head)?));
        }
        self.fill(tables)?;
        let fresh = self.window.front();
        let lists = [
            self.leases.first_sequence(),
            self.returned.first().copied(),
            self.delays.first_sequence(),
            fresh.map(|fresh| fresh.sequence),
        ];
        let lowest = lists.into_iter().flatten().min();
        let sequence = lowest.expect("a queue that counts entries lists them");
        match fresh.filter(|fresh| fresh.sequence == sequence) {
            Some(fresh) => Ok((sequence, fresh.clone().into())),
            None => Ok((sequence, self.read(tables, sequence)?)),
        }
    }

    /// Deletes an entry, and returns whether it was there. Refused if a move hides the entry, or if
    /// it is leased and `with_lease` is false.
    pub(crate) fn cancel(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        with_lease: bool,
    ) -> Result<Result<bool, Refusal>, Fault> {
        let entry = match self.find(tables, sequence)? {
            Ok(Some(entry)) => entry,
            Ok(None) => return Ok(Ok(false)),
            Err(refusal) => return Ok(Err(refusal)),
        };
        if !with_lease && entry.lease.is_some() {
            return Ok(Err(Refusal::MessageLeased(sequence)));
        }
        self.drop_entry(tables, (sequence, &entry), Exit::Deleted)?;
        Ok(Ok(true))
    }

    /// An entry as it stands, if it is there; refused where a move keeps it from being found.
    pub(crate) fn find(
        &self,
        tables: &dyn Tables,
        sequence: u64,
    ) -> Result<Result<Option<Entry>, Refusal>, Fault> {
        let value = match (self.row.head..self.row.tail).contains(&sequence) {
            true => tables.get(&keys::entry(self.id, sequence))?,
            false => None,
        };
        if self.is_behind(sequence) || (value.is_none() && self.is_missing(sequence)) {
            return Ok(Err(Refusal::QueueMoving(self.id.into())));
        }
        let entry = value.map(|value| Entry::decode(&value)).transpose()?;
        Ok(Ok(entry))
    }

    pub(super) fn drop_entry(
        &mut self,
        tables: &mut dyn Tables,
        (sequence, entry): (u64, &Entry),
        how: Exit,
    ) -> Result<(), Fault> {
        self.take_out(tables, (sequence, entry), how)?;
        tables.release(entry.payload, 1);
        Ok(())
    }

    /// Takes an entry out of the queue, in whatever state. The caller then owns its reference.
    fn take_out(
        &mut self,
        tables: &mut dyn Tables,
        (sequence, entry): (u64, &Entry),
        how: Exit,
    ) -> Result<(), Fault> {
        self.detach(tables, (sequence, entry))?;
        self.forget(tables, (sequence, entry), how);
        self.read_expiring(tables)?;
        self.read_late(tables)
    }

    /// Takes an entry off the list of its state. The caller must remove it or list it again.
    pub(crate) fn detach(
        &mut self,
        tables: &mut dyn Tables,
        (sequence, entry): (u64, &Entry),
    ) -> Result<(), Fault> {
        let delayed = entry.due.filter(|_| self.delays.contains(sequence));
        if let Some(due) = delayed {
            self.end_delay(tables, sequence, due);
            self.read_delays(tables)?;
        }
        let was_leased = self.leases.remove(sequence).is_some();
        match entry.lane {
            Some(lane) if was_leased => self.release(tables, lane, sequence)?,
            Some(_) if delayed.is_some() => self.end_rest(tables, sequence, entry)?,
            Some(lane) => self.leave_lane(tables, lane, sequence)?,
            None => {
                self.unlist_returned(sequence);
                self.window.remove(sequence);
            }
        }
        Ok(())
    }
}

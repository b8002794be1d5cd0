//! A receive: ready entries are leased, those of the smallest sequence first.

use millrace_model::log::command::Receive;
use millrace_model::log::outcome::Lease;
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Feature, Lane, PayloadRef, Receipt, Tables, Timestamp, limit};

use super::Queue;
use super::entry::{Entry, Term};
use super::settle::Dead;
use super::window::WINDOW_SCAN;
use crate::storage::keys;
use crate::storage::scan::damaged;

/// The leases of one receive.
pub(super) struct Handful {
    pub(super) at: Timestamp,
    /// The most leases that the receive may take.
    most: u64,
    /// The sum of their sizes.
    bytes: u64,
    pub(super) leases: Vec<Lease>,
    /// How many expired entries the receive has taken out of the queue, and full lanes closed.
    pub(super) skipped: usize,
    /// The expired entries that become dead letters.
    dead: Vec<Dead>,
}

impl Handful {
    /// How many more leases the receive may take; none once it has dropped all that it may.
    pub(super) fn room(&self) -> usize {
        if self.skipped == limit::RECEIVE_EXPIRED_MAX {
            return 0;
        }
        usize::try_from(self.most).unwrap_or(usize::MAX) - self.leases.len()
    }

    /// Adds the size of an entry, and returns whether the answer stays within its limit of bytes.
    /// The first entry always fits.
    fn fits(&mut self, entry: &Entry) -> bool {
        self.bytes += entry.bytes();
        self.bytes <= limit::RECEIVE_BYTES_MAX || self.leases.is_empty()
    }
}

impl Queue {
    /// Leases ready entries: at most what was asked for, what one answer may hold, and what one
    /// queue may have leased. With `after`, only entries behind that sequence. Also returns the
    /// expired entries that become dead letters.
    pub(crate) fn receive(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        receive: &Receive,
        after: Option<u64>,
    ) -> Result<(Vec<Lease>, Vec<Dead>), Fault> {
        if self.rules.is_temporary {
            self.row.used_at = at;
        }
        let most = u64::from(receive.max.min(limit::RECEIVE_MESSAGES_MAX));
        let visibility_ms = receive.visibility_ms.unwrap_or(self.rules.visibility_ms);
        let term = Term {
            nonce: receive.nonce,
            visible_at: at.plus_ms(visibility_ms),
        };
        if receive.is_again() && self.extend_leases_of(tables, receive.nonce, term.visible_at) {
            return Ok((self.leases_of(at, receive.nonce), Vec::new()));
        }
        let mut handful = Handful {
            at,
            most: most.min(self.leases_left()),
            bytes: 0,
            leases: Vec::new(),
            skipped: 0,
            dead: Vec::new(),
        };
        if self.rules.kind.has_lanes() {
            match after {
                Some(after) => self.receive_lanes_after(tables, &mut handful, (term, after))?,
                None => self.receive_lanes(tables, &mut handful, (term, receive))?,
            }
            return Ok((handful.leases, handful.dead));
        }
        // Fresh entries are never skipped: they are taken in order.
        let from = after.map(|after| after.saturating_add(1).min(self.row.fresh));
        while handful.room() > 0
            && let Some((sequence, entry)) = match from {
                Some(from) => self.next_ready(tables, from)?,
                None => self.next_to_receive(tables, None, 0)?,
            }
            && self.can_take(&mut handful, &entry)
        {
            self.take(sequence);
            self.lease_or_expire(tables, &mut handful, (sequence, entry), term);
        }
        Ok((handful.leases, handful.dead))
    }

    /// Whether the time or the retention of an entry is over, although no tick has dropped it yet.
    pub(super) fn is_overdue(&self, at: Timestamp, entry: &Entry) -> bool {
        self.has_outlived(at, entry)
            && !self.rules.is_held
            && self.rules.format.has(Feature::ExpiryOnReceive)
    }

    /// Whether a receive has the capacity for an entry. One that it drops takes no bytes.
    pub(super) fn can_take(&self, handful: &mut Handful, entry: &Entry) -> bool {
        handful.room() > 0 && (self.is_overdue(handful.at, entry) || handful.fits(entry))
    }

    /// Leases an entry that was taken out of the ready ones, or expires it as a tick would.
    pub(super) fn lease_or_expire(
        &mut self,
        tables: &mut dyn Tables,
        handful: &mut Handful,
        (sequence, entry): (u64, Entry),
        term: Term,
    ) {
        let at = handful.at;
        if !self.is_overdue(at, &entry) {
            let lease = self.lease(tables, at, sequence, entry, term);
            return handful.leases.push(lease);
        }
        handful.skipped += 1;
        let rule = self.rules.dead_letter;
        if entry.has_expired(at) && rule.is_some_and(|rule| rule.takes_expired) {
            self.forget(tables, (sequence, &entry), Exit::DeadLettered);
            let dead = self.dead(at, (sequence, &entry), (DeadLetterReason::Expired, None));
            handful.dead.extend(dead);
        } else {
            self.forget(tables, (sequence, &entry), Exit::Expired);
            tables.release(entry.payload, 1);
        }
    }

    fn lease(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
        mut entry: Entry,
        term: Term,
    ) -> Lease {
        let is_first = entry.receive_count == 0;
        self.row.totals.receive(is_first, entry.bytes());
        let before = entry.receive_count.max(entry.stamp.earlier_receives());
        entry.receive_count = before.saturating_add(1);
        entry.first_received_at.get_or_insert(at);
        let lease = self.told(sequence, &entry, term);
        self.begin_lease(tables, sequence, entry, term);
        lease
    }

    /// Lists an entry as leased. It must be neither ready nor delayed any more.
    pub(super) fn begin_lease(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        mut entry: Entry,
        term: Term,
    ) {
        entry.due = None;
        self.untouched.take_if(|(known, _)| *known == sequence);
        self.unlist_expiry(tables, sequence, &entry);
        entry.lease = Some(term);
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        if let Some(lane) = entry.lane {
            self.hold(tables, lane, sequence);
        }
        self.leases.insert(sequence, entry);
    }

    /// A lease as its consumer is told of it.
    fn told(&self, sequence: u64, entry: &Entry, term: Term) -> Lease {
        Lease {
            receipt: Receipt {
                queue: self.id,
                sequence,
                receive_count: entry.receive_count,
                nonce: term.nonce,
            },
            enqueued_at: entry.enqueued_at,
            first_received_at: entry.first_received_at.unwrap_or(entry.enqueued_at),
            visible_at: term.visible_at,
            dead_letter: entry.letter.clone(),
            payload: entry.payload,
            stamp: entry.stamp,
        }
    }

    /// Extends the leases of an earlier receive to `visible_at`. Returns whether there are any.
    fn extend_leases_of(
        &mut self,
        tables: &mut dyn Tables,
        nonce: u64,
        visible_at: Timestamp,
    ) -> bool {
        let own = self.leases.begun_by(nonce).map(|(sequence, _)| sequence);
        let own: Vec<_> = own.collect();
        for sequence in &own {
            self.extend(tables, *sequence, visible_at);
        }
        !own.is_empty()
    }

    /// The leases of an earlier receive that still hold at `at`.
    pub(crate) fn leases_of(&self, at: Timestamp, nonce: u64) -> Vec<Lease> {
        let own = self.leases.begun_by(nonce);
        let told = own.filter_map(|(sequence, entry)| {
            let term = entry.lease.filter(|term| at < term.visible_at)?;
            Some(self.told(sequence, entry, term))
        });
        told.collect()
    }

    /// The ready entry of the smallest sequence, leaving out returned entries before `from`.
    pub(super) fn next_ready(
        &mut self,
        tables: &dyn Tables,
        from: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let returned = self.returned.range(from..).next().copied();
        if returned.is_none() {
            self.fill(tables)?;
        }
        let fresh = self.window.front();
        match (returned, fresh) {
            (Some(sequence), Some(fresh)) if fresh.sequence < sequence => {
                Ok(Some((fresh.sequence, fresh.clone().into())))
            }
            (Some(sequence), _) => Ok(Some((sequence, self.read(tables, sequence)?))),
            (None, Some(fresh)) => Ok(Some((fresh.sequence, fresh.clone().into()))),
            (None, None) => Ok(None),
        }
    }

    /// Takes the entry that comes next out of the lists of the ready ones.
    pub(super) fn take(&mut self, sequence: u64) {
        if self
            .window
            .front()
            .is_some_and(|fresh| fresh.sequence == sequence)
        {
            self.window.pop();
        } else {
            let returned = self.unlist_returned(sequence);
            assert!(returned, "a ready entry is in the window or returned");
        }
        self.row.fresh = self.row.fresh.max(sequence + 1);
    }

    /// Takes out the ready entry that comes next, for a move; [`Queue::remove_taken`] or
    /// [`Queue::give_back`] must follow.
    pub(crate) fn take_ready(
        &mut self,
        tables: &mut dyn Tables,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        if self.rules.kind.has_lanes() {
            return self.take_from_lane(tables);
        }
        let next = self.next_ready(tables, 0)?;
        if let Some((sequence, _)) = &next {
            self.take(*sequence);
        }
        Ok(next)
    }

    /// Removes an entry that was taken out; its reference is the caller's then.
    pub(crate) fn remove_taken(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
    ) -> PayloadRef {
        self.forget(tables, (sequence, entry), Exit::Redriven);
        entry.payload
    }

    /// Puts an entry back that was taken out. Its row stands as it was.
    pub(crate) fn give_back(
        &mut self,
        tables: &mut dyn Tables,
        (sequence, lane): (u64, Option<Lane>),
    ) -> Result<(), Fault> {
        match lane {
            Some(lane) => self.wait_in_lane(tables, lane, sequence)?,
            None => self.list_returned(sequence),
        }
        Ok(())
    }

    /// Reads ahead when the window is empty, so that it holds an entry unless none is left to read.
    pub(super) fn fill(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let reach = self.reach();
        while self.window.is_empty() && self.window.covered() < reach {
            let from = self.delays.past(self.window.covered()).min(reach);
            let from = keys::entry(self.id, from);
            let until = keys::entry(self.id, reach);
            let rows = tables.scan(&from, &until, WINDOW_SCAN)?;
            let mut covered = reach;
            for (key, value) in &rows {
                let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
                if !self.delays.contains(sequence) {
                    self.window.push(sequence, &Entry::decode(value)?);
                }
                if rows.len() == WINDOW_SCAN {
                    covered = sequence + 1;
                }
            }
            self.window.cover(covered);
        }
        Ok(())
    }

    /// Reads an entry that must be there.
    pub(super) fn read(&self, tables: &dyn Tables, sequence: u64) -> Result<Entry, Fault> {
        let value = tables.get(&keys::entry(self.id, sequence))?;
        Entry::decode(&value.ok_or_else(|| damaged("an entry"))?)
    }
}

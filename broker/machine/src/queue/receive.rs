//! Leases ready entries, lowest sequence first.
//!
//! Entries that were never received are *fresh*, and the *window* caches the next ones. Other ready
//! entries are in `returned`. An entry is *detached* once it has left both, to be leased or
//! deleted. Queues with keys or priorities choose their entries in `lanes` instead.

use millrace_model::log::command::Receive;
use millrace_model::log::outcome::Lease;
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::messaging::exit::Exit;
use millrace_model::{
    Fault, Feature, Lane, PayloadRef, QueueId, Receipt, Tables, Timestamp, limit,
};

use super::entry::{Entry, LeaseTerm};
use super::window::WINDOW_SCAN;
use super::{DeadEntry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Which of the ready entries a receive takes.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// Those whose turn it is.
    Next,
    /// Those after this sequence.
    After(u64),
    /// Those that were never received, if the queue can spare their first attempt.
    Untried,
}

/// The leases that one receive has collected so far.
pub(super) struct ReceiveBatch {
    pub(super) at: Timestamp,
    /// The most leases that the receive may take.
    max: u64,
    /// The total size of the leased events.
    bytes: u64,
    pub(super) leases: Vec<Lease>,
    /// The number of expired entries removed, plus that of keys skipped for their lease limit.
    pub(super) skipped: usize,
    /// The expired entries that become dead letters.
    dead: Vec<DeadEntry>,
}

impl ReceiveBatch {
    /// Returns how many more leases the receive may take. Too much skipping ends the receive.
    pub(super) fn remaining(&self) -> usize {
        if self.skipped == limit::RECEIVE_EXPIRED_MAX {
            return 0;
        }
        usize::try_from(self.max).unwrap_or(usize::MAX) - self.leases.len()
    }

    /// Adds the size of an entry, and returns whether the response stays within its byte limit. The
    /// first entry always fits.
    fn add_bytes(&mut self, entry: &Entry) -> bool {
        self.bytes += entry.bytes();
        self.bytes <= limit::RECEIVE_BYTES_MAX || self.leases.is_empty()
    }
}

impl Queue {
    /// Leases ready entries, within the limits of the request, the response and the queue.
    pub(crate) fn receive(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        receive: &Receive,
        wanted: Wanted,
    ) -> Result<(Vec<Lease>, Vec<DeadEntry>), Fault> {
        if self.rules.is_temporary {
            self.row.used_at = at;
        }

        let max = u64::from(receive.max.min(limit::RECEIVE_MESSAGES_MAX));
        let visibility_ms = receive.visibility_ms.unwrap_or(self.rules.visibility_ms);
        let term = LeaseTerm {
            nonce: receive.nonce,
            visible_at: at.plus_ms(visibility_ms),
        };

        // A retried receive gets the leases of its first attempt again.
        if receive.is_again() && self.extend_leases_of(tables, receive.nonce, term.visible_at) {
            return Ok((self.leases_of(at, receive.nonce), Vec::new()));
        }

        if matches!(wanted, Wanted::Untried) && !self.rules.can_spare_attempt() {
            return Ok((Vec::new(), Vec::new()));
        }

        let mut batch = ReceiveBatch {
            at,
            max: max.min(self.leases_left()),
            bytes: 0,
            leases: Vec::new(),
            skipped: 0,
            dead: Vec::new(),
        };
        if self.rules.kind.has_lanes() {
            match wanted {
                Wanted::Next => self.receive_lanes(tables, &mut batch, term, receive)?,
                Wanted::After(after) => {
                    self.receive_lanes_after(tables, &mut batch, term, after)?;
                }
                Wanted::Untried => self.receive_lanes_untried(tables, &mut batch, term, receive)?,
            }
            return Ok((batch.leases, batch.dead));
        }

        // Fresh entries are never skipped: they are taken in order.
        let fresh = self.row.fresh;
        while batch.remaining() > 0 {
            let next = match wanted {
                Wanted::Next => self.next_to_receive(tables, None, 0)?,
                Wanted::After(after) => {
                    self.next_ready(tables, after.saturating_add(1).min(fresh))?
                }
                Wanted::Untried => self.next_untried(tables)?,
            };
            let Some((sequence, entry)) = next else { break };
            if !self.can_take(&mut batch, &entry) {
                break;
            }

            self.detach_next(sequence);
            self.lease_or_expire(tables, &mut batch, sequence, entry, term);
        }
        Ok((batch.leases, batch.dead))
    }

    /// Whether an entry has passed its expiry time or the retention, and awaits a tick.
    pub(super) fn is_overdue(&self, at: Timestamp, entry: &Entry) -> bool {
        self.is_past_retention(at, entry)
            && !self.rules.is_held
            && self.rules.format.has(Feature::ExpiryOnReceive)
    }

    /// Whether a receive has capacity for an entry. An overdue entry takes no bytes.
    pub(super) fn can_take(&self, batch: &mut ReceiveBatch, entry: &Entry) -> bool {
        batch.remaining() > 0 && (self.is_overdue(batch.at, entry) || batch.add_bytes(entry))
    }

    /// Leases a detached entry, or expires it as a tick would.
    pub(super) fn lease_or_expire(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        sequence: u64,
        mut entry: Entry,
        term: LeaseTerm,
    ) {
        let at = batch.at;
        if !self.is_overdue(at, &entry) {
            let is_first = entry.receive_count == 0;
            self.row.totals.receive(is_first, entry.bytes());
            let earlier_receives = entry.receive_count.max(entry.stamp.earlier_receives());
            entry.receive_count = earlier_receives.saturating_add(1);
            entry.first_received_at.get_or_insert(at);
            batch.leases.push(self.to_lease(sequence, &entry, term));
            self.begin_lease(tables, sequence, entry, term);
            return;
        }

        batch.skipped += 1;
        if entry.has_expired(at) && self.rules.dead_letters_expired() {
            let cause = DeadLetterReason::Expired;
            self.delete_row(tables, sequence, &entry, Exit::DeadLettered(cause));
            let dead = self.to_dead_letter(at, sequence, &entry, cause, None);
            batch.dead.extend(dead);
        } else {
            self.delete_row(tables, sequence, &entry, Exit::Expired);
            tables.release(entry.payload, 1);
        }
    }

    /// Marks a detached entry as leased, and writes its row.
    pub(super) fn begin_lease(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        mut entry: Entry,
        term: LeaseTerm,
    ) {
        entry.due = None;
        self.ready_head.take_if(|head| head.sequence == sequence);
        self.unreceived.note_gone(sequence);
        self.unindex_expiry(tables, sequence, &entry);
        entry.lease = Some(term);
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        if let Some(lane) = entry.lane {
            self.hold(tables, lane, sequence);
        }
        self.leases.insert(sequence, entry);
    }

    /// Builds the client's lease.
    fn to_lease(&self, sequence: u64, entry: &Entry, term: LeaseTerm) -> Lease {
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
        let leases = self.leases.leases_of(nonce);
        let sequences: Vec<_> = leases.map(|(sequence, _)| sequence).collect();
        for sequence in &sequences {
            self.extend(tables, *sequence, visible_at);
        }
        !sequences.is_empty()
    }

    /// Returns the leases of an earlier receive that are still valid at `at`.
    pub(crate) fn leases_of(&self, at: Timestamp, nonce: u64) -> Vec<Lease> {
        let entries = self.leases.leases_of(nonce);
        let leases = entries.filter_map(|(sequence, entry)| {
            let term = entry.lease.filter(|term| at < term.visible_at)?;
            Some(self.to_lease(sequence, entry, term))
        });
        leases.collect()
    }

    /// Returns the ready entry with the lowest sequence, ignoring returned entries below `from`.
    pub(super) fn next_ready(
        &mut self,
        tables: &dyn Tables,
        from: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let returned = self.returned.range(from..).next().copied();
        if returned.is_none() {
            self.fill_window(tables)?;
        }

        if let Some(fresh) = self.window.front()
            && returned.is_none_or(|sequence| fresh.sequence < sequence)
        {
            return Ok(Some((fresh.sequence, fresh.clone().into())));
        }
        let Some(sequence) = returned else {
            return Ok(None);
        };
        Ok(Some((sequence, self.read(tables, sequence)?)))
    }

    /// Detaches the next ready entry from the window or from `returned`.
    pub(super) fn detach_next(&mut self, sequence: u64) {
        let next_fresh = self.window.front();
        if next_fresh.is_some_and(|fresh| fresh.sequence == sequence) {
            self.window.pop();
        } else {
            let was_returned = self.remove_returned(sequence);
            assert!(was_returned, "a ready entry is in the window or returned");
        }
        self.row.fresh = self.row.fresh.max(sequence + 1);
    }

    /// Detaches the next ready entry for a redrive. [`Queue::remove_redriven`] or
    /// [`Queue::make_ready`] must follow.
    pub(crate) fn take_ready(
        &mut self,
        tables: &mut dyn Tables,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        if self.rules.kind.has_lanes() {
            return self.take_from_lane(tables);
        }
        let next = self.next_ready(tables, 0)?;
        if let Some((sequence, _)) = &next {
            self.detach_next(*sequence);
        }
        Ok(next)
    }

    /// Deletes a detached entry. The caller then owns its payload reference.
    pub(crate) fn remove_redriven(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        target: QueueId,
    ) -> PayloadRef {
        self.delete_row(tables, sequence, entry, Exit::Redriven(target));
        entry.payload
    }

    /// Makes a detached entry ready, without writing its row.
    pub(crate) fn make_ready(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        lane: Option<Lane>,
    ) -> Result<(), Fault> {
        match lane {
            Some(lane) => self.wait_in_lane(tables, lane, sequence)?,
            None => self.add_returned(sequence),
        }
        Ok(())
    }

    /// Refills an empty window. It stays empty only if there is no fresh ready entry.
    pub(super) fn fill_window(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let receivable_end = self.receivable_end();
        while self.window.is_empty() && self.window.covered() < receivable_end {
            let first_undelayed = self.delays.next_absent(self.window.covered());
            let from = keys::entry(self.id, first_undelayed.min(receivable_end));
            let until = keys::entry(self.id, receivable_end);
            let rows = tables.scan(&from, &until, WINDOW_SCAN)?;

            // A full page covers only the sequences up to its last row.
            let mut covered = receivable_end;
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

    /// Reads the row of an entry, if it exists. Rows before the head were purged, and do not count.
    pub(super) fn entry_row(
        &self,
        tables: &dyn Tables,
        sequence: u64,
    ) -> Result<Option<Vec<u8>>, Fault> {
        if !(self.row.head..self.row.tail).contains(&sequence) {
            return Ok(None);
        }
        tables.get(&keys::entry(self.id, sequence))
    }

    /// Reads an entry that must exist.
    pub(super) fn read(&self, tables: &dyn Tables, sequence: u64) -> Result<Entry, Fault> {
        let value = tables.get(&keys::entry(self.id, sequence))?;
        Entry::decode(&value.ok_or_else(|| damaged("an entry"))?)
    }
}

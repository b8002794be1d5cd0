//! Lanes, which keep the entries of one key or priority in order.
//!
//! A lane is *open* while it has a receivable entry. Open lanes are served in turns: a lane that
//! was just served or opened goes last. So a lane with a million entries delays no other. A
//! priority queue serves its most urgent lane instead, and only occasionally goes by turns.
//!
//! In a FIFO queue, an entry is *held* while it is leased or in its retry delay. It then locks its
//! lane: later entries wait, but earlier ones that were returned can be received. From format 2, an
//! earlier entry that was never received, such as one whose delay has ended, waits too.
//!
//! A lane can also be *full*, *under review* (both in [`key_limit`]), or [`dormant`] during a move.
//!
//! The rows hold the waiting entries, the held entries and the turns. Memory has only a cache, and
//! the lanes with held entries or, in a fair queue, with leases.

mod after;
mod age;
mod audit;
mod dormant;
mod key_limit;
mod prefetch;
mod receive;
mod untried;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::row;
use millrace_model::{Fault, Feature, Lane, Tables};
use serde::{Deserialize, Serialize};

use super::{Entry, Queue, Window};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};
use key_limit::LaneLeases;
use prefetch::Prefetch;

pub(super) use audit::ExpectedLanes;
pub(super) use key_limit::Review;

/// The state of a queue's lanes in memory.
///
/// Invariant: each lock has a held entry, and `held` counts the held entries of all locks.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    locks: BTreeMap<Lane, Lock>,
    pub(super) held: u64,
    /// In a fair queue, the lanes with leases.
    leased: BTreeMap<Lane, LaneLeases>,
    /// How many of the open lanes are dormant.
    dormant: u64,
    /// No open lane has an earlier turn. Only a hint, which keeps scans off the tombstones of
    /// turns: [`Turns::first`] stays behind once a lane has closed out of turn.
    turns_from: Cell<u64>,
    prefetch: RefCell<Prefetch>,
}

/// The held entries of one lane.
#[derive(Debug, Default)]
struct Lock {
    held: BTreeSet<u64>,
    /// No entry of the lane waits below this sequence.
    waiting_from: u64,
}

/// The turns of the open lanes.
///
/// Invariant: each open lane that is not dormant has a turn in `first..next`. The rows of earlier
/// turns are dead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Turns {
    pub(super) first: u64,
    pub(super) next: u64,
    /// How many lanes are open.
    pub(super) open: u64,
}

impl Turns {
    fn is_dormant(self, turn: u64) -> bool {
        turn >= self.next
    }
}

/// The row of an open lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenLane {
    pub(crate) turn: u64,
    /// No entry of the lane waits below this sequence.
    from: u64,
}

impl OpenLane {
    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("an open lane", value)
    }
}

impl Lanes {
    /// Returns the sequence of a lane's first held entry. Only earlier entries can be received.
    fn first_held(&self, lane: Lane) -> u64 {
        let lock = self.locks.get(&lane);
        let first = lock.and_then(|lock| lock.held.first().copied());
        first.unwrap_or(u64::MAX)
    }

    /// Returns the scan hint of a lane that is in memory, which keeps scans off tombstones.
    fn waiting_from(&mut self, lane: Lane) -> Option<&mut u64> {
        if let Some(lock) = self.locks.get_mut(&lane) {
            return Some(&mut lock.waiting_from);
        }
        self.leased
            .get_mut(&lane)
            .map(|leases| &mut leases.waiting_from)
    }

    fn hold(&mut self, lane: Lane, sequence: u64) {
        let is_new = self.locks.entry(lane).or_default().held.insert(sequence);
        assert!(is_new, "entry {sequence} is held once");
        self.held += 1;
    }

    /// Releases a held entry. Returns the sequence from which entries of the lane may wait.
    fn release(&mut self, lane: Lane, sequence: u64) -> u64 {
        let lock = self.locks.get_mut(&lane);
        let lock = lock.expect("a held entry locks its lane");
        let was_held = lock.held.remove(&sequence);
        assert!(was_held, "entry {sequence} was held");
        self.held -= 1;
        let waiting_from = lock.waiting_from;
        if lock.held.is_empty() {
            self.locks.remove(&lane);
        }
        waiting_from
    }
}

impl Queue {
    /// Loads the entries that are out of their lanes: leased, or in a FIFO retry delay.
    pub(super) fn open_lanes(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        if !self.rules.kind.has_lanes() {
            return Ok(());
        }

        if self.gap().is_some() {
            self.lanes.dormant = self.dormant_lanes(tables, self.row.tail)?.len() as u64;
        }

        let from = keys::sequenced(keys::HELD, self.id.0, self.row.head);
        let until = keys::sequenced(keys::HELD, self.id.0, u64::MAX);
        each_row(tables, &from, &until, |key, _| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("a held entry"))?;
            let entry = self.read(tables, sequence)?;
            if self.rules.is_fifo() {
                self.lanes.hold(lane_of(&entry), sequence);
            }
            self.count_lease(lane_of(&entry));
            if entry.lease.is_some() {
                self.leases.insert(sequence, entry);
            }
            Ok(())
        })
    }

    /// Adds a ready entry to its lane, and opens the lane unless it is full, or an earlier entry is
    /// held.
    pub(super) fn wait_in_lane(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
        sequence: u64,
    ) -> Result<(), Fault> {
        tables.insert(&keys::waiting(self.id, lane, sequence), Vec::new());
        self.lanes.prefetch.get_mut().note_insert(lane, sequence);
        self.failing.note_ready(Some(lane), sequence);

        if self.row.timers.review.is_some() && self.is_full(lane) {
            // The lane may still be open, with a row that would skip this entry.
            self.refresh_lane(tables, lane)?;
        }

        // The scan hint must not skip the entry.
        let mut from = sequence;
        if let Some(waiting_from) = self.lanes.waiting_from(lane) {
            from = sequence.min(*waiting_from);
            *waiting_from = from;
        }

        if sequence >= self.lanes.first_held(lane) || self.is_full(lane) {
            return Ok(());
        }

        // Normally the new entry is receivable. In a locked lane it may have to wait, and a lane
        // under review can be closed although earlier entries wait in it. Those need a scan.
        if !self.is_exclusive(lane) && self.row.timers.review.is_none() {
            return self.open_lane(tables, lane, sequence);
        }
        if let Some(first) = self.first_waiting(tables, lane, from)? {
            self.open_lane(tables, lane, first)?;
        } else if let Some(open) = self.read_open_lane(tables, lane)? {
            self.close_lane(tables, lane, open.turn);
        }
        Ok(())
    }

    /// Whether a FIFO lane has a ready, leased or delayed entry.
    pub(super) fn is_lane_in_use(&self, tables: &dyn Tables, lane: Lane) -> Result<bool, Fault> {
        Ok(self.lanes.locks.contains_key(&lane) || self.read_open_lane(tables, lane)?.is_some())
    }

    /// Whether entries of a lane that were never received must wait, because another one is held.
    fn is_exclusive(&self, lane: Lane) -> bool {
        self.lanes.locks.contains_key(&lane) && self.rules.format.has(Feature::ExclusiveKeys)
    }

    /// Whether an entry is out of its lane: leased or, in a FIFO queue, in its retry delay.
    pub(super) fn is_out_of_lane(&self, entry: &Entry, is_delayed: bool) -> bool {
        let is_in_retry_delay = is_delayed && entry.receive_count > 0;
        entry.lease.is_some() || (self.rules.is_fifo() && is_in_retry_delay)
    }

    /// Marks an entry as out of its lane. In a FIFO queue, this locks the lane.
    pub(super) fn hold(&mut self, tables: &mut dyn Tables, lane: Lane, sequence: u64) {
        let key = keys::sequenced(keys::HELD, self.id.0, sequence);
        tables.insert(&key, Vec::new());
        if self.rules.is_fifo() {
            self.lanes.hold(lane, sequence);
        }
        self.count_lease(lane);
    }

    /// Undoes [`Queue::hold`] if the entry has a lane, and opens a lane with a receivable entry.
    pub(super) fn release(
        &mut self,
        tables: &mut dyn Tables,
        lane: Option<Lane>,
        sequence: u64,
    ) -> Result<(), Fault> {
        let Some(lane) = lane else { return Ok(()) };
        tables.remove(&keys::sequenced(keys::HELD, self.id.0, sequence));
        if !self.rules.is_fifo() {
            return self.uncount_lease(tables, lane);
        }

        let waiting_from = self.lanes.release(lane, sequence);
        if let Some(first) = self.first_waiting(tables, lane, waiting_from)? {
            self.open_lane(tables, lane, first)?;
        }
        Ok(())
    }

    /// Returns a lane's first receivable entry from `from` on.
    fn first_waiting(
        &self,
        tables: &dyn Tables,
        lane: Lane,
        from: u64,
    ) -> Result<Option<u64>, Fault> {
        if self.is_full(lane) {
            return Ok(None);
        }
        let Some(&first) = self.waiting(tables, lane, from, 1)?.first() else {
            return Ok(None);
        };
        let must_wait = self.is_exclusive(lane) && self.read(tables, first)?.receive_count == 0;
        Ok((!must_wait).then_some(first))
    }

    /// Returns up to `limit` of a lane's waiting entries, from `from` to its first held entry.
    pub(super) fn waiting(
        &self,
        tables: &dyn Tables,
        lane: Lane,
        from: u64,
        limit: usize,
    ) -> Result<Vec<u64>, Fault> {
        // Entries before the head were purged, and wait to be swept.
        let from = from.max(self.row.head);
        let until = self.lanes.first_held(lane);
        if from >= until {
            return Ok(Vec::new());
        }

        let scan = |limit| {
            let from = keys::waiting(self.id, lane, from);
            let rows = tables.scan(&from, &keys::waiting(self.id, lane, until), limit)?;
            let sequences = rows.iter().map(|(key, _)| keys::sequence(key));
            let sequences = sequences.collect::<Option<Vec<_>>>();
            sequences.ok_or_else(|| damaged("a waiting entry"))
        };

        let mut prefetch = self.lanes.prefetch.borrow_mut();
        if let Some(cached) = prefetch.get(lane, from, until, limit) {
            debug_assert!(
                scan(limit).map_or(true, |stored| stored == cached),
                "a stale cache"
            );
            return Ok(cached);
        }

        // Read ahead, and cache the result if it has more than was asked for.
        let mut sequences = scan(prefetch.scan_limit(lane, limit))?;
        if sequences.len() > limit {
            prefetch.set(lane, from, &sequences);
            sequences.truncate(limit);
        }
        Ok(sequences)
    }

    fn stop_waiting(&mut self, tables: &mut dyn Tables, lane: Lane, sequence: u64) {
        tables.remove(&keys::waiting(self.id, lane, sequence));
        self.lanes.prefetch.get_mut().note_remove(lane, sequence);
        self.failing.note_gone(Some(lane), sequence);
    }

    /// Gives a lane the last turn, unless it has one. `first` is its first receivable entry.
    fn open_lane(&mut self, tables: &mut dyn Tables, lane: Lane, first: u64) -> Result<(), Fault> {
        let mut open = self.read_open_lane(tables, lane)?;
        let first = open.map_or(first, |open| first.min(open.from));
        let dormant_turn = self.dormant_turn(first);

        // A dormant turn follows from the first entry, so the lane may now need another turn.
        if let Some(OpenLane { turn, .. }) = open
            && self.row.turns.is_dormant(turn)
            && Some(turn) != dormant_turn
        {
            self.close_lane(tables, lane, turn);
            open = None;
        }

        let turn = match open {
            Some(open) if open.from <= first => return Ok(()),
            Some(open) => open.turn,
            None => self.assign_turn(tables, lane, dormant_turn),
        };

        self.write_open_lane(tables, lane, Some(OpenLane { turn, from: first }));
        Ok(())
    }

    /// Gives a closed lane `dormant_turn`, or else the last turn, and returns that turn.
    fn assign_turn(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
        dormant_turn: Option<u64>,
    ) -> u64 {
        let turns = &mut self.row.turns;
        let turn = dormant_turn.unwrap_or(turns.next);
        match dormant_turn {
            Some(_) => self.lanes.dormant += 1,
            None => turns.next += 1,
        }
        turns.open += 1;

        let key = keys::sequenced(keys::TURN, self.id.0, turn);
        tables.insert(&key, lane.0.to_be_bytes().to_vec());
        turn
    }

    /// Reads the row of a lane, if it is open.
    fn read_open_lane(&self, tables: &dyn Tables, lane: Lane) -> Result<Option<OpenLane>, Fault> {
        let read_stored = || {
            let value = tables.get(&keys::open_lane(self.id, lane))?;
            value.map(|value| OpenLane::decode(&value)).transpose()
        };
        let cached = self.lanes.prefetch.borrow().row(lane);
        debug_assert!(
            cached.is_none_or(|row| read_stored().map_or(true, |stored| stored == row)),
            "a stale cache"
        );

        let open = cached.map_or_else(read_stored, Ok)?;
        // A lane with an earlier turn was purged, and its row waits to be swept.
        Ok(open.filter(|open| open.turn >= self.row.turns.first))
    }

    /// Writes the row of a lane, or removes it.
    fn write_open_lane(&mut self, tables: &mut dyn Tables, lane: Lane, open: Option<OpenLane>) {
        let key = keys::open_lane(self.id, lane);
        match open {
            Some(open) => tables.put(&key, row::encode(&open)),
            None => tables.remove(&key),
        }
        self.lanes.prefetch.get_mut().note_row(lane, open);
    }

    fn close_lane(&mut self, tables: &mut dyn Tables, lane: Lane, turn: u64) {
        tables.remove(&keys::sequenced(keys::TURN, self.id.0, turn));
        self.write_open_lane(tables, lane, None);

        let turns = &mut self.row.turns;
        assert!(turns.open > 0, "queue {} counts its open lanes", self.id);
        turns.open -= 1;
        if turns.is_dormant(turn) {
            self.lanes.dormant -= 1;
        }
        if turns.first == turn {
            turns.first = turn + 1;
        }
    }

    /// Removes a waiting entry from its lane, which stays open if it has another receivable one.
    pub(super) fn leave_lane(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
        sequence: u64,
    ) -> Result<(), Fault> {
        self.stop_waiting(tables, lane, sequence);
        self.refresh_lane(tables, lane)?;

        // In a locked lane, the entry may have kept returned ones from being received. Older
        // formats leave those waiting until a held entry is released.
        if self.rules.format.has(Feature::Repairs)
            && let Some(lock) = self.lanes.locks.get(&lane)
            && let Some(first) = self.first_waiting(tables, lane, lock.waiting_from)?
        {
            self.open_lane(tables, lane, first)?;
        }
        Ok(())
    }

    /// Closes a lane that has no receivable entry, or else updates its row.
    pub(super) fn refresh_lane(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
    ) -> Result<(), Fault> {
        let Some(open) = self.read_open_lane(tables, lane)? else {
            return Ok(());
        };
        match self.first_waiting(tables, lane, open.from)? {
            Some(first) if first == open.from => {}
            Some(from) if self.dormant_turn(from).is_some() => {
                self.close_lane(tables, lane, open.turn);
                self.open_lane(tables, lane, from)?;
            }
            Some(from) => self.write_open_lane(tables, lane, Some(OpenLane { from, ..open })),
            None => {
                if let Some(leases) = self.lanes.leased.get_mut(&lane) {
                    leases.waiting_from = leases.waiting_from.max(open.from);
                }
                self.close_lane(tables, lane, open.turn);
            }
        }
        Ok(())
    }

    /// Whether an earlier entry of a FIFO lane is held, or is ready with a sequence from `from` on.
    pub(super) fn has_predecessor(
        &self,
        tables: &dyn Tables,
        lane: Lane,
        sequence: u64,
        from: Option<u64>,
    ) -> Result<bool, Fault> {
        if self.lanes.first_held(lane) < sequence {
            return Ok(true);
        }
        let Some(from) = from else { return Ok(false) };
        // The row of the lane keeps the scan off the tombstones of entries that have left.
        let open = self.read_open_lane(tables, lane)?;
        let from = open.map_or(from, |open| from.max(open.from));
        let first = self.waiting(tables, lane, from, 1)?.pop();
        Ok(first.is_some_and(|first| first < sequence))
    }

    /// Advances the head to the first existing entry.
    pub(super) fn find_head(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let receivable_end = self.receivable_end();
        let from = keys::entry(self.id, self.row.head);
        let rows = tables.scan(&from, &keys::entry(self.id, receivable_end), 1)?;
        let head = match rows.first() {
            Some((key, _)) => keys::sequence(key).ok_or_else(|| damaged("an entry"))?,
            None => receivable_end,
        };

        self.row.head = head;
        self.row.fresh = head;
        self.window = Window::new(head);
        Ok(())
    }
}

/// Decodes the row of a turn, which names the lane that has the turn.
fn decode_turn(value: &[u8]) -> Result<Lane, Fault> {
    let bytes = value.try_into().map_err(|_| damaged("a turn"))?;
    Ok(Lane(u64::from_be_bytes(bytes)))
}

fn lane_of(entry: &Entry) -> Lane {
    entry.lane.expect("each entry of the queue has a lane")
}

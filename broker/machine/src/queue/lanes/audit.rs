//! Checks the rows and the memory of a queue's lanes against its entries.
//!
//! A *lane* holds the ready entries of one key or priority. A lane with a receivable entry is
//! *open*, and has a *turn*: its place in the order in which lanes are served.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, Lane, QueueKind, Tables};

use super::{Lanes, Queue, decode_turn, lane_of};
use crate::queue::entry::Entry;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The expected state of the lanes, derived from the rows of the entries.
#[derive(Debug, Default)]
pub(in crate::queue) struct ExpectedLanes {
    /// The entries that are leased or in a FIFO retry delay. Each has a [`keys::HELD`] row.
    held: BTreeSet<u64>,
    /// In a FIFO queue, the held entries by the lane that they lock.
    locks: BTreeMap<Lane, BTreeSet<u64>>,
    lease_counts: BTreeMap<Lane, u32>,
    /// The ready entries of each lane. Each has a [`keys::WAITING`] row.
    waiting: BTreeMap<Lane, BTreeSet<u64>>,
    never_received: BTreeSet<u64>,
}

impl ExpectedLanes {
    /// Adds an entry of a queue with lanes.
    pub(in crate::queue) fn add(&mut self, queue: &Queue, sequence: u64, entry: &Entry) {
        let lane = lane_of(entry);
        let is_delayed = queue.is_delayed(sequence);
        if queue.is_out_of_lane(entry, is_delayed) {
            self.held.insert(sequence);
            if queue.rules.is_fifo() {
                self.locks.entry(lane).or_default().insert(sequence);
            }
        } else if !is_delayed {
            self.waiting.entry(lane).or_default().insert(sequence);
        }
        if entry.lease.is_some() {
            *self.lease_counts.entry(lane).or_default() += 1;
        }
        if entry.receive_count == 0 {
            self.never_received.insert(sequence);
        }
    }

    /// Whether a scan of `lane` that starts at `from` finds all of its waiting entries.
    fn is_valid_scan_start(&self, lane: Lane, from: u64) -> bool {
        let first_waiting = self.waiting.get(&lane).and_then(BTreeSet::first);
        first_waiting.is_none_or(|first| from <= *first)
    }

    fn matches_leases(&self, lanes: &Lanes) -> bool {
        let mut leased = lanes.leased.iter();
        let counts = leased.clone().map(|(lane, leases)| (lane, &leases.count));
        counts.eq(&self.lease_counts)
            && leased.all(|(lane, leases)| self.is_valid_scan_start(*lane, leases.waiting_from))
    }

    fn matches_locks(&self, lanes: &Lanes) -> bool {
        let mut locks = lanes.locks.iter();
        let held_by_lane = locks.clone().map(|(lane, lock)| (lane, &lock.held));
        let held_count: usize = self.locks.values().map(BTreeSet::len).sum();
        held_by_lane.eq(&self.locks)
            && lanes.held == held_count as u64
            && locks.all(|(lane, lock)| self.is_valid_scan_start(*lane, lock.waiting_from))
    }
}

impl Queue {
    /// Compares the rows and the memory of the lanes with `expected`, and returns the violations.
    pub(in crate::queue) fn audit_lanes(
        &self,
        tables: &dyn Tables,
        expected: &ExpectedLanes,
    ) -> Result<Vec<String>, Fault> {
        let mut violations = Vec::new();
        let lanes = &self.lanes;
        // Only fair queues count the leases of each lane.
        let leases_match = self.rules.kind != QueueKind::Fair || expected.matches_leases(lanes);
        if !expected.matches_locks(lanes) || !leases_match {
            violations.push(format!("memory has {lanes:?}, expected {expected:?}"));
        }

        let key = |sequence| keys::sequenced(keys::HELD, self.id.0, sequence);
        let rows = sequences(tables, &key(self.row.head), &key(u64::MAX))?;
        if rows != expected.held {
            violations.push(format!(
                "held rows are {rows:?}, expected {:?}",
                expected.held
            ));
        }

        for (lane, waiting) in &expected.waiting {
            let key = |sequence| keys::waiting(self.id, *lane, sequence);
            let rows = sequences(tables, &key(self.row.head), &key(u64::MAX))?;
            if rows != *waiting {
                violations.push(format!("lane {lane} lists {rows:?}, expected {waiting:?}"));
            }
        }

        let open_lanes = self.expected_open_lanes(tables, expected)?;
        self.audit_turns(tables, &open_lanes, &mut violations)?;
        Ok(violations)
    }

    /// Returns the lanes that must be open, each with its first receivable entry.
    fn expected_open_lanes(
        &self,
        tables: &dyn Tables,
        expected: &ExpectedLanes,
    ) -> Result<BTreeMap<Lane, u64>, Fault> {
        let mut open_lanes = BTreeMap::new();
        for (&lane, waiting) in &expected.waiting {
            let first = *waiting.first().expect("a listed lane has an entry");
            let first_held = expected.locks.get(&lane).and_then(BTreeSet::first);
            if first_held.is_some_and(|held| *held < first) {
                continue;
            }

            // Two kinds of lanes may be open or closed, so their row decides. A locked lane whose
            // first entry was never received is closed, unless it was opened at format 1. And a
            // changed limit on the leases of each key may not have been applied to the lane yet.
            let is_locked = self.is_exclusive(lane) && expected.never_received.contains(&first);
            let awaits_new_limit = self
                .row
                .timers
                .review
                .is_some_and(|review| review.from <= lane)
                && expected.lease_counts.contains_key(&lane);
            let is_open = if is_locked || awaits_new_limit {
                self.read_open_lane(tables, lane)?.is_some()
            } else {
                !self.is_full(lane)
            };
            if is_open {
                open_lanes.insert(lane, first);
            }
        }
        Ok(open_lanes)
    }

    /// Checks that exactly `open_lanes` have turns, and that each lane's row names its turn. A lane
    /// must have a *dormant* turn, which receives skip, while a move may bring earlier entries.
    fn audit_turns(
        &self,
        tables: &dyn Tables,
        open_lanes: &BTreeMap<Lane, u64>,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let turns = self.row.turns;
        let key = |turn| keys::sequenced(keys::TURN, self.id.0, turn);
        let mut turn_by_lane = BTreeMap::new();
        each_row(tables, &key(turns.first), &key(u64::MAX), |key, value| {
            let turn = keys::sequence(key).ok_or_else(|| damaged("a turn"))?;
            turn_by_lane.insert(decode_turn(value)?, turn);
            Ok(())
        })?;
        if !turn_by_lane.keys().eq(open_lanes.keys()) || turn_by_lane.len() as u64 != turns.open {
            violations.push(format!(
                "the open lanes are {open_lanes:?}, but the turns are {turn_by_lane:?} in {turns:?}"
            ));
        }

        let dormant_turns = turn_by_lane
            .values()
            .filter(|turn| turns.is_dormant(**turn));
        if dormant_turns.count() as u64 != self.lanes.dormant {
            violations.push("the count of dormant lanes is wrong".to_owned());
        }

        for (lane, turn) in turn_by_lane {
            let row = self.read_open_lane(tables, lane)?;
            // A lane that should be closed was reported above.
            let first = open_lanes.get(&lane).copied().unwrap_or(0);
            let is_valid_turn = match self.dormant_turn(first) {
                Some(dormant_turn) => turn == dormant_turn && turns.is_dormant(turn),
                None => !turns.is_dormant(turn),
            };
            if !is_valid_turn {
                violations.push(format!(
                    "lane {lane} is wrongly dormant or awake at turn {turn}"
                ));
            }
            if !row.is_some_and(|row| row.turn == turn && row.from <= first) {
                violations.push(format!("lane {lane} has turn {turn}, but the row {row:?}"));
            }
        }
        Ok(())
    }
}

/// Collects the sequences of the keys in a range.
fn sequences(tables: &dyn Tables, from: &[u8], until: &[u8]) -> Result<BTreeSet<u64>, Fault> {
    let mut sequences = BTreeSet::new();
    each_row(tables, from, until, |key, _| {
        sequences.insert(keys::sequence(key).ok_or_else(|| damaged("an entry of a lane"))?);
        Ok(())
    })?;
    Ok(sequences)
}

//! Checks the invariants of lanes.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, Lane, QueueKind, Tables};

use super::{Lanes, Queue, lane_of};
use crate::queue::entry::Entry;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The expected state of the lanes, derived from the rows of the entries.
#[derive(Debug, Default)]
pub(in crate::queue) struct ExpectedLanes {
    /// The held entries of each lane, only in FIFO queues.
    held: BTreeMap<Lane, BTreeSet<u64>>,
    /// The number of leases of each lane.
    leased: BTreeMap<Lane, u32>,
    /// Entries that were taken out of their lanes.
    out: BTreeSet<u64>,
    waiting: BTreeMap<Lane, BTreeSet<u64>>,
    /// Entries that were never received.
    unreceived: BTreeSet<u64>,
}

impl ExpectedLanes {
    /// Adds an entry of a queue with lanes.
    pub(in crate::queue) fn add(
        &mut self,
        sequence: u64,
        entry: &Entry,
        is_delayed: bool,
        is_fifo: bool,
    ) {
        let is_in_retry_delay = is_fifo && is_delayed && entry.receive_count > 0;
        let is_out = entry.lease.is_some() || is_in_retry_delay;
        if is_out {
            self.out.insert(sequence);
        }
        if entry.lease.is_some() {
            *self.leased.entry(lane_of(entry)).or_default() += 1;
        }
        if entry.receive_count == 0 {
            self.unreceived.insert(sequence);
        }
        let lanes = match (is_out, is_delayed) {
            (true, _) if is_fifo => &mut self.held,
            (false, false) => &mut self.waiting,
            _ => return,
        };
        lanes.entry(lane_of(entry)).or_default().insert(sequence);
    }

    /// Returns the first receivable entry of each lane.
    fn open(&self) -> BTreeMap<Lane, u64> {
        let first = self.waiting.iter().filter_map(|(lane, waiting)| {
            let first = *waiting.first()?;
            let held = self.held.get(lane).and_then(BTreeSet::first);
            held.is_none_or(|held| first < *held)
                .then_some((*lane, first))
        });
        first.collect()
    }
}

impl Lanes {
    fn has_consistent_leases(&self, found: &ExpectedLanes) -> bool {
        let counts = self.leased.iter().map(|(lane, it)| (lane, &it.count));
        counts.eq(&found.leased)
            && self.leased.iter().all(|(lane, leases)| {
                let waiting = found.waiting.get(lane).and_then(BTreeSet::first);
                waiting.is_none_or(|first| leases.waiting_from <= *first)
            })
    }

    fn is_consistent(&self, found: &ExpectedLanes) -> bool {
        let held = self.locks.iter().map(|(lane, lock)| (lane, &lock.held));
        let has_valid_hint = |(lane, lock): (&Lane, &super::Lock)| {
            let waiting = found.waiting.get(lane).and_then(BTreeSet::first);
            waiting.is_none_or(|first| lock.waiting_from <= *first)
        };
        let count: usize = found.held.values().map(BTreeSet::len).sum();
        held.eq(&found.held) && self.held == count as u64 && self.locks.iter().all(has_valid_hint)
    }
}

impl Queue {
    /// Compares the rows and the memory of lanes with the entries.
    pub(in crate::queue) fn audit_lanes(
        &self,
        tables: &dyn Tables,
        found: &ExpectedLanes,
    ) -> Result<Vec<String>, Fault> {
        let mut violations = Vec::new();
        let is_fair = self.rules.kind == QueueKind::Fair;
        if !self.lanes.is_consistent(found) || is_fair && !self.lanes.has_consistent_leases(found) {
            violations.push(format!("{:?} are held, and not {found:?}", self.lanes));
        }
        let from = keys::sequenced(keys::HELD, self.id.0, self.row.head);
        let out = sequences(
            tables,
            &from,
            &keys::sequenced(keys::HELD, self.id.0, u64::MAX),
        )?;
        if out != found.out {
            violations.push(format!("{:?} were taken out, and not {out:?}", found.out));
        }
        for (lane, waiting) in &found.waiting {
            let from = keys::waiting(self.id, *lane, self.row.head);
            let rows = sequences(tables, &from, &keys::waiting(self.id, *lane, u64::MAX))?;
            if rows != *waiting {
                violations.push(format!("in lane {lane} {waiting:?} wait, and not {rows:?}"));
            }
        }
        let mut open = found.open();
        for (lane, first) in found.open() {
            // Such a lane is open only if it was opened at format 1.
            let must_wait = self.is_exclusive(lane) && found.unreceived.contains(&first);
            let review = self.row.timers.review;
            let awaits_review =
                review.is_some_and(|it| it.from <= lane) && found.leased.contains_key(&lane);
            let is_closed = if must_wait || awaits_review {
                self.read_open_lane(tables, lane)?.is_none()
            } else {
                self.is_full(lane)
            };
            if is_closed {
                open.remove(&lane);
            }
        }
        self.audit_turns(tables, &open, &mut violations)?;
        Ok(violations)
    }

    fn audit_turns(
        &self,
        tables: &dyn Tables,
        open: &BTreeMap<Lane, u64>,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let turns = self.row.turns;
        let from = keys::sequenced(keys::TURN, self.id.0, turns.first);
        let until = keys::sequenced(keys::TURN, self.id.0, u64::MAX);
        let mut listed = BTreeMap::new();
        each_row(tables, &from, &until, |key, value| {
            let lane = value.try_into().map_err(|_| damaged("a turn"))?;
            listed.insert(Lane(u64::from_be_bytes(lane)), keys::sequence(key));
            Ok(())
        })?;
        if !listed.keys().eq(open.keys()) || listed.len() as u64 != turns.open {
            violations.push(format!(
                "lanes {open:?} are open, {turns:?} and {listed:?} are listed"
            ));
        }
        let dormant = listed
            .values()
            .flatten()
            .filter(|turn| **turn >= turns.next);
        if dormant.count() as u64 != self.lanes.dormant {
            violations.push("the count of dormant lanes is wrong".to_owned());
        }
        for (lane, turn) in listed {
            let row = self.read_open_lane(tables, lane)?;
            let first = open.get(&lane).copied().unwrap_or(0);
            if self.dormant_turn(first) != turn.filter(|it| *it >= turns.next) {
                violations.push(format!("the dormancy of lane {lane} contradicts the move"));
            }
            if !row.is_some_and(|row| Some(row.turn) == turn && row.from <= first) {
                violations.push(format!("lane {lane} has the turn {turn:?}, and {row:?}"));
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

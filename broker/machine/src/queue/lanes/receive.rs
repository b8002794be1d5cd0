//! A receive from lanes, which take turns.

use millrace_model::log::command::Receive;
use millrace_model::tables::Row;
use millrace_model::{Fault, Feature, Lane, QueueKind, Tables, limit};

use super::{Open, Queue, Turns};
use crate::queue::entry::{Entry, Term};
use crate::queue::receive::Handful;
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Of so many receives from a queue with priorities, one goes by turns, so that nothing waits for
/// ever. Nonces are random, and so decide which.
const PICKS_BY_TURN: u64 = 16;

const TURNS_AHEAD_MAX: usize = 64;

/// The turns that a receive has read ahead. They stay valid, because it closes only the lane that
/// it has served, and new turns come last.
#[derive(Default)]
pub(super) struct Ahead {
    turns: std::vec::IntoIter<Row>,
    count: usize,
}

/// What one lane may give to a receive.
#[derive(Clone, Copy)]
struct Turn {
    lane: Lane,
    /// No entry of the lane waits in front of this one.
    from: u64,
    most: usize,
    term: Term,
}

/// The result of a turn.
enum Given {
    Nothing,
    /// `next` is the first entry that the lane can give afterwards.
    Some {
        next: Option<u64>,
    },
}

impl Queue {
    /// Leases entries of one lane after the other.
    pub(in crate::queue) fn receive_lanes(
        &mut self,
        tables: &mut dyn Tables,
        handful: &mut Handful,
        (term, receive): (Term, &Receive),
    ) -> Result<(), Fault> {
        let mut ahead = Ahead::default();
        let share = self.share_of_turn(handful, receive);
        while !self.are_lanes_blocked()
            && handful.room() > 0
            && let Some((lane, open)) = self.giving_lane(tables, term.nonce, &mut ahead)?
        {
            if self.is_full(lane) {
                // The limit was lowered, and the review has not reached this lane.
                self.review_lane(tables, lane)?;
                handful.skipped += 1;
                continue;
            }
            let most = handful.room().min(share).min(self.places_left(lane));
            let turn = Turn {
                lane,
                from: open.from,
                most,
                term,
            };
            let Given::Some { next } = self.give_first(tables, handful, turn)? else {
                break;
            };
            self.close_lane(tables, lane, open.turn);
            if let Some(next) = next {
                self.open_lane(tables, lane, next)?;
            }
        }
        Ok(())
    }

    /// Leases the first entries of a lane, by their sequences as long as none is failing.
    fn give_first(
        &mut self,
        tables: &mut dyn Tables,
        handful: &mut Handful,
        turn: Turn,
    ) -> Result<Given, Fault> {
        let Turn { lane, most, .. } = turn;
        if self.failing.has(lane) {
            return self.give_around_failing(tables, handful, turn, 0);
        }
        let (mut last, is_exclusive) = (None, self.is_exclusive(lane));
        let (reach, was_locked) = (self.reach(), self.lanes.locks.contains_key(&lane));
        // One more than needed shows whether the lane goes on, without a second scan.
        let waiting = self.waiting(tables, lane, turn.from, most + 1)?;
        for (given, &sequence) in waiting.iter().take(most).enumerate() {
            let entry = self.read(tables, sequence)?;
            if self.is_failing(&entry) {
                return self.give_around_failing(tables, handful, turn, given);
            }
            // The first entry may go in any case: its lane may have been opened at format 1.
            let must_wait = is_exclusive && last.is_some() && entry.receive_count == 0;
            if must_wait || sequence >= reach || !self.can_take(handful, &entry) {
                break;
            }
            self.stop_waiting(tables, lane, sequence);
            self.lease_or_expire(tables, handful, (sequence, entry), turn.term);
            last = Some(sequence);
        }
        let Some(last) = last else {
            return Ok(Given::Nothing);
        };
        let next = waiting.iter().copied().find(|it| *it > last);
        // An emptied lane needs no further scan, now or at its release.
        let is_emptied = !was_locked && next.is_none();
        let from = if is_emptied { u64::MAX } else { last + 1 };
        if let Some(waiting_from) = self.lanes.waiting_from(lane) {
            *waiting_from = from;
        }
        let next = match self.rules.is_fifo() {
            true => self.first_waiting(tables, lane, from)?,
            false => next.filter(|_| !self.is_full(lane)),
        };
        Ok(Given::Some { next })
    }

    /// Completes a turn in which `given` entries were taken, in a lane with failing entries.
    fn give_around_failing(
        &mut self,
        tables: &mut dyn Tables,
        handful: &mut Handful,
        Turn {
            lane,
            from,
            most,
            term,
        }: Turn,
        mut given: usize,
    ) -> Result<Given, Fault> {
        while given < most
            && let Some((sequence, entry)) = self.next_to_receive(tables, Some(lane), from)?
            && self.can_take(handful, &entry)
        {
            self.stop_waiting(tables, lane, sequence);
            self.lease_or_expire(tables, handful, (sequence, entry), term);
            given += 1;
        }
        if given == 0 {
            return Ok(Given::Nothing);
        }
        if let Some(waiting_from) = self.lanes.waiting_from(lane) {
            *waiting_from = from;
        }
        let next = self.first_waiting(tables, lane, from)?;
        Ok(Given::Some { next })
    }

    /// The most entries that a lane gives in one turn. A FIFO lane that has leased any is locked,
    /// so it has one such turn in a receive.
    fn share_of_turn(&self, handful: &Handful, receive: &Receive) -> usize {
        let share = match self.rules.kind {
            QueueKind::Fifo => receive.max_per_key.map_or(usize::MAX, |it| it as usize),
            QueueKind::Fair if self.rules.format.has(Feature::FlowControl) => {
                let lanes = usize::try_from(self.awake_lanes()).unwrap_or(usize::MAX);
                handful.room() / lanes.max(1)
            }
            _ => usize::MAX,
        };
        share.max(1)
    }

    /// The lane that gives the next entries.
    fn giving_lane(
        &self,
        tables: &dyn Tables,
        nonce: u64,
        ahead: &mut Ahead,
    ) -> Result<Option<(Lane, Open)>, Fault> {
        if self.rules.kind != QueueKind::Priority || nonce.is_multiple_of(PICKS_BY_TURN) {
            return self.next_lane(tables, ahead);
        }
        let (from, until) = (Lane(0), Lane(limit::PRIORITY_MAX + 1));
        let from = keys::open_lane(self.id, from);
        let until = keys::open_lane(self.id, until);
        for (key, value) in tables.scan(&from, &until, usize::MAX)? {
            let lane = keys::sequence(&key).ok_or_else(|| damaged("an open lane"))?;
            let open = Open::decode(&value)?;
            if (self.row.turns.first..self.row.turns.next).contains(&open.turn) {
                return Ok(Some((Lane(lane), open)));
            }
        }
        Ok(None)
    }

    /// The lane whose turn it is.
    pub(super) fn next_lane(
        &self,
        tables: &dyn Tables,
        ahead: &mut Ahead,
    ) -> Result<Option<(Lane, Open)>, Fault> {
        let Turns { first, next, .. } = self.row.turns;
        let first = first.max(self.lanes.turns_from.get());
        let from = keys::sequenced(keys::TURN, self.id.0, first);
        let until = keys::sequenced(keys::TURN, self.id.0, next);
        if ahead.turns.len() == 0 {
            ahead.count = (ahead.count * 2).clamp(1, TURNS_AHEAD_MAX);
            ahead.turns = tables.scan(&from, &until, ahead.count)?.into_iter();
        }
        let Some((key, value)) = &ahead.turns.next() else {
            self.lanes.turns_from.set(next);
            return Ok(None);
        };
        let turn = keys::sequence(key).ok_or_else(|| damaged("a turn"))?;
        self.lanes.turns_from.set(turn);
        let lane = value[..].try_into().map_err(|_| damaged("a turn"))?;
        let lane = Lane(u64::from_be_bytes(lane));
        let open = self.opened(tables, lane)?;
        Ok(Some((lane, open.ok_or_else(|| damaged("an open lane"))?)))
    }

    /// Takes out the first entry of the lane whose turn it is.
    pub(in crate::queue) fn take_from_lane(
        &mut self,
        tables: &mut dyn Tables,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let Some((lane, open)) = self.next_lane(tables, &mut Ahead::default())? else {
            return Ok(None);
        };
        let first = self.waiting(tables, lane, open.from, 1)?.pop();
        let sequence = first.ok_or_else(|| damaged("an open lane"))?;
        self.leave_lane(tables, lane, sequence)?;
        Ok(Some((sequence, self.read(tables, sequence)?)))
    }
}

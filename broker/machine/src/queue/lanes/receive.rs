//! Receives from a queue with lanes, each of which holds the ready entries of one key or priority.
//!
//! The *open* lanes, which have a receivable entry, take turns. A lane that was served goes last.

use millrace_model::log::command::Receive;
use millrace_model::tables::Row;
use millrace_model::{Fault, Feature, Lane, QueueKind, Tables, limit};

use super::{OpenLane, Queue, Turns, decode_turn};
use crate::queue::entry::{Entry, LeaseTerm};
use crate::queue::receive::ReceiveBatch;
use crate::storage::keys;
use crate::storage::scan::damaged;

/// One in this many receives from a priority queue goes by turns, so that no priority starves. The
/// random nonce selects which.
const PICKS_BY_TURN: u64 = 16;

/// The entries of a turn in a fair queue with more lanes than any receive can serve. Their rows are
/// no longer in memory, so a turn costs as much as several entries.
const CROWDED_TURN: usize = 4;

const TURNS_AHEAD_MAX: usize = 64;

/// The turns that a receive has read ahead. They stay valid, because a receive closes only the
/// lane that it has served, and new turns come last.
#[derive(Default)]
pub(super) struct TurnsAhead {
    turns: std::vec::IntoIter<Row>,
    /// Doubles with each scan, up to [`TURNS_AHEAD_MAX`].
    scan_limit: usize,
}

/// The limits of one lane's turn in a receive.
#[derive(Clone, Copy)]
struct Turn {
    lane: Lane,
    /// No entry of the lane waits below this sequence.
    from: u64,
    max: usize,
    term: LeaseTerm,
}

enum TurnResult {
    Empty,
    /// `next` is the lane's first receivable entry after the turn.
    Leased {
        next: Option<u64>,
    },
}

impl Queue {
    /// Leases entries from one lane after the other.
    pub(in crate::queue) fn receive_lanes(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        term: LeaseTerm,
        receive: &Receive,
    ) -> Result<(), Fault> {
        let mut ahead = TurnsAhead::default();
        let share = self.share_of_turn(batch, receive);
        while !self.are_lanes_blocked()
            && batch.remaining() > 0
            && let Some((lane, open)) = self.lane_to_serve(tables, term.nonce, &mut ahead)?
        {
            if self.is_full(lane) {
                // The limit was lowered, and has not been applied to this lane yet.
                self.refresh_lane(tables, lane)?;
                batch.skipped += 1;
                continue;
            }

            let max = batch.remaining().min(share);
            let turn = Turn {
                lane,
                from: open.from,
                max: max.min(self.lane_leases_left(lane)),
                term,
            };
            let TurnResult::Leased { next } = self.serve_lane(tables, batch, turn)? else {
                break;
            };

            // A lane that has more entries is opened again, and so gets the last turn.
            self.close_lane(tables, lane, open.turn);
            if let Some(next) = next {
                self.open_lane(tables, lane, next)?;
            }
        }
        Ok(())
    }

    /// Leases the first entries of a lane, in order unless one of them is failing.
    fn serve_lane(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        turn: Turn,
    ) -> Result<TurnResult, Fault> {
        let Turn { lane, max, .. } = turn;
        if self.failing.has(lane) {
            return self.serve_failing_lane(tables, batch, turn, 0);
        }

        let is_exclusive = self.is_exclusive(lane);
        let was_locked = self.lanes.locks.contains_key(&lane);
        let receivable_end = self.receivable_end();
        let mut last_leased = None;

        // One extra entry shows whether the lane has more, without a second scan.
        let waiting = self.waiting(tables, lane, turn.from, max + 1)?;
        for (leased, &sequence) in waiting.iter().take(max).enumerate() {
            let entry = self.read(tables, sequence)?;
            if self.is_failing(&entry) {
                return self.serve_failing_lane(tables, batch, turn, leased);
            }

            // The first entry is always allowed, since its lane may have been opened at format 1.
            let must_wait = is_exclusive && last_leased.is_some() && entry.receive_count == 0;
            if must_wait || sequence >= receivable_end || !self.can_take(batch, &entry) {
                break;
            }
            self.stop_waiting(tables, lane, sequence);
            self.lease_or_expire(tables, batch, sequence, entry, turn.term);
            last_leased = Some(sequence);
        }

        let Some(last) = last_leased else {
            return Ok(TurnResult::Empty);
        };

        // Tell later scans where to start.
        let next_waiting = waiting.iter().copied().find(|sequence| *sequence > last);
        // An emptied lane needs no further scan, now or at its release.
        let is_emptied = !was_locked && next_waiting.is_none();
        let from = if is_emptied { u64::MAX } else { last + 1 };
        if let Some(waiting_from) = self.lanes.waiting_from(lane) {
            *waiting_from = from;
        }

        // In a FIFO queue, the new leases lock the lane, which changes what is receivable.
        let next = if self.rules.is_fifo() {
            self.first_waiting(tables, lane, from)?
        } else if self.is_full(lane) {
            None
        } else {
            next_waiting
        };
        Ok(TurnResult::Leased { next })
    }

    /// Completes a turn that has already leased `leased` entries, in a lane with failing entries.
    fn serve_failing_lane(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        turn: Turn,
        mut leased: usize,
    ) -> Result<TurnResult, Fault> {
        let Turn { lane, from, .. } = turn;
        while leased < turn.max
            && let Some((sequence, entry)) = self.next_to_receive(tables, Some(lane), from)?
            && self.can_take(batch, &entry)
        {
            self.stop_waiting(tables, lane, sequence);
            self.lease_or_expire(tables, batch, sequence, entry, turn.term);
            leased += 1;
        }

        if leased == 0 {
            return Ok(TurnResult::Empty);
        }
        if let Some(waiting_from) = self.lanes.waiting_from(lane) {
            *waiting_from = from;
        }
        let next = self.first_waiting(tables, lane, from)?;
        Ok(TurnResult::Leased { next })
    }

    /// Returns the maximum entries of one turn. A lease locks a FIFO lane, so such a lane gets only
    /// one turn in a receive. A fair queue divides the receive among its lanes.
    pub(super) fn share_of_turn(&self, batch: &ReceiveBatch, receive: &Receive) -> usize {
        let is_crowded = self.awake_lanes() > u64::from(limit::RECEIVE_MESSAGES_MAX);
        let share = match self.rules.kind {
            QueueKind::Fifo => receive.max_per_key.map_or(usize::MAX, |max| max as usize),
            QueueKind::Fair if is_crowded && self.rules.format.has(Feature::LongerTurns) => {
                CROWDED_TURN
            }
            QueueKind::Fair if self.rules.format.has(Feature::FlowControl) => {
                let lanes = usize::try_from(self.awake_lanes()).unwrap_or(usize::MAX);
                batch.remaining() / lanes.max(1)
            }
            _ => usize::MAX,
        };
        share.max(1)
    }

    /// Returns the lane to serve next, by priority or by turn.
    fn lane_to_serve(
        &self,
        tables: &dyn Tables,
        nonce: u64,
        ahead: &mut TurnsAhead,
    ) -> Result<Option<(Lane, OpenLane)>, Fault> {
        if self.rules.kind != QueueKind::Priority || nonce.is_multiple_of(PICKS_BY_TURN) {
            return self.next_lane(tables, ahead);
        }

        // The lanes of a priority queue are sorted by urgency.
        let from = keys::open_lane(self.id, Lane(0));
        let until = keys::open_lane(self.id, Lane(limit::PRIORITY_MAX + 1));
        for (key, value) in tables.scan(&from, &until, usize::MAX)? {
            let lane = keys::sequence(&key).ok_or_else(|| damaged("an open lane"))?;
            let open = OpenLane::decode(&value)?;
            if (self.row.turns.first..self.row.turns.next).contains(&open.turn) {
                return Ok(Some((Lane(lane), open)));
            }
        }
        Ok(None)
    }

    /// Returns the lane whose turn it is.
    pub(super) fn next_lane(
        &self,
        tables: &dyn Tables,
        ahead: &mut TurnsAhead,
    ) -> Result<Option<(Lane, OpenLane)>, Fault> {
        let Turns { first, next, .. } = self.row.turns;
        let first = first.max(self.lanes.turns_from.get());
        let from = keys::sequenced(keys::TURN, self.id.0, first);
        let until = keys::sequenced(keys::TURN, self.id.0, next);
        if ahead.turns.len() == 0 {
            ahead.scan_limit = (ahead.scan_limit * 2).clamp(1, TURNS_AHEAD_MAX);
            ahead.turns = tables.scan(&from, &until, ahead.scan_limit)?.into_iter();
        }

        let Some((key, value)) = &ahead.turns.next() else {
            self.lanes.turns_from.set(next);
            return Ok(None);
        };
        let turn = keys::sequence(key).ok_or_else(|| damaged("a turn"))?;
        self.lanes.turns_from.set(turn);

        let lane = decode_turn(value)?;
        let open = self.read_open_lane(tables, lane)?;
        Ok(Some((lane, open.ok_or_else(|| damaged("an open lane"))?)))
    }

    /// Detaches the first entry of the lane whose turn it is.
    pub(in crate::queue) fn take_from_lane(
        &mut self,
        tables: &mut dyn Tables,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let Some((lane, open)) = self.next_lane(tables, &mut TurnsAhead::default())? else {
            return Ok(None);
        };
        let first = self.waiting(tables, lane, open.from, 1)?.pop();
        let sequence = first.ok_or_else(|| damaged("an open lane"))?;
        self.leave_lane(tables, lane, sequence)?;
        Ok(Some((sequence, self.read(tables, sequence)?)))
    }
}

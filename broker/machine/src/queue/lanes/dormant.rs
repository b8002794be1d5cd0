//! Lanes of a moving queue that must wait, because earlier entries may still be in transit.
//!
//! A *dormant* lane is open, but its turn lies beyond `Turns::next`, where receives do not look.
//! The turn follows from the lane's first sequence. So lanes wake in the order in which the move
//! passes them, and its end wakes all others in one step.

use millrace_model::{Fault, Lane, Tables};

use super::Queue;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// Above every sequence. A queue counts its turns from 0 in each group.
const DORMANT_TURNS: u64 = 1 << 54;

impl Queue {
    /// Returns the turn of a lane whose first entry is `first`, if the lane must be dormant.
    pub(super) fn dormant_turn(&self, first: u64) -> Option<u64> {
        let gap = self.gap().filter(|it| it.has_two_passes())?;
        (first >= gap.next).then_some(DORMANT_TURNS + first)
    }

    /// Returns the dormant lanes whose first entries are below `end`, with these sequences.
    pub(super) fn dormant_lanes(
        &self,
        tables: &dyn Tables,
        end: u64,
    ) -> Result<Vec<(Lane, u64)>, Fault> {
        let key = |first| keys::sequenced(keys::TURN, self.id.0, DORMANT_TURNS + first);
        let mut lanes = Vec::new();
        each_row(tables, &key(self.row.head), &key(end), |key, value| {
            let lane = value.try_into().ok().map(u64::from_be_bytes);
            let found = lane.zip(keys::sequence(key));
            let (lane, turn) = found.ok_or_else(|| damaged("a turn"))?;
            lanes.push((Lane(lane), turn - DORMANT_TURNS));
            Ok(())
        })?;
        Ok(lanes)
    }

    /// Wakes the lanes that the move has passed.
    pub(in crate::queue) fn wake_lanes(&mut self, tables: &mut dyn Tables) -> Result<(), Fault> {
        match self.gap().map(|it| it.next) {
            Some(next) if self.lanes.dormant > 0 => {
                for (lane, first) in self.dormant_lanes(tables, next)? {
                    self.open_lane(tables, lane, first)?;
                }
            }
            Some(_) => {}
            None => self.wake_all_lanes(),
        }
        Ok(())
    }

    pub(in crate::queue) fn wake_all_lanes(&mut self) {
        if std::mem::take(&mut self.lanes.dormant) > 0 {
            self.row.turns.next = DORMANT_TURNS + self.row.tail;
        }
    }

    /// Counts the open lanes that are not dormant.
    pub(in crate::queue) fn awake_lanes(&self) -> u64 {
        self.row.turns.open - self.lanes.dormant
    }

    /// Whether a move blocks receives from all lanes.
    pub(in crate::queue) fn are_lanes_blocked(&self) -> bool {
        self.gap().is_some() && !self.is_in_second_pass()
    }
}

//! Lanes of a moving queue that must wait, because earlier entries may still be in transit.
//!
//! A lane holds the ready entries of one key or priority, and its *turn* is its place in the order
//! of service. The turn of a *dormant* lane lies beyond `Turns::next`, where receives do not look,
//! and is computed from the lane's first sequence. So lanes wake in the order in which the move
//! reaches their first entries, and the end of the move wakes all others by raising `Turns::next`.

use millrace_model::{Fault, Lane, Tables};

use super::{Queue, decode_turn};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The first dormant turn. It exceeds every sequence, and normal turns, which start at 0 in each
/// group, never reach it.
const DORMANT_TURNS: u64 = 1 << 54;

impl Queue {
    /// Returns the turn of a lane whose first entry is `first`, if the lane must be dormant.
    pub(super) fn dormant_turn(&self, first: u64) -> Option<u64> {
        let gap = self.gap().filter(|gap| gap.has_two_passes())?;
        (first >= gap.next).then_some(DORMANT_TURNS + first)
    }

    /// Returns the dormant lanes whose first entries are below `end`, each with its first entry.
    pub(super) fn dormant_lanes(
        &self,
        tables: &dyn Tables,
        end: u64,
    ) -> Result<Vec<(Lane, u64)>, Fault> {
        let key = |first| keys::sequenced(keys::TURN, self.id.0, DORMANT_TURNS + first);
        let mut lanes = Vec::new();
        each_row(tables, &key(self.row.head), &key(end), |key, value| {
            let turn = keys::sequence(key).ok_or_else(|| damaged("a turn"))?;
            lanes.push((decode_turn(value)?, turn - DORMANT_TURNS));
            Ok(())
        })?;
        Ok(lanes)
    }

    /// Wakes the lanes for which no earlier entry is in transit any more.
    pub(in crate::queue) fn wake_lanes(&mut self, tables: &mut dyn Tables) -> Result<(), Fault> {
        let Some(gap) = self.gap() else {
            self.wake_all_lanes();
            return Ok(());
        };
        if self.lanes.dormant > 0 {
            for (lane, first) in self.dormant_lanes(tables, gap.next)? {
                self.open_lane(tables, lane, first)?;
            }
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

//! The limit on the leases of each key of a fair queue.
//!
//! A *lane* holds the ready entries of one key, and receives visit only *open* lanes. A lane that
//! has reached the limit is *full*. It stays closed, so its backlog costs receives nothing. After a
//! change of the limit, a *review* opens and closes the lanes that have leases, in bounded steps.
//! Until the review is done, a lane from [`Review::from`] on may be in the wrong state.

use millrace_model::{Fault, Lane, QueueKind, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::Queue;

/// The number of lanes that the change itself reviews. Ticks do the rest.
const FIRST_STEP_LANES: usize = 256;

/// The leases of one lane of a fair queue.
#[derive(Debug, Default)]
pub(super) struct LaneLeases {
    pub(super) count: u32,
    /// No entry of the lane waits below this sequence.
    pub(super) waiting_from: u64,
}

/// The progress of a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Review {
    /// When its next step is due.
    pub(crate) due: Timestamp,
    /// The first lane that has not been reviewed.
    pub(super) from: Lane,
}

impl Queue {
    /// Returns how many more entries of a lane may be leased.
    pub(super) fn lane_leases_left(&self, lane: Lane) -> usize {
        self.rules.key_leased_max.map_or(usize::MAX, |max| {
            let leased = self
                .lanes
                .leased
                .get(&lane)
                .map_or(0, |leases| leases.count);
            max.saturating_sub(leased) as usize
        })
    }

    pub(in crate::queue) fn is_full(&self, lane: Lane) -> bool {
        self.lane_leases_left(lane) == 0
    }

    /// Counts a new lease. Queues without a limit count too, so that one can be set at any time.
    pub(super) fn count_lease(&mut self, lane: Lane) {
        if self.rules.kind == QueueKind::Fair {
            self.lanes.leased.entry(lane).or_default().count += 1;
        }
    }

    /// Counts the end of a lease, and opens a lane that was full.
    pub(super) fn uncount_lease(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
    ) -> Result<(), Fault> {
        let may_be_closed = self.is_full(lane) || self.row.timers.review.is_some();
        let Some(leases) = self.lanes.leased.get_mut(&lane) else {
            return Ok(());
        };
        leases.count -= 1;
        let from = leases.waiting_from;
        if leases.count == 0 {
            self.lanes.leased.remove(&lane);
        }
        if may_be_closed && let Some(first) = self.first_waiting(tables, lane, from)? {
            self.open_lane(tables, lane, first)?;
        }
        Ok(())
    }

    /// Applies a limit that has just been set, changed or removed.
    pub(crate) fn begin_review(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
    ) -> Result<(), Fault> {
        let from = Lane(0);
        self.row.timers.review = Some(Review { due: at, from });
        self.continue_review(tables, at, FIRST_STEP_LANES)?;
        Ok(())
    }

    /// Reviews up to `budget` lanes, and returns how many.
    pub(in crate::queue) fn continue_review(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let Some(Review { from, .. }) = self.row.timers.review else {
            return Ok(0);
        };
        let lanes = self.lanes.leased.range(from..);
        let mut lanes = lanes.map(|(lane, leases)| (*lane, leases.waiting_from));
        let step_lanes = Vec::from_iter(lanes.by_ref().take(budget));
        // The new time puts the queue behind others whose work is due.
        self.row.timers.review = lanes.next().map(|(from, _)| Review { due: at, from });
        for &(lane, waiting_from) in &step_lanes {
            match self.first_waiting(tables, lane, waiting_from)? {
                Some(first) => self.open_lane(tables, lane, first)?,
                None => self.refresh_lane(tables, lane)?,
            }
        }
        Ok(step_lanes.len())
    }
}

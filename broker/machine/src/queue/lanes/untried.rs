//! Receives the entries of lanes that were never received, passing over those that were.

use millrace_model::log::command::Receive;
use millrace_model::{Fault, Lane, Tables};

use super::Queue;
use super::receive::TurnsAhead;
use crate::queue::entry::LeaseTerm;
use crate::queue::receive::ReceiveBatch;

impl Queue {
    /// Gives each open lane one turn at most. A lane without an untried entry goes last like any
    /// other, so that the next receive continues behind the lanes that this one has passed over.
    pub(in crate::queue) fn receive_lanes_untried(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        term: LeaseTerm,
        receive: &Receive,
    ) -> Result<(), Fault> {
        let mut ahead = TurnsAhead::default();
        let mut turns_left = self.awake_lanes();
        let share = self.share_of_turn(batch, receive);

        while turns_left > 0
            && !self.are_lanes_blocked()
            && batch.remaining() > 0
            && let Some((lane, open)) = self.next_lane(tables, &mut ahead)?
        {
            turns_left -= 1;
            let from = self.untried_from(tables, lane, open.from)?;
            let max = share
                .min(batch.remaining())
                .min(self.lane_leases_left(lane));
            let waiting = self.waiting(tables, lane, from, max.max(1))?;

            let mut has_taken = false;
            for &sequence in waiting.iter().take(max) {
                let entry = self.read(tables, sequence)?;
                let is_untried = entry.receive_count == 0 && sequence < self.receivable_end();
                if !is_untried || !self.can_take(batch, &entry) {
                    break;
                }
                self.stop_waiting(tables, lane, sequence);
                self.lease_or_expire(tables, batch, sequence, entry, term);
                has_taken = true;
            }
            if !has_taken {
                batch.skipped += 1;
            }

            self.close_lane(tables, lane, open.turn);
            if let Some(next) = self.first_waiting(tables, lane, open.from)? {
                self.open_lane(tables, lane, next)?;
            }
        }
        Ok(())
    }

    /// Returns where the entries that were received before end, in a lane that begins at `from`.
    /// They are the lane's oldest, so a binary search finds that without reading them all.
    fn untried_from(&self, tables: &dyn Tables, lane: Lane, from: u64) -> Result<u64, Fault> {
        // Nothing passes the head of a FIFO lane.
        if self.rules.is_fifo() {
            return Ok(from);
        }

        let (mut low, mut high) = (from, self.receivable_end());
        // Most lanes are short, so the first steps are too.
        let mut reach = 0_u64;
        while low < high {
            let probe = low + reach.min((high - low) / 2);
            reach = reach.saturating_mul(2).saturating_add(1);

            match self.waiting(tables, lane, probe, 1)?.pop() {
                Some(next) if next < high && self.read(tables, next)?.receive_count > 0 => {
                    low = next + 1;
                }
                _ => high = probe,
            }
        }
        Ok(low)
    }
}

//! Receives from lanes in the order of sequences, skipping the entries up to a given one.
//!
//! A lane holds the ready entries of one key or priority. Its *head* is its first receivable entry.

use std::collections::BTreeSet;

use millrace_model::log::command::ReceiveAfter;
use millrace_model::{Fault, Lane, Tables};

use super::{Queue, Turns, decode_turn};
use crate::queue::entry::LeaseTerm;
use crate::queue::receive::ReceiveBatch;
use crate::storage::keys;
use crate::storage::scan::damaged;

impl Queue {
    /// Leases entries after the sequence `after`, lowest first. Only the first entry of a FIFO key
    /// can be leased. The order in which other receives serve the lanes does not change.
    pub(in crate::queue) fn receive_lanes_after(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut ReceiveBatch,
        term: LeaseTerm,
        after: u64,
    ) -> Result<(), Fault> {
        if self.are_lanes_blocked() {
            return Ok(());
        }

        let mut heads = self.heads_after(tables, after)?;
        while batch.remaining() > 0
            && let Some((sequence, lane)) = heads.pop_first()
            && sequence < self.receivable_end()
        {
            let entry = self.read(tables, sequence)?;
            if !self.can_take(batch, &entry) {
                break;
            }

            self.stop_waiting(tables, lane, sequence);
            self.lease_or_expire(tables, batch, sequence, entry, term);
            if let Some(lock) = self.lanes.locks.get_mut(&lane) {
                lock.waiting_from = sequence + 1;
            }

            // The lane's next entry competes with the heads of the other lanes.
            self.refresh_lane(tables, lane)?;
            if let Some(next) = self.first_waiting(tables, lane, sequence + 1)? {
                heads.insert((next, lane));
            }
        }
        Ok(())
    }

    /// Returns the heads after the sequence `after`, of the lanes that are next to be served.
    fn heads_after(&self, tables: &dyn Tables, after: u64) -> Result<BTreeSet<(u64, Lane)>, Fault> {
        let Turns { first, next, .. } = self.row.turns;
        let from = keys::sequenced(keys::TURN, self.id.0, first);
        let until = keys::sequenced(keys::TURN, self.id.0, next);

        let mut heads = BTreeSet::new();
        for (_, value) in tables.scan(&from, &until, ReceiveAfter::LANES_MAX)? {
            let lane = decode_turn(&value)?;
            let open = self.read_open_lane(tables, lane)?;
            let mut from = open.ok_or_else(|| damaged("an open lane"))?.from;
            if !self.rules.is_fifo() {
                from = from.max(after.saturating_add(1));
            }
            if let Some(head) = self.first_waiting(tables, lane, from)?
                && head > after
            {
                heads.insert((head, lane));
            }
        }
        Ok(heads)
    }
}

//! Receives from lanes in the order of sequences, skipping the entries up to a given one.

use std::collections::BTreeSet;

use millrace_model::log::command::ReceiveAfter;
use millrace_model::{Fault, Lane, Tables};

use super::{Queue, Turns};
use crate::queue::entry::LeaseTerm;
use crate::queue::receive::ReceiveBatch;
use crate::storage::keys;
use crate::storage::scan::damaged;

impl Queue {
    /// Leases entries after the sequence `after`, lowest first. Only the first entry of a FIFO key
    /// can be leased. Lanes keep their turns.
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
            self.review_lane(tables, lane)?;
            let next = self.first_waiting(tables, lane, sequence + 1)?;
            heads.extend(next.map(|next| (next, lane)));
        }
        Ok(())
    }

    /// Returns the first receivable entry after `after` of each lane with one of the next turns.
    fn heads_after(&self, tables: &dyn Tables, after: u64) -> Result<BTreeSet<(u64, Lane)>, Fault> {
        let Turns { first, next, .. } = self.row.turns;
        let from = keys::sequenced(keys::TURN, self.id.0, first);
        let until = keys::sequenced(keys::TURN, self.id.0, next);
        let mut heads = BTreeSet::new();
        for (_, value) in tables.scan(&from, &until, ReceiveAfter::LANES_MAX)? {
            let lane = value[..].try_into().map_err(|_| damaged("a turn"))?;
            let lane = Lane(u64::from_be_bytes(lane));
            let open = self.read_open_lane(tables, lane)?;
            let mut from = open.ok_or_else(|| damaged("an open lane"))?.from;
            if !self.rules.is_fifo() {
                from = from.max(after.saturating_add(1));
            }
            let head = self.first_waiting(tables, lane, from)?;
            heads.extend(head.filter(|head| *head > after).map(|head| (head, lane)));
        }
        Ok(heads)
    }
}

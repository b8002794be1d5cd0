//! Handles late acks and extends, whose receipts name a lease that has ended.

use millrace_model::log::command::{SettleVerb, Settlement};
use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Feature, Tables, Timestamp};

use super::Queue;
use super::entry::{Entry, LeaseTerm};
use crate::storage::keys;

/// The effect of a late ack or extend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LateResult {
    Refused,
    /// The entry is leased, and the verb applies to that lease.
    Leased,
    /// The entry was ready or delayed, and is now acked.
    Acked,
    /// An ack found that the entry has left the queue.
    Gone,
}

impl Queue {
    /// Handles a late ack or extend. In a FIFO queue, another consumer may be working on the key,
    /// so only the ack of an entry that is gone succeeds.
    pub(super) fn settle_late(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        &Settlement { receipt, verb }: &Settlement,
    ) -> Result<LateResult, Fault> {
        let (sequence, is_fifo) = (receipt.sequence, self.rules.is_fifo());
        let is_revised = self.rules.format.has(Feature::LateSettlement);
        if !matches!(verb, SettleVerb::Ack | SettleVerb::Extend { .. }) || (is_fifo && !is_revised)
        {
            return Ok(LateResult::Refused);
        }
        // Rows before the head were purged, and wait to be swept.
        let value = if (self.row.head..self.row.tail).contains(&sequence) {
            tables.get(&keys::entry(self.id, sequence))?
        } else {
            None
        };
        let Some(value) = value else {
            let is_gone = verb == SettleVerb::Ack && sequence < self.row.tail;
            return Ok(if is_gone {
                LateResult::Gone
            } else {
                LateResult::Refused
            });
        };
        let entry = Entry::decode(&value)?;
        if is_fifo || entry.receive_count < receipt.receive_count {
            return Ok(LateResult::Refused);
        }
        if entry.lease.is_some() {
            return Ok(LateResult::Leased);
        }
        if verb == SettleVerb::Ack {
            self.keep_acked(tables, sequence, &entry);
            self.drop_entry(tables, sequence, &entry, Exit::Acked)?;
            return Ok(LateResult::Acked);
        }
        let is_at_limit = self.leases_left() == 0 || entry.lane.is_some_and(|it| self.is_full(it));
        if !is_revised || is_at_limit || self.is_overdue(at, &entry) {
            return Ok(LateResult::Refused);
        }
        // A renewal does not count as a receive. The caller's extend sets the end of the lease.
        let term = LeaseTerm {
            nonce: receipt.nonce,
            visible_at: at,
        };
        self.detach(tables, sequence, &entry)?;
        let lane = entry.lane;
        self.begin_lease(tables, sequence, entry, term);
        if let Some(lane) = lane.filter(|it| self.is_full(*it)) {
            self.review_lane(tables, lane)?;
        }
        Ok(LateResult::Leased)
    }
}

//! Handles late acks and extends, whose receipts name a lease that has ended.

use millrace_model::log::command::{SettleVerb, Settlement};
use millrace_model::messaging::exit::Exit;
use millrace_model::{Fault, Feature, Tables, Timestamp};

use super::Queue;
use super::entry::{Entry, LeaseTerm};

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
        let sequence = receipt.sequence;
        let is_fifo = self.rules.is_fifo();

        // Older formats refuse all late settlements in FIFO queues, and renew no ended lease.
        let has_new_rules = self.rules.format.has(Feature::LateSettlement);
        let may_be_late = matches!(verb, SettleVerb::Ack | SettleVerb::Extend { .. });
        if !may_be_late || (is_fifo && !has_new_rules) {
            return Ok(LateResult::Refused);
        }

        let Some(value) = self.entry_row(tables, sequence)? else {
            if verb == SettleVerb::Ack && sequence < self.row.tail {
                return Ok(LateResult::Gone);
            }
            return Ok(LateResult::Refused);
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

        // An extend renews the lease, if a receive could lease the entry too.
        let is_at_limit =
            self.leases_left() == 0 || entry.lane.is_some_and(|lane| self.is_full(lane));
        if !has_new_rules || is_at_limit || self.is_overdue(at, &entry) {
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

        // The lease may have brought the entry's key to its limit.
        if let Some(lane) = lane
            && self.is_full(lane)
        {
            self.refresh_lane(tables, lane)?;
        }
        Ok(LateResult::Leased)
    }
}

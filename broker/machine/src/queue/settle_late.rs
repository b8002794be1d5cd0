//! Late acks and extends: their receipts name a lease that has ended.

use millrace_model::log::command::{SettleVerb, Settlement};
use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Feature, Tables, Timestamp};

use super::Queue;
use super::entry::{Entry, Term};
use crate::storage::keys;

/// The effect of a late ack or extend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lapsed {
    /// It does not count.
    Refused,
    /// The entry is leased, and the verb applies to that lease.
    Leased,
    /// The entry was ready or resting, and is acked.
    Acked,
    /// An ack found that the entry has left the queue.
    Gone,
}

impl Queue {
    /// Handles a late ack or extend. In a FIFO queue another consumer may be at work on the key, so
    /// there only the ack of an entry that is gone counts.
    pub(super) fn settle_lapsed(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        &Settlement { receipt, verb }: &Settlement,
    ) -> Result<Lapsed, Fault> {
        let (sequence, is_fifo) = (receipt.sequence, self.rules.is_fifo());
        let is_revised = self.rules.format.has(Feature::LateSettlement);
        if !matches!(verb, SettleVerb::Ack | SettleVerb::Extend { .. }) || (is_fifo && !is_revised)
        {
            return Ok(Lapsed::Refused);
        }
        // Rows before the head were purged, and wait to be swept.
        let value = match (self.row.head..self.row.tail).contains(&sequence) {
            true => tables.get(&keys::entry(self.id, sequence))?,
            false => None,
        };
        let Some(value) = value else {
            let is_gone = verb == SettleVerb::Ack && sequence < self.row.tail;
            return Ok(if is_gone {
                Lapsed::Gone
            } else {
                Lapsed::Refused
            });
        };
        let entry = Entry::decode(&value)?;
        if is_fifo || entry.receive_count < receipt.receive_count {
            return Ok(Lapsed::Refused);
        }
        if entry.lease.is_some() {
            return Ok(Lapsed::Leased);
        }
        if verb == SettleVerb::Ack {
            self.keep_acked(tables, sequence, &entry);
            self.drop_entry(tables, (sequence, &entry), Exit::Acked)?;
            return Ok(Lapsed::Acked);
        }
        let is_at_limit = self.leases_left() == 0 || entry.lane.is_some_and(|it| self.is_full(it));
        if !is_revised || is_at_limit || self.is_overdue(at, &entry) {
            return Ok(Lapsed::Refused);
        }
        // The renewed lease is no receive, and the extend sets its end.
        let term = Term {
            nonce: receipt.nonce,
            visible_at: at,
        };
        self.detach(tables, (sequence, &entry))?;
        let lane = entry.lane;
        self.begin_lease(tables, sequence, entry, term);
        if let Some(lane) = lane.filter(|it| self.is_full(*it)) {
            self.review_lane(tables, lane)?;
        }
        Ok(Lapsed::Leased)
    }
}

//! Settles leases: ack, nack, extend, reject and return.

use millrace_model::log::command::{Settle, SettleVerb, Settlement};
use millrace_model::log::outcome::Settled;
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::messaging::totals::Exit;
use millrace_model::messaging::transaction::OnSilence;
use millrace_model::{
    Fault, Feature, Marks, PayloadRef, QueueId, Receipt, Refusal, Tables, Timestamp, limit,
};

use super::Queue;
use super::entry::Entry;
use super::settle_late::LateResult;
use crate::storage::keys;

/// The delay of a transaction that stays undecided: practically forever.
const PARKED_MS: u64 = limit::DURATION_SECONDS_MAX * 1_000;

/// An entry on its way to the dead-letter queue. It still holds its payload reference.
#[derive(Debug)]
pub(crate) struct DeadEntry {
    /// The dead-letter queue.
    pub(crate) to: QueueId,
    pub(crate) letter: Box<DeadLetterOrigin>,
    pub(crate) payload: PayloadRef,
    /// The entry's marks, without its expiry time.
    pub(crate) marks: Marks,
    /// The nonce of the lease whose end made it a dead letter, unless it was rejected.
    pub(crate) nonce: Option<u64>,
    /// The source queue or partition.
    pub(crate) from: QueueId,
}

/// The result of settling the leases of one command.
#[derive(Debug, Default)]
pub(crate) struct SettleResult {
    pub(crate) settled: Settled,
    /// The dead letters, which the caller must move.
    pub(crate) dead: Vec<DeadEntry>,
    /// Late acks of entries that have left the queue, with their ordinals. They count as done.
    pub(crate) gone: Vec<(u32, Receipt)>,
}

/// How a lease ends without an ack.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Retry<'a> {
    /// `None` selects the queue's retry delay.
    delay_ms: Option<u64>,
    /// Why the attempt failed, for the dead letter if it was the last one.
    reason: Option<&'a str>,
}

impl Retry<'_> {
    pub(super) const NOW: Self = Self {
        delay_ms: Some(0),
        reason: None,
    };
}

impl Queue {
    /// Settles leases in order. A failure does not stop the others.
    pub(crate) fn settle(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        settle: &Settle,
    ) -> Result<SettleResult, Fault> {
        let mut result = SettleResult::default();
        let settled = &mut result.settled;
        // Without a limit, the last failure of a push is a nack instead of a rejection.
        let receives_max = self.rules.dead_letter.map(|rule| rule.receives_max);
        let receives_max =
            receives_max.filter(|_| !self.rules.format.has(Feature::FailingMessages));
        let mut acks = false;
        for (ordinal, &Settlement { receipt, verb }) in (0..).zip(&settle.items) {
            let verb = verb.resolve(receipt.receive_count, self.rules.transactions, receives_max);
            let item = &Settlement { receipt, verb };
            acks |= verb == SettleVerb::Ack;
            let mut validity = self.check_receipt(at, &item.receipt);
            if settle.is_late && validity == Err(Refusal::ReceiptExpired) {
                match self.settle_late(tables, at, item)? {
                    LateResult::Refused => {}
                    LateResult::Leased => validity = Ok(()),
                    late @ (LateResult::Acked | LateResult::Gone) => {
                        let is_gone = late == LateResult::Gone;
                        result.gone.extend(is_gone.then_some((ordinal, receipt)));
                        settled.done += 1;
                        continue;
                    }
                }
            }
            match validity {
                Ok(()) => {
                    let dead = self.settle_one(tables, at, item, settle.reason.as_deref())?;
                    result.dead.extend(dead);
                    settled.done += 1;
                }
                Err(refusal) => settled.failed.push((ordinal, refusal)),
            }
        }
        if acks && settled.done > 0 {
            self.row.totals.ack(settle.items.len() > 1);
        }
        Ok(result)
    }

    /// Settles a valid lease. Returns the entry if it becomes a dead letter.
    fn settle_one(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        item: &Settlement,
        reason: Option<&str>,
    ) -> Result<Option<DeadEntry>, Fault> {
        let sequence = item.receipt.sequence;
        match item.verb {
            SettleVerb::Ack => self.ack(tables, sequence)?,
            SettleVerb::Extend { visibility_ms } if visibility_ms > 0 => {
                self.extend(tables, sequence, at.plus_ms(visibility_ms));
            }
            SettleVerb::Extend { .. } => return self.end_lease(tables, at, sequence, Retry::NOW),
            SettleVerb::Nack { delay_ms } => {
                let reason = reason.filter(|_| self.rules.format.has(Feature::FlowControl));
                let delay_ms = delay_ms.or(self.rules.backoff_ms(item.receipt.receive_count));
                return self.end_lease(tables, at, sequence, Retry { delay_ms, reason });
            }
            SettleVerb::Reject if self.rules.dead_letter.is_some() => {
                let entry = self.leases.remove(sequence);
                let entry = entry.expect("the receipt was checked against its lease");
                let reason = reason.map(str::to_owned);
                return self.remove_as_dead_letter(
                    tables,
                    at,
                    sequence,
                    &entry,
                    DeadLetterReason::Rejected,
                    reason,
                );
            }
            SettleVerb::Reject => self.ack(tables, sequence)?,
            SettleVerb::Return => self.undo_lease(tables, sequence)?,
            SettleVerb::Succeed | SettleVerb::Fail { .. } => unreachable!("the verb was resolved"),
        }
        Ok(None)
    }

    /// Makes a leased entry ready again, with the receive count that it had before.
    fn undo_lease(&mut self, tables: &mut dyn Tables, sequence: u64) -> Result<(), Fault> {
        let entry = self.leases.remove(sequence);
        let mut entry = entry.expect("the receipt was checked against its lease");
        entry.lease = None;
        entry.receive_count -= 1;
        if entry.receive_count == 0 {
            entry.first_received_at = None;
        }
        // Write first, because a FIFO lane reads the count to decide whether the entry is
        // receivable.
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        self.list_expiry(tables, sequence, &entry);
        self.make_ready(tables, sequence, entry.lane)?;
        match entry.lane {
            Some(lane) => self.release(tables, lane, sequence),
            None => Ok(()),
        }
    }

    fn ack(&mut self, tables: &mut dyn Tables, sequence: u64) -> Result<(), Fault> {
        let entry = self.leases.remove(sequence);
        let entry = entry.expect("the receipt was checked against its lease");
        self.keep_acked(tables, sequence, &entry);
        self.finish(tables, sequence, &entry, Exit::Acked)
    }

    /// Deletes an entry whose lease ended.
    fn finish(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        exit: Exit,
    ) -> Result<(), Fault> {
        self.delete_row(tables, sequence, entry, exit);
        tables.release(entry.payload, 1);
        match entry.lane {
            Some(lane) => self.release(tables, lane, sequence),
            None => Ok(()),
        }
    }

    pub(super) fn extend(&mut self, tables: &mut dyn Tables, sequence: u64, visible_at: Timestamp) {
        let entry = self.leases.extend(sequence, visible_at);
        let entry = entry.expect("the receipt was checked against its lease");
        tables.put(&keys::entry(self.id, sequence), entry.encode());
    }

    /// Checks that a receipt names a current lease.
    pub(crate) fn check_receipt(&self, at: Timestamp, receipt: &Receipt) -> Result<(), Refusal> {
        // Clients can make receipts by hand, and no receive gives a count of 0. With such a count a
        // late ack would take an entry that was never received, even from behind the gap of a move.
        if receipt.queue != self.id || receipt.receive_count == 0 {
            return Err(Refusal::ReceiptInvalid);
        }
        let entry = self.leases.get(receipt.sequence);
        let holds = entry.is_some_and(|entry| {
            entry.receive_count == receipt.receive_count
                && entry
                    .lease
                    .is_some_and(|term| term.nonce == receipt.nonce && at < term.visible_at)
        });
        if holds {
            Ok(())
        } else if self.may_be_in_transit(receipt.sequence) {
            Err(Refusal::QueueMoving(self.id.into()))
        } else {
            Err(Refusal::ReceiptExpired)
        }
    }

    /// Ends a lease without an ack. An entry that was received too often becomes a dead letter. An
    /// expired entry is dropped, or becomes a dead letter if the queue asks for that. Any other is
    /// ready again after its delay.
    pub(super) fn end_lease(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
        Retry { delay_ms, reason }: Retry<'_>,
    ) -> Result<Option<DeadEntry>, Fault> {
        let entry = self.leases.remove(sequence);
        let mut entry = entry.expect("a lease that ends is listed");
        let rule = self.rules.dead_letter;
        if rule.is_some_and(|rule| entry.receive_count >= rule.receives_max) {
            return self.remove_as_dead_letter(
                tables,
                at,
                sequence,
                &entry,
                DeadLetterReason::Receives,
                reason.map(str::to_owned),
            );
        }
        if entry.has_expired(at) && !self.rules.is_held {
            if rule.is_some_and(|rule| rule.takes_expired) {
                return self.remove_as_dead_letter(
                    tables,
                    at,
                    sequence,
                    &entry,
                    DeadLetterReason::Expired,
                    None,
                );
            }
            self.finish(tables, sequence, &entry, Exit::Expired)?;
            return Ok(None);
        }
        let undecided = self.rules.transactions;
        let undecided = undecided.filter(|rule| entry.receive_count >= rule.max_queries);
        if undecided.is_some_and(|rule| rule.on_silence == OnSilence::RollBack) {
            self.finish(tables, sequence, &entry, Exit::Deleted)?;
            return Ok(None);
        }
        let delay_ms = undecided.map(|_| PARKED_MS).or(delay_ms);
        // A lease can end long before this command, such as while its entry moves.
        let ended_at = entry.lease.take().map_or(at, |it| it.visible_at.min(at));
        self.list_expiry(tables, sequence, &entry);
        let retry_delay_ms =
            delay_ms.unwrap_or_else(|| self.rules.retry_delay_ms(entry.receive_count));
        // A FIFO lane stays locked during the retry delay.
        let is_held = retry_delay_ms > 0 && self.rules.is_fifo();
        if let Some(lane) = entry.lane.filter(|_| !is_held) {
            self.release(tables, lane, sequence)?;
        }
        match retry_delay_ms {
            0 => {
                let is_kept = self.rules.format.has(Feature::FailingMessages);
                entry.due = is_kept.then_some(ended_at);
                self.make_ready(tables, sequence, entry.lane)?;
            }
            _ => self.delay(tables, sequence, &mut entry, at.plus_ms(retry_delay_ms)),
        }
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        Ok(None)
    }

    /// Removes an entry whose lease has ended, and returns it as a dead letter. Does nothing
    /// without a dead-letter queue.
    fn remove_as_dead_letter(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
        entry: &Entry,
        death: DeadLetterReason,
        reason: Option<String>,
    ) -> Result<Option<DeadEntry>, Fault> {
        if self.rules.dead_letter.is_none() {
            return Ok(None);
        }
        self.delete_row(tables, sequence, entry, Exit::DeadLettered);
        if let Some(lane) = entry.lane {
            self.release(tables, lane, sequence)?;
        }
        Ok(self.to_dead_letter(at, sequence, entry, death, reason))
    }

    /// Builds the dead letter of a removed entry, if the queue has a dead-letter queue.
    pub(super) fn to_dead_letter(
        &self,
        at: Timestamp,
        sequence: u64,
        entry: &Entry,
        death: DeadLetterReason,
        reason: Option<String>,
    ) -> Option<DeadEntry> {
        let to = self.rules.dead_letter?.queue;
        let lease = entry.lease.filter(|_| death != DeadLetterReason::Rejected);
        let letter = DeadLetterOrigin {
            // Redrives return it to the first partition, in the dead-letter queue's group.
            queue: self
                .rules
                .partition
                .as_ref()
                .map_or(self.id, |it| it.all[0].0),
            name: self.rules.name.to_string(),
            sequence,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            dead_at: at,
            death,
            reason,
        };
        Some(DeadEntry {
            from: self.id,
            to,
            letter: Box::new(letter),
            payload: entry.payload,
            marks: entry.marks().without_expiry(),
            nonce: lease.map(|term| term.nonce),
        })
    }
}

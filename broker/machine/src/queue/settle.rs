//! Settles leases: ack, nack, extend, reject and return.

use millrace_model::log::command::{Settle, SettleVerb, Settlement};
use millrace_model::log::outcome::Settled;
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::transaction::OnSilence;
use millrace_model::{
    EntryMetadata, Fault, Feature, PayloadRef, QueueId, Receipt, Refusal, Tables, Timestamp, limit,
};

use super::settle_late::LateResult;
use super::{Entry, Queue};
use crate::storage::keys;

/// The delay of a transaction that stays undecided: practically forever.
const UNDECIDED_DELAY_MS: u64 = limit::DURATION_SECONDS_MAX * 1_000;

const RECEIPT_CHECKED: &str = "the receipt was checked against its lease";

/// An entry on its way to the dead-letter queue. It still holds its payload reference.
#[derive(Debug)]
pub(crate) struct DeadEntry {
    /// The dead-letter queue.
    pub(crate) to: QueueId,
    pub(crate) letter: Box<DeadLetterOrigin>,
    pub(crate) payload: PayloadRef,
    /// The entry's lane and stamp. Its expiry time is cleared.
    pub(crate) marks: EntryMetadata,
    /// The nonce of the lease whose end made it a dead letter, unless it was rejected.
    pub(crate) nonce: Option<u64>,
    /// How long it is delayed in the dead-letter queue.
    pub(crate) delay_ms: u64,
    /// The source queue or partition.
    pub(crate) from: QueueId,
}

#[derive(Debug, Default)]
pub(crate) struct SettleResult {
    pub(crate) settled: Settled,
    /// The dead letters, which the caller must move.
    pub(crate) dead: Vec<DeadEntry>,
    /// Late acks of removed entries, each with its index in the command. They count as done.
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

        // With `receives_max`, the last failure of a push resolves to a rejection. Newer formats
        // resolve it to a nack, which then makes the dead letter.
        let receives_max = if self.rules.format.has(Feature::FailingMessages) {
            None
        } else {
            self.rules.dead_letter.map(|rule| rule.receives_max)
        };

        let mut has_ack = false;
        for (ordinal, &Settlement { receipt, verb }) in (0..).zip(&settle.items) {
            let verb = verb.resolve(receipt.receive_count, self.rules.transactions, receives_max);
            let item = &Settlement { receipt, verb };
            has_ack |= verb == SettleVerb::Ack;

            // A late ack or extend may still apply, although its lease has ended.
            let mut validity = self.check_receipt(at, &item.receipt);
            if settle.is_late && validity == Err(Refusal::ReceiptExpired) {
                match self.settle_late(tables, at, item)? {
                    LateResult::Refused => {}
                    LateResult::Leased => validity = Ok(()),
                    LateResult::Acked => {
                        settled.done += 1;
                        continue;
                    }
                    LateResult::Gone => {
                        result.gone.push((ordinal, receipt));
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

        if has_ack && settled.done > 0 {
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
            SettleVerb::Ack => self.ack(tables, sequence, Exit::Acked)?,
            SettleVerb::Extend { visibility_ms } if visibility_ms > 0 => {
                self.extend(tables, sequence, at.plus_ms(visibility_ms));
            }
            SettleVerb::Extend { .. } => return self.end_lease(tables, at, sequence, Retry::NOW),
            SettleVerb::Nack { delay_ms } => {
                let keeps_reason = self.rules.format.has(Feature::FlowControl);
                let reason = if keeps_reason { reason } else { None };
                let delay_ms = delay_ms.or(self.rules.backoff_ms(item.receipt.receive_count));
                return self.end_lease(tables, at, sequence, Retry { delay_ms, reason });
            }
            SettleVerb::Reject if self.rules.dead_letter.is_some() => {
                let entry = self.leases.remove(sequence).expect(RECEIPT_CHECKED);
                let cause = DeadLetterReason::Rejected;
                return self.remove_as_dead_letter(tables, at, sequence, &entry, cause, reason);
            }
            SettleVerb::Reject => self.ack(tables, sequence, Exit::Rejected)?,
            SettleVerb::Return => self.undo_lease(tables, sequence)?,
            SettleVerb::Succeed | SettleVerb::Fail { .. } => unreachable!("the verb was resolved"),
        }
        Ok(None)
    }

    /// Makes a leased entry ready again, with the receive count that it had before.
    fn undo_lease(&mut self, tables: &mut dyn Tables, sequence: u64) -> Result<(), Fault> {
        let mut entry = self.leases.remove(sequence).expect(RECEIPT_CHECKED);
        entry.lease = None;
        entry.receive_count -= 1;
        if entry.receive_count == 0 {
            entry.first_received_at = None;
        }

        // Write first, because a FIFO lane reads the count to decide whether the entry is
        // receivable.
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        self.index_expiry(tables, sequence, &entry);
        self.unreceived.note_ready(sequence, &entry);
        self.make_ready(tables, sequence, entry.lane)?;
        self.release(tables, entry.lane, sequence)
    }

    fn ack(&mut self, tables: &mut dyn Tables, sequence: u64, exit: Exit) -> Result<(), Fault> {
        let entry = self.leases.remove(sequence).expect(RECEIPT_CHECKED);
        self.keep_acked(tables, sequence, &entry);
        self.delete_leased(tables, sequence, &entry, exit)
    }

    /// Deletes an entry whose lease ended.
    fn delete_leased(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &Entry,
        exit: Exit,
    ) -> Result<(), Fault> {
        self.delete_row(tables, sequence, entry, exit);
        tables.release(entry.payload, 1);
        self.release(tables, entry.lane, sequence)
    }

    pub(super) fn extend(&mut self, tables: &mut dyn Tables, sequence: u64, visible_at: Timestamp) {
        let extended = self.leases.extend(sequence, visible_at);
        let entry = extended.expect(RECEIPT_CHECKED);
        tables.put(&keys::entry(self.id, sequence), entry.encode());
    }

    /// Checks that a receipt names a current lease.
    pub(crate) fn check_receipt(&self, at: Timestamp, receipt: &Receipt) -> Result<(), Refusal> {
        // Clients can make receipts by hand, and no receive gives a count of 0. With such a count a
        // late ack would take an entry that was never received, even one that a move blocks.
        if receipt.queue != self.id || receipt.receive_count == 0 {
            return Err(Refusal::ReceiptInvalid);
        }

        let entry = self.leases.get(receipt.sequence);
        let is_current = entry.is_some_and(|entry| {
            let term = entry.lease.filter(|term| term.nonce == receipt.nonce);
            entry.receive_count == receipt.receive_count
                && term.is_some_and(|term| at < term.visible_at)
        });

        if is_current {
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
        retry: Retry<'_>,
    ) -> Result<Option<DeadEntry>, Fault> {
        let mut delay_ms = retry.delay_ms;
        let reason = retry.reason;
        let entry = self.leases.remove(sequence);
        let mut entry = entry.expect("a lease that ends is listed");

        let rule = self.rules.dead_letter;
        if rule.is_some_and(|rule| entry.receive_count >= rule.receives_max) {
            let cause = DeadLetterReason::Receives;
            return self.remove_as_dead_letter(tables, at, sequence, &entry, cause, reason);
        }

        if entry.has_expired(at) && !self.rules.is_held {
            if self.rules.dead_letters_expired() {
                let cause = DeadLetterReason::Expired;
                return self.remove_as_dead_letter(tables, at, sequence, &entry, cause, None);
            }
            self.delete_leased(tables, sequence, &entry, Exit::Expired)?;
            return Ok(None);
        }

        // In a queue of transactions, a receive asks the producer for its decision.
        if let Some(transactions) = self.rules.transactions
            && entry.receive_count >= transactions.max_queries
        {
            if transactions.on_silence == OnSilence::RollBack {
                self.delete_leased(tables, sequence, &entry, Exit::Deleted)?;
                return Ok(None);
            }
            delay_ms = Some(UNDECIDED_DELAY_MS);
        }

        // A lease can end long before this command, such as while its entry moves.
        let ended_at = entry
            .lease
            .take()
            .map_or(at, |term| term.visible_at.min(at));
        self.index_expiry(tables, sequence, &entry);

        let retry_delay_ms =
            delay_ms.unwrap_or_else(|| self.rules.retry_delay_ms(entry.receive_count));
        // A FIFO lane stays locked during the retry delay.
        if retry_delay_ms == 0 || !self.rules.is_fifo() {
            self.release(tables, entry.lane, sequence)?;
        }
        if retry_delay_ms == 0 {
            let records_ready_time = self.rules.format.has(Feature::FailingMessages);
            entry.due = records_ready_time.then_some(ended_at);
            self.make_ready(tables, sequence, entry.lane)?;
        } else {
            self.delay(tables, sequence, &mut entry, at.plus_ms(retry_delay_ms));
        }
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        Ok(None)
    }

    /// Removes an entry whose lease has ended, and returns it as a dead letter. The queue must have
    /// a dead-letter queue.
    fn remove_as_dead_letter(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
        entry: &Entry,
        cause: DeadLetterReason,
        reason: Option<&str>,
    ) -> Result<Option<DeadEntry>, Fault> {
        self.delete_row(tables, sequence, entry, Exit::DeadLettered(cause));
        self.release(tables, entry.lane, sequence)?;
        Ok(self.to_dead_letter(at, sequence, entry, cause, reason.map(str::to_owned)))
    }

    /// Builds the dead letter of a removed entry, if the queue has a dead-letter queue.
    pub(super) fn to_dead_letter(
        &self,
        at: Timestamp,
        sequence: u64,
        entry: &Entry,
        cause: DeadLetterReason,
        reason: Option<String>,
    ) -> Option<DeadEntry> {
        let to = self.rules.dead_letter?.queue;
        let nonce = match entry.lease {
            Some(term) if cause != DeadLetterReason::Rejected => Some(term.nonce),
            _ => None,
        };
        // A redrive returns the entry to the first partition, in the dead-letter queue's group.
        let first_partition = self
            .rules
            .partition
            .as_ref()
            .map(|partition| partition.all[0]);

        let letter = DeadLetterOrigin {
            queue: first_partition.map_or(self.id, |(id, _group)| id),
            name: self.rules.name.to_string(),
            sequence,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            dead_at: at,
            cause,
            reason,
        };
        Some(DeadEntry {
            from: self.id,
            to,
            letter: Box::new(letter),
            payload: entry.payload,
            marks: entry.marks().without_expiry(),
            nonce,
            delay_ms: 0,
        })
    }
}

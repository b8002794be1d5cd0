//! Moves entries to dead-letter queues, and lets a late ack delete a dead letter that has not been
//! received yet.
//!
//! An ack is *late* if its lease has ended. If the end of that lease made the entry a dead letter,
//! the ack finds it through the *last-lease record*, which maps the lease to the dead letter's
//! sequence. That is stored as an idempotency record of the source queue, so it expires and moves
//! like one. Its nonce must match, because the right to ack in the source queue must not be enough
//! to delete arbitrary dead letters.

use millrace_model::log::command::{EventDeduplication, OutboxTarget};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::exit::Exit;
use millrace_model::{
    DeduplicationKey, Fault, Feature, GroupId, KeyScope, QueueId, Receipt, Refusal, Stamp, Tables,
    limit,
};

use crate::Machine;
use crate::deduplication::{Deduplications, Marker};
use crate::queue::{Arrival, DeadEntry};

impl Machine<dyn Tables> {
    /// Moves entries to their dead-letter queues, through the outbox if one is in another group.
    pub(crate) fn move_dead_letters(&mut self, entries: Vec<DeadEntry>) -> Result<(), Fault> {
        for dead in entries {
            if let Some(group) = self.remote_dead_letter_group(&dead) {
                let to = OutboxTarget::DeadLetter {
                    queue: dead.to,
                    marks: dead.marks,
                    letter: dead.letter,
                };
                self.send_to_group(group, dead.payload, self.state.time, to);
            } else {
                self.append_local_dead_letter(dead)?;
            }
        }
        Ok(())
    }

    /// Appends an entry to its dead-letter queue in this group. If the end of a lease made it a
    /// dead letter, also writes its last-lease record.
    fn append_local_dead_letter(&mut self, dead: DeadEntry) -> Result<(), Fault> {
        let source = dead.from;
        let lease_key = dead
            .nonce
            .map(|nonce| last_lease_key(dead.letter.sequence, nonce));
        let sequence = self
            .queues
            .append_dead_letter(&mut self.tables, self.state.time, dead)?;

        if let Some(key) = lease_key
            && self.format.has(Feature::LateSettlement)
        {
            self.record_last_lease(source, key, sequence)?;
        }
        Ok(())
    }

    /// Writes a last-lease record. Like every idempotency record it has the shape of a send's
    /// result, of which only the sequence is used.
    fn record_last_lease(
        &mut self,
        source: QueueId,
        key: DeduplicationKey,
        dead_letter_sequence: u64,
    ) -> Result<(), Fault> {
        let scope = KeyScope::Queue(source);
        let once = EventDeduplication {
            key,
            window_ms: limit::LATE_ACK_MS,
        };
        let results = [Ok(Accepted {
            sequence: dead_letter_sequence,
            deliveries: 1,
            is_duplicate: false,
            stamp: Stamp::None,
        })];
        self.deduplications
            .record(&mut self.tables, &self.state, scope, &once, &results)?;
        Ok(())
    }

    /// Whether an arrival goes to the dead-letter queue of the full queue `id`. One that would not be
    /// safe there enters the queue beyond its limit.
    pub(super) fn is_overflow(&self, id: QueueId, arrival: &Arrival) -> bool {
        let queue = self.queues.get(id).expect("the queue is local");
        if !queue.overflows_with(arrival) {
            return false;
        }

        // A dead letter has no expiry time, so a redrive would deliver this one.
        let expires_at = arrival.marks.expires_at;
        if expires_at.is_some_and(|real| self.state.sync.to_group(real) <= self.state.time) {
            return false;
        }

        // A delayed dead letter cannot be redriven, so half of its retention must follow the delay.
        let rule = queue.rules().dead_letter.as_ref();
        let target = rule.and_then(|rule| self.queues.get(rule.queue));
        let retention_ms = target.and_then(|target| target.rules().retention_ms);
        let delay_ms = arrival.delay_ms.unwrap_or(queue.rules().delay_ms);
        retention_ms.is_none_or(|retention_ms| delay_ms <= retention_ms / 2)
    }

    /// Passes a delivery through a full queue to its dead-letter queue. Returns the sequence that it
    /// had in the full queue, by which its topic's record finds the dead letter.
    pub(super) fn overflow(&mut self, id: QueueId, arrival: Arrival) -> Result<u64, Fault> {
        let queue = self.queues.edit(id).expect("the queue is local");
        let dead = queue.pass_through(&mut self.tables, self.state.time, arrival)?;
        let sequence = dead.letter.sequence;
        self.move_dead_letters(vec![dead])?;
        Ok(sequence)
    }

    /// Returns the group of the entry's dead-letter queue, if that is another group. Only a
    /// partition can be in another group than its dead-letter queue.
    fn remote_dead_letter_group(&self, dead: &DeadEntry) -> Option<GroupId> {
        let source = self.queues.get(dead.from)?;
        let partition = source.rules().partition.as_ref()?;
        let group = self.route_to(dead.to, partition.dead_letter_group?);

        let is_remote = group != self.group && self.queues.get(dead.to).is_none();
        is_remote.then_some(group)
    }

    /// Handles the late ack of an entry that has left its queue: deletes the dead letter that
    /// resulted from the receipt's lease, unless it was received since. The ack also succeeds if
    /// there is nothing to delete. It is refused while the dead letter or its record is in transit.
    pub(crate) fn ack_dead_letter(
        &mut self,
        receipt: &Receipt,
    ) -> Result<Result<(), Refusal>, Fault> {
        let source = self.queues.get(receipt.queue).expect("the queue is local");
        let rule = match source.rules().dead_letter {
            Some(rule) if self.format.has(Feature::LateSettlement) => rule,
            _ => return Ok(Ok(())),
        };

        // A dead letter names a partitioned queue by the id of its first partition.
        let source_id = match &source.rules().partition {
            Some(partition) => partition.all[0].0,
            None => receipt.queue,
        };

        // Find the dead letter's sequence. While the source queue is moving here, the record that
        // its last allowed receive would have left may not have arrived yet.
        let scope = KeyScope::Queue(receipt.queue);
        let key = last_lease_key(receipt.sequence, receipt.nonce);
        let record = Deduplications::lookup(&self.tables, self.state.time, scope, &key)?;
        let was_last_receive = receipt.receive_count >= rule.receives_max;
        if record.is_none() && source.incoming().is_some() && was_last_receive {
            return Ok(Err(Refusal::QueueMoving(receipt.queue.into())));
        }
        let Some(Ok(results)) = record else {
            return Ok(Ok(()));
        };
        let Some(Accepted { sequence, .. }) = results.into_iter().find_map(Result::ok) else {
            return Ok(Ok(()));
        };

        // Read the dead letter. Once it has been received, the ack leaves it alone.
        let Some(dead_letter_queue) = self.queues.edit(rule.queue) else {
            return Ok(Ok(()));
        };
        let entry = match dead_letter_queue.find(&self.tables, sequence)? {
            Ok(Some(entry)) if entry.receive_count == 0 => entry,
            Ok(_) => return Ok(Ok(())),
            Err(refusal) => return Ok(Err(refusal)),
        };

        // The source may have another dead-letter queue by now, where the sequence is unrelated.
        let is_acked_entry = entry
            .letter
            .is_some_and(|origin| origin.queue == source_id && origin.sequence == receipt.sequence);
        if !is_acked_entry {
            return Ok(Ok(()));
        }

        let cancelled =
            dead_letter_queue.cancel(&mut self.tables, sequence, false, Exit::AckedLate)?;
        Ok(cancelled.map(drop))
    }
}

/// Returns the key of the record that maps an entry's last lease to its dead letter.
fn last_lease_key(sequence: u64, nonce: u64) -> DeduplicationKey {
    DeduplicationKey {
        key: Marker::LastLease.key(sequence),
        request: nonce,
    }
}

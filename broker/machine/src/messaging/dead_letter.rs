//! Moves entries to dead-letter queues, and lets a late ack delete a dead letter that has not been
//! received yet.
//!
//! The last lease of a dead letter is stored as an idempotency record of its source queue, so it
//! expires and moves like one. Its nonce must match, because the right to ack in the source queue
//! must not be enough to delete arbitrary dead letters.

use millrace_model::log::command::{CarriedTo, EventDeduplication};
use millrace_model::log::outcome::Accepted;
use millrace_model::{
    DeduplicationKey, Fault, Feature, GroupId, KeyScope, QueueId, Receipt, Refusal, Stamp, Tables,
    limit,
};

use crate::Machine;
use crate::deduplication::{Deduplications, Marker};
use crate::queue::{Arrival, DeadEntry};

impl Machine<dyn Tables> {
    /// Moves entries to their dead-letter queues.
    pub(crate) fn move_dead_letters(&mut self, entries: Vec<DeadEntry>) -> Result<(), Fault> {
        for dead in entries {
            if let Some(group) = self.remote_dead_letter_group(&dead) {
                let to = CarriedTo::DeadLetter {
                    queue: dead.to,
                    marks: dead.marks,
                    letter: dead.letter,
                };
                self.send_to_group(group, dead.payload, self.state.time, to);
                continue;
            }
            let scope = KeyScope::Queue(dead.from);
            let key = dead
                .nonce
                .map(|it| last_lease_key(dead.letter.sequence, it));
            let sequence =
                self.queues
                    .append_dead_letter(&mut self.tables, self.state.time, dead)?;
            if let Some(key) = key
                && self.format.has(Feature::LateSettlement)
            {
                let window_ms = limit::LATE_ACK_MS;
                let letter = Accepted {
                    sequence,
                    deliveries: 1,
                    is_duplicate: false,
                    stamp: Stamp::None,
                };
                let once = EventDeduplication { key, window_ms };
                let result = [Ok(letter)];
                self.deduplications
                    .record(&mut self.tables, &self.state, scope, &once, &result)?;
            }
        }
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
        if expires_at.is_some_and(|expiry| expiry <= self.state.time) {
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
        let queue = self.queues.touch(id).expect("the queue is local");
        let dead = queue.pass_through(&mut self.tables, self.state.time, arrival)?;
        let sequence = dead.letter.sequence;
        self.move_dead_letters(vec![dead])?;
        Ok(sequence)
    }

    /// Returns the group of a partition's dead-letter queue, if that is another group.
    fn remote_dead_letter_group(&self, dead: &DeadEntry) -> Option<GroupId> {
        let source = self.queues.get(dead.from)?;
        let partition = source.rules().partition.as_ref()?;
        let group = self.route_to(dead.to, partition.dead_letter_group?);
        (group != self.group && self.queues.get(dead.to).is_none()).then_some(group)
    }

    /// Deletes the dead letter that resulted from the receipt's lease, unless it was received
    /// since. Refuses while the dead letter or its record is in transit.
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
        let partition = source.rules().partition.as_ref();
        let source_id = partition.map_or(receipt.queue, |it| it.all[0].0);
        let scope = KeyScope::Queue(receipt.queue);
        let key = last_lease_key(receipt.sequence, receipt.nonce);
        let record = Deduplications::lookup(&self.tables, self.state.time, scope, &key)?;
        let was_last_receive = receipt.receive_count >= rule.receives_max;
        if record.is_none() && source.incoming().is_some() && was_last_receive {
            return Ok(Err(Refusal::QueueMoving(receipt.queue.into())));
        }
        let results = record.and_then(Result::ok).unwrap_or_default();
        let Some(Accepted { sequence, .. }) = results.into_iter().find_map(Result::ok) else {
            return Ok(Ok(()));
        };
        let Some(queue) = self.queues.touch(rule.queue) else {
            return Ok(Ok(()));
        };
        let entry = match queue.find(&self.tables, sequence)? {
            Ok(entry) => entry.filter(|entry| entry.receive_count == 0),
            Err(refusal) => return Ok(Err(refusal)),
        };
        // The source may have another dead-letter queue by now.
        let origin = entry.and_then(|it| it.letter.map(|it| (it.queue, it.sequence)));
        if origin != Some((source_id, receipt.sequence)) {
            return Ok(Ok(()));
        }
        Ok(queue.cancel(&mut self.tables, sequence, false)?.map(drop))
    }
}

/// Returns the key of the record that maps an entry's last lease to its dead letter.
fn last_lease_key(sequence: u64, nonce: u64) -> DeduplicationKey {
    DeduplicationKey {
        key: Marker::LastLease.key(sequence),
        request: nonce,
    }
}

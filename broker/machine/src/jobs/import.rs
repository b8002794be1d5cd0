//! Stores copies of another broker's messages and parked events, each at most once.
//!
//! The position in each origin is an idempotency record that never expires. It is written together
//! with the copies, outlives them, and follows a queue to another group.

use millrace_model::log::command::{
    CopiedMessage, CopiedPark, Import, ImportItem, ImportTarget, StoredResult,
};
use millrace_model::log::outcome::{Accepted, Imported};
use millrace_model::messaging::intake::Intake;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    DeduplicationKey, Fault, Feature, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Stamp,
    SubscriptionId, Tables, limit,
};

use crate::Machine;
use crate::deduplication::{Deduplications, NEVER};
use crate::messaging::parked::ParkedRow;
use crate::messaging::payloads::payload_at;
use crate::queue::Arrival;
use crate::storage::keys;

/// The result of storing one item.
enum Step {
    Stored,
    /// The item is here already, under another origin.
    Known,
    Full,
}

impl Machine<dyn Tables> {
    /// Stores the items after the origin's position, in order, until one does not fit.
    pub(crate) fn import(
        &mut self,
        import: &Import,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        match &import.target {
            ImportTarget::Queue(id, items) => {
                match self.queues.get(*id).map(|queue| queue.incoming().is_some()) {
                    None => return Ok(self.refuse_queue(*id)),
                    // The position arrives at the end of a move.
                    Some(true) => return Ok(Outcome::Refused(Refusal::QueueMoving((*id).into()))),
                    Some(false) => {}
                }
                let scope = KeyScope::Queue(*id);
                self.import_items(scope, import.origin, items, |machine, message| {
                    machine.import_message(*id, message, payload_at(payloads, message.payload)?)
                })
            }
            ImportTarget::Parked(topic, id, items) => {
                let deleted_key = keys::numbered(keys::DELETED_SUBSCRIPTION, id.0);
                if self.tables.get(&deleted_key)?.is_some() {
                    return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
                }
                let scope = KeyScope::Topic(*topic);
                self.import_items(scope, import.origin, items, |machine, copy| {
                    Ok(machine.import_parked(*id, copy, payload_at(payloads, copy.park.payload)?))
                })
            }
        }
    }

    fn import_items<T>(
        &mut self,
        scope: KeyScope,
        origin: [u8; 16],
        items: &[ImportItem<T>],
        mut store: impl FnMut(&mut Self, &T) -> Result<Step, Fault>,
    ) -> Result<Outcome, Fault> {
        let (before, refused) = self.read_mark(scope, origin)?.unwrap_or_default();
        if before == 0
            && let Some(refusal) = self.refusal_at_stream_limit(scope)?
        {
            return Ok(Outcome::Refused(refusal));
        }
        let mut done = Imported {
            position: before,
            refused,
            ..Imported::default()
        };
        for item in items {
            if item.sequence <= done.position {
                continue;
            }
            match item.copy.as_ref().map(|it| store(self, it)).transpose()? {
                None => done.refused = done.refused.saturating_add(1),
                Some(Step::Stored) => done.stored += 1,
                Some(Step::Known) => {}
                Some(Step::Full) => {
                    done.is_full = true;
                    break;
                }
            }
            done.position = item.sequence;
        }
        if done.position > before {
            self.raise_mark(scope, origin, done.position, done.refused)?;
            if before == 0 {
                self.count_stream(scope)?;
            }
        }
        Ok(Outcome::Imported(done))
    }

    fn import_message(
        &mut self,
        id: QueueId,
        message: &CopiedMessage,
        payload: PayloadRef,
    ) -> Result<Step, Fault> {
        if self.was_copied_while_leased(message)? {
            return Ok(Step::Known);
        }
        let at = self.state.at;
        let queue = self.queues.touch(id).expect("the queue is local");
        let is_repair = self.format.has(Feature::SafeRepairs);
        let vacancy = if is_repair {
            queue.vacancy()
        } else {
            queue.vacancy_if_open()
        };
        let bytes = payload.len.into();
        if !vacancy.takes(Intake::Repair { bytes }, 1) {
            return Ok(Step::Full);
        }
        let may_dead_letter = queue.rules().dead_letter.is_some();
        let arrival = Arrival {
            payload,
            delay_ms: Some(message.deliver_at.map_or(0, |due| due.since(at))),
            letter: message.letter.clone(),
            accepted_at: None,
            marks: message.marks,
            entrance: Entrance::Sent { is_batch: true },
            is_repair,
        };
        queue.append(&mut self.tables, at, arrival)?;
        self.tables.retain(payload, 1);
        if may_dead_letter && let Some((digest, until)) = message.digest.zip(message.leased_until) {
            self.raise_mark(KeyScope::Queue(id), digest, until.0, 0)?;
        }
        Ok(Step::Stored)
    }

    /// Whether a dead letter was copied earlier as a leased message, and died when that lease
    /// ended.
    fn was_copied_while_leased(&self, message: &CopiedMessage) -> Result<bool, Fault> {
        let Some((letter, digest)) = message.letter.as_ref().zip(message.digest) else {
            return Ok(false);
        };
        let lease = self.read_mark(KeyScope::Queue(letter.queue), digest)?;
        Ok(lease.is_some_and(|(until, _)| until <= letter.dead_at.0))
    }

    fn import_parked(
        &mut self,
        id: SubscriptionId,
        copy: &CopiedPark,
        payload: PayloadRef,
    ) -> Step {
        if self.parked.count(id) >= limit::PARKED_EVENTS_MAX {
            return Step::Full;
        }
        let parked_at = copy.parked_at.min(self.state.at);
        let parked = ParkedRow::new(&copy.park, payload, parked_at, None);
        self.parked.park(&mut self.tables, id, &parked);
        self.tables.retain(payload, 1);
        Step::Stored
    }

    /// Reads the value and the count that [`Self::raise_mark`] stored.
    fn read_mark(&self, scope: KeyScope, key: [u8; 16]) -> Result<Option<(u64, u32)>, Fault> {
        let key = DeduplicationKey { key, request: 0 };
        let found = Deduplications::lookup(&self.tables, self.state.at, scope, &key)?;
        let mut results = found.into_iter().flatten().flatten().flatten();
        Ok(results.next().map(|it| (it.sequence, it.deliveries)))
    }

    /// Stores a value that only grows. Of two rows with one key, the later expiry wins, so the
    /// expiry grows with the value: a queue that returns to a group replaces the mark it left
    /// there.
    fn raise_mark(
        &mut self,
        scope: KeyScope,
        key: [u8; 16],
        value: u64,
        count: u32,
    ) -> Result<(), Fault> {
        let mark = StoredResult {
            key,
            request: 0,
            expires: NEVER.plus_ms(value),
            outcome: vec![Ok(Accepted {
                sequence: value,
                deliveries: count,
                is_duplicate: false,
                stamp: Stamp::None,
            })],
        };
        self.deduplications
            .upsert(&mut self.tables, &self.state, scope, &mark)
    }
}

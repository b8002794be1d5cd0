//! Stores copies of another broker's messages and parked events, each at most once.
//!
//! An *origin* is a queue or parked list of the other broker. The position reached in it is a
//! [`Mark`], stored as an idempotency record that never expires. The mark is written together with
//! the copies, outlives them, and follows a queue to another group.

use millrace_model::log::command::{
    CopiedMessage, CopiedPark, Import, ImportItem, ImportTarget, StoredResult,
};
use millrace_model::log::outcome::{Accepted, Imported};
use millrace_model::messaging::intake::EnqueueReason;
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

/// A stored value that only grows.
#[derive(Default)]
struct Mark {
    /// The position in an origin, or the time at which a copied message's lease ends.
    value: u64,
    /// How many items of the origin could not be copied.
    refused: u32,
}

/// The result of storing one item.
enum ItemResult {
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
                let Some(queue) = self.queues.get(*id) else {
                    return Ok(self.refuse_queue(*id));
                };
                if queue.incoming().is_some() {
                    // The origin's mark arrives only at the end of a move.
                    return Ok(Outcome::Refused(Refusal::QueueMoving((*id).into())));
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
        mut store: impl FnMut(&mut Self, &T) -> Result<ItemResult, Fault>,
    ) -> Result<Outcome, Fault> {
        let mark = self.read_mark(scope, origin)?.unwrap_or_default();
        let is_new_origin = mark.value == 0;
        if is_new_origin && let Some(refusal) = self.refusal_at_stream_limit(scope)? {
            return Ok(Outcome::Refused(refusal));
        }

        let mut progress = Imported {
            position: mark.value,
            refused: mark.refused,
            ..Imported::default()
        };
        for item in items {
            if item.sequence <= progress.position {
                continue;
            }
            match item
                .copy
                .as_ref()
                .map(|copy| store(self, copy))
                .transpose()?
            {
                None => progress.refused = progress.refused.saturating_add(1),
                Some(ItemResult::Stored) => progress.stored += 1,
                Some(ItemResult::Known) => {}
                Some(ItemResult::Full) => {
                    progress.is_full = true;
                    break;
                }
            }
            progress.position = item.sequence;
        }

        if progress.position > mark.value {
            self.raise_mark(scope, origin, progress.position, progress.refused)?;
            if is_new_origin {
                self.count_stream(scope)?;
            }
        }
        Ok(Outcome::Imported(progress))
    }

    fn import_message(
        &mut self,
        id: QueueId,
        message: &CopiedMessage,
        payload: PayloadRef,
    ) -> Result<ItemResult, Fault> {
        if self.was_copied_while_leased(message)? {
            return Ok(ItemResult::Known);
        }

        let at = self.state.time;
        let sync = self.state.sync;
        let queue = self.queues.edit(id).expect("the queue is local");
        let is_repair = self.format.has(Feature::SafeRepairs);
        let capacity = if is_repair {
            queue.vacancy()
        } else {
            queue.vacancy_if_open()
        };
        let bytes = payload.len.into();
        if !capacity.takes(EnqueueReason::Repair { bytes }, 1) {
            return Ok(ItemResult::Full);
        }

        let may_dead_letter = queue.rules().dead_letter.is_some();
        let arrival = Arrival {
            payload,
            delay_ms: Some(
                message
                    .deliver_at
                    .map_or(0, |due| sync.to_group(due).since(at)),
            ),
            letter: message.letter.clone(),
            accepted_at: None,
            marks: message.marks,
            entrance: Entrance::Sent { is_batch: true },
            is_repair,
        };
        queue.append(&mut self.tables, at, arrival)?;
        self.tables.retain(payload, 1);

        // A leased message may later be imported again, as a dead letter. Its mark detects that.
        if may_dead_letter
            && let (Some(digest), Some(until)) = (message.digest, message.leased_until)
        {
            self.raise_mark(KeyScope::Queue(id), digest, until.0, 0)?;
        }
        Ok(ItemResult::Stored)
    }

    /// Whether a dead letter was copied earlier as a leased message, and died when that lease
    /// ended.
    fn was_copied_while_leased(&self, message: &CopiedMessage) -> Result<bool, Fault> {
        let (Some(letter), Some(digest)) = (&message.letter, message.digest) else {
            return Ok(false);
        };
        let lease_end = self.read_mark(KeyScope::Queue(letter.queue), digest)?;
        Ok(lease_end.is_some_and(|mark| mark.value <= letter.dead_at.0))
    }

    fn import_parked(
        &mut self,
        id: SubscriptionId,
        copy: &CopiedPark,
        payload: PayloadRef,
    ) -> ItemResult {
        if self.parked.count(id) >= limit::PARKED_EVENTS_MAX {
            return ItemResult::Full;
        }
        let parked_at = copy.parked_at.min(self.state.time);
        let parked = ParkedRow::new(&copy.park, payload, parked_at, None);
        self.parked.park(&mut self.tables, id, &parked);
        self.tables.retain(payload, 1);
        ItemResult::Stored
    }

    fn read_mark(&self, scope: KeyScope, key: [u8; 16]) -> Result<Option<Mark>, Fault> {
        let key = DeduplicationKey { key, request: 0 };
        let record = Deduplications::lookup(&self.tables, self.state.time, scope, &key)?;
        let Some(Ok(results)) = record else {
            return Ok(None);
        };
        Ok(results.into_iter().flatten().next().map(|accepted| Mark {
            value: accepted.sequence,
            refused: accepted.deliveries,
        }))
    }

    /// Stores a mark. Of two records with one key, the later expiry wins. So the expiry grows with
    /// the value, and a queue that returns to a group replaces the older mark that it left there.
    fn raise_mark(
        &mut self,
        scope: KeyScope,
        key: [u8; 16],
        value: u64,
        refused: u32,
    ) -> Result<(), Fault> {
        let mark = StoredResult {
            key,
            request: 0,
            expires: NEVER.plus_ms(value),
            outcome: vec![Ok(Accepted {
                sequence: value,
                deliveries: refused,
                is_duplicate: false,
                stamp: Stamp::None,
            })],
        };
        self.deduplications
            .upsert(&mut self.tables, &self.state, scope, &mark)
    }
}

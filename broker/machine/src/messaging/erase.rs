//! Lists and erases the messages of queues and parked lists.

use millrace_model::log::command::{EraseEvents, EraseMessages};
use millrace_model::log::query::{HeldMessage, HeldPage, MessageHolder, States};
use millrace_model::messaging::exit::Exit;
use millrace_model::{
    Fault, Outcome, PayloadRef, QueryResponse, QueueId, Refusal, SubscriptionId, Tables, limit,
};

use super::parked::ParkedRow;
use crate::Machine;
use crate::queue::Queue;
use crate::storage::keys;
use crate::storage::scan::damaged;

impl Machine<dyn Tables> {
    /// Returns up to `limit` messages of a place, from the sequence `from` on.
    pub(crate) fn held_page(
        &self,
        holder: MessageHolder,
        from: u64,
        limit: u32,
    ) -> Result<QueryResponse, Fault> {
        let limit = limit.min(limit::PAGE_ITEMS_MAX);
        let id = match holder {
            MessageHolder::Parked(list) => {
                let messages = self.held_parks(list, from, limit as usize)?;
                let returned = 0;
                return Ok(QueryResponse::Held(HeldPage { messages, returned }));
            }
            MessageHolder::Queue(id) | MessageHolder::Rewindable(id) => id,
        };
        if let Some(refusal) = self.refusal_unless_whole(id) {
            return Ok(QueryResponse::Refused(refusal));
        }

        let queue = self.queues.get(id).expect("the queue is here");
        let messages = if holder == MessageHolder::Queue(id) {
            held_entries(&queue, &self.tables, from, limit)?
        } else {
            queue.held_acked(&self.tables, from, limit as usize)?
        };
        let totals = queue.stats().totals;
        let returned = totals.moved_on + totals.rewound;
        Ok(QueryResponse::Held(HeldPage { messages, returned }))
    }

    /// Returns those of these messages that a queue has. Omits any that a move has in transit.
    pub(crate) fn held_at(&self, id: QueueId, sequences: &[u64]) -> Result<QueryResponse, Fault> {
        let Some(queue) = self.queues.get(id) else {
            return Ok(QueryResponse::Refused(self.missing_queue(id)));
        };

        let mut page = HeldPage::default();
        for &sequence in sequences {
            if let Ok(Some(entry)) = queue.find(&self.tables, sequence)? {
                page.messages.push(HeldMessage {
                    sequence,
                    since: entry.enqueued_at,
                    payload: entry.payload,
                    origin: entry.origin,
                    detail: entry.letter.and_then(|letter| letter.reason),
                });
            }
        }
        Ok(QueryResponse::Held(page))
    }

    /// Refuses a queue that is not in this group, or whose messages are still arriving.
    fn refusal_unless_whole(&self, id: QueueId) -> Option<Refusal> {
        let Some(queue) = self.queues.get(id) else {
            return Some(self.missing_queue(id));
        };
        queue.incoming().map(|_| Refusal::QueueMoving(id.into()))
    }

    fn held_parks(
        &self,
        list: SubscriptionId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<HeldMessage>, Fault> {
        let Some(extent) = self.parked.extent(list).filter(|extent| from < extent.end) else {
            return Ok(Vec::new());
        };
        let first = keys::parked(list, from.max(extent.start));
        let until = keys::parked(list, extent.end);

        let mut messages = Vec::new();
        for (key, value) in self.tables.scan(&first, &until, limit)? {
            let parked = ParkedRow::decode(&value)?;
            messages.push(HeldMessage {
                sequence: keys::sequence(&key).ok_or_else(|| damaged("a parked event"))?,
                since: parked.parked_at,
                payload: parked.payload,
                origin: parked.retained.or(parked.retained_elsewhere),
                detail: Some(parked.detail),
            });
        }
        Ok(messages)
    }

    pub(crate) fn erase_events(&mut self, erase: &EraseEvents) -> Result<Outcome, Fault> {
        let count = self
            .topics
            .erase(&mut self.tables, erase.topic, &erase.sequences)?;
        Ok(Outcome::Purged(count))
    }

    /// Deletes those of the messages that are still in their place.
    pub(crate) fn erase_messages(&mut self, erase: &EraseMessages) -> Result<Outcome, Fault> {
        let id = match erase.holder {
            MessageHolder::Parked(list) => return self.erase_parks(list, &erase.messages),
            MessageHolder::Queue(id) | MessageHolder::Rewindable(id) => id,
        };
        if let Some(refusal) = self.refusal_unless_whole(id) {
            return Ok(Outcome::Refused(refusal));
        }

        let queue = self.queues.edit(id).expect("the queue is here");
        let mut count = 0;
        for &(sequence, payload) in &erase.messages {
            let was_there = if erase.holder == MessageHolder::Queue(id) {
                erase_entry(queue, &mut self.tables, sequence, payload)?
            } else {
                queue.erase_acked(&mut self.tables, sequence, payload)?
            };
            count += u64::from(was_there);
        }
        Ok(Outcome::Purged(count))
    }

    fn erase_parks(
        &mut self,
        list: SubscriptionId,
        messages: &[(u64, PayloadRef)],
    ) -> Result<Outcome, Fault> {
        // A failed redrive can give a parked event another payload, but it stays the same event.
        let mut count = 0;
        for &(sequence, _) in messages {
            if let Some(parked) = self.parked_event(list, sequence)? {
                self.parked.unpark(&mut self.tables, list, sequence);
                self.tables.release(parked.payload, 1);
                count += 1;
            }
        }

        self.parked.advance(&self.tables, list)?;
        Ok(Outcome::Purged(count))
    }
}

fn held_entries(
    queue: &Queue,
    tables: &dyn Tables,
    from: u64,
    limit: u32,
) -> Result<Vec<HeldMessage>, Fault> {
    let entries = queue.peek(tables, States::ALL, from.checked_sub(1), limit)?;
    let messages = entries.into_iter().map(|entry| HeldMessage {
        sequence: entry.sequence,
        since: entry.enqueued_at,
        payload: entry.payload,
        origin: entry.origin,
        detail: entry.dead_letter.and_then(|letter| letter.reason),
    });
    Ok(messages.collect())
}

/// Deletes an entry even if it is leased. Returns whether it was there.
fn erase_entry(
    queue: &mut Queue,
    tables: &mut dyn Tables,
    sequence: u64,
    payload: PayloadRef,
) -> Result<bool, Fault> {
    let found = queue.find(tables, sequence)?;
    if !matches!(found, Ok(Some(entry)) if entry.payload == payload) {
        return Ok(false);
    }
    Ok(queue.cancel(tables, sequence, true, Exit::Erased)? == Ok(true))
}

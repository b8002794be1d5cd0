//! Routes events to the right partition of their queue.
//!
//! After the partition count is raised, an old partition passes the events of some FIFO keys on to
//! the new owners of those keys. The *handover* ends when it has no data under such keys left.

use millrace_model::log::command::OutboxTarget;
use millrace_model::messaging::partition::Handover;
use millrace_model::{
    Fault, GroupId, KeyScope, QueryResponse, QueueId, Refusal, Tables, Timestamp,
};

use crate::Machine;
use crate::deduplication::{Deduplications, Marker};
use crate::queue::Arrival;

impl Machine<dyn Tables> {
    /// Appends to a queue of this group, or passes the event to the partition that has its FIFO
    /// key. Returns the sequence, or 0 if it was passed on.
    pub(crate) fn enqueue(&mut self, id: QueueId, arrival: Arrival) -> Result<u64, Fault> {
        if self.is_overflow(id, &arrival) {
            return self.overflow(id, arrival);
        }

        let queue = self.queues.edit(id).expect("the queue is local");
        let owner_index = match arrival.marks.lane {
            Some(fifo_key) if queue.rules().is_fifo() => {
                queue.redirect_partition(&self.tables, fifo_key.0)?
            }
            _ => None,
        };
        let (Some(index), Some(partition)) = (owner_index, &queue.rules().partition) else {
            return queue.append(&mut self.tables, self.state.time, arrival);
        };
        let (owner, group) = partition.all[index as usize];
        if self.queues.get(owner).is_some() {
            self.enqueue(owner, arrival)?;
        } else {
            self.forward(self.route_to(owner, group), owner, arrival);
        }
        Ok(0)
    }

    /// Puts an event for `queue` into the outbox for `group`.
    pub(crate) fn forward(&mut self, group: GroupId, queue: QueueId, arrival: Arrival) {
        let marks = arrival.marks;
        let to = match arrival.letter {
            Some(letter) => OutboxTarget::DeadLetter {
                queue,
                marks,
                letter,
            },
            None => OutboxTarget::entry(queue, arrival.delay_ms, marks, arrival.is_repair),
        };
        let accepted_at = arrival.accepted_at.unwrap_or(self.state.time);
        self.send_to_group(group, arrival.payload, accepted_at, to);
    }

    /// Continues the search for an old partition's data at `from`: first its entries, then its
    /// deduplication keys. Refuses unless the queue has `count` partitions.
    pub(crate) fn handover(
        &self,
        id: QueueId,
        count: u32,
        from: Handover,
    ) -> Result<QueryResponse, Fault> {
        let queue = self.queues.get(id).filter(|queue| {
            let partition = queue.rules().partition.as_ref();
            queue.incoming().is_none()
                && partition.is_some_and(|partition| partition.count() == count)
        });
        let Some(queue) = queue else {
            return Ok(QueryResponse::Refused(Refusal::StalePlan(
                self.state.revision,
            )));
        };

        Ok(QueryResponse::Handover(match from {
            Handover::Entries(from) => queue.find_foreign(&self.tables, from)?,
            Handover::Keys(after, latest_expiry) => {
                // Start after the queue's lease records, which are not deduplication keys.
                let after = after.or(Some(Marker::LastLease.key(u64::MAX)));
                let page = Deduplications::page(&self.tables, KeyScope::Queue(id), after)?;
                let expiries = page.records.iter().map(|record| record.expires);
                let latest_expiry = expiries.fold(latest_expiry, Timestamp::max);
                if page.is_last {
                    Handover::EndsIn(latest_expiry.since(self.state.time))
                } else {
                    Handover::Keys(page.records.last().map(|record| record.key), latest_expiry)
                }
            }
            Handover::EndsIn(_) => from,
        }))
    }
}

//! Routes events to the right partition of their queue.

use millrace_model::log::command::CarriedTo;
use millrace_model::messaging::partition::Handover;
use millrace_model::{Answer, Fault, GroupId, KeyScope, QueueId, Refusal, Tables, Timestamp};

use crate::Machine;
use crate::deduplication::{Deduplications, Marker, RecordPage};
use crate::queue::Arrival;

impl Machine<dyn Tables> {
    /// Appends to a queue of this group, or passes the event to the partition that has its FIFO
    /// key. Returns the sequence, or 0 if it was passed on.
    pub(crate) fn enqueue(&mut self, id: QueueId, arrival: Arrival) -> Result<u64, Fault> {
        let queue = self.queues.touch(id).expect("the queue is local");
        let next = match arrival.marks.lane {
            Some(lane) if queue.rules().is_fifo() => queue.passes_to(&self.tables, lane.0)?,
            _ => None,
        };
        let next = next
            .zip(queue.rules().partition.as_ref())
            .map(|(index, it)| it.all[index as usize]);
        let Some((next, group)) = next else {
            return queue.append(&mut self.tables, self.state.at, arrival);
        };
        if self.queues.get(next).is_some() {
            self.enqueue(next, arrival)?;
        } else {
            self.forward(self.route_to(next, group), next, arrival);
        }
        Ok(0)
    }

    /// Puts an event for `queue` into the outbox for `group`.
    pub(crate) fn forward(&mut self, group: GroupId, queue: QueueId, arrival: Arrival) {
        let Arrival {
            delay_ms, marks, ..
        } = arrival;
        let to = match arrival.letter {
            Some(letter) => CarriedTo::DeadLetter {
                queue,
                marks,
                letter,
            },
            None => CarriedTo::entry(queue, delay_ms, marks, arrival.is_repair),
        };
        self.send_to_group(
            group,
            arrival.payload,
            arrival.accepted_at.unwrap_or(self.state.at),
            to,
        );
    }

    /// Answers [`millrace_model::Query::Handover`].
    pub(crate) fn handover(
        &self,
        id: QueueId,
        count: u32,
        from: Handover,
    ) -> Result<Answer, Fault> {
        let queue = self.queues.get(id).filter(|queue| {
            let partition = queue.rules().partition.as_ref();
            queue.incoming().is_none() && partition.is_some_and(|it| it.count() == count)
        });
        let Some(queue) = queue else {
            return Ok(Answer::Refused(Refusal::StalePlan(self.state.revision)));
        };
        Ok(Answer::Handover(match from {
            Handover::Entries(from) => queue.find_foreign(&self.tables, from)?,
            Handover::Keys(after, latest) => {
                let after = after.or(Some(Marker::LastLease.key(u64::MAX)));
                let RecordPage {
                    records: keys,
                    is_last,
                } = Deduplications::page(&self.tables, KeyScope::Queue(id), after)?;
                let latest = keys
                    .iter()
                    .map(|it| it.expires)
                    .fold(latest, Timestamp::max);
                if is_last {
                    Handover::EndsIn(latest.since(self.state.at))
                } else {
                    Handover::Keys(keys.last().map(|it| it.key), latest)
                }
            }
            Handover::EndsIn(_) => from,
        }))
    }
}

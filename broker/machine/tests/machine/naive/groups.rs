//! The model of outboxes and inboxes.

use millrace_machine::OutboxBatch;
use millrace_model::log::command::{
    Deliver, Delivered, Delivery, OutboxTarget, Park, Redrive, RemoteTargets,
};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Feature, GroupId, Outcome, PayloadRef, Refusal, Timestamp};

use super::{Naive, missing};

/// The deliveries that wait for one other group.
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    /// The number of confirmed deliveries.
    pub(super) done: u64,
    pub(super) waiting: Vec<Waiting>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Waiting {
    pub(crate) payload: PayloadRef,
    pub(crate) accepted_at: Timestamp,
    pub(crate) to: OutboxTarget,
}

impl Naive {
    /// Moves the remote part of a plan to the outboxes, and returns the local part.
    pub(super) fn split_off_remote(
        &mut self,
        deliveries: &[Delivery],
        parks: &[Park],
        is_repair: bool,
        elsewhere: &RemoteTargets,
        places: &[PayloadRef],
    ) -> (Vec<Delivery>, Vec<Park>) {
        let (mut here, mut parked) = (vec![], vec![]);
        for delivery in deliveries {
            let to =
                OutboxTarget::entry(delivery.queue, delivery.delay_ms, delivery.marks, is_repair);
            match elsewhere.queue(delivery.queue) {
                Some(group) => self.wait(group, places[delivery.payload as usize], to),
                None => here.push(*delivery),
            }
        }
        for park in parks {
            let to = OutboxTarget::Parked {
                subscription: park.subscription,
                code: park.code.clone(),
                detail: park.detail.clone(),
                plugin: park.plugin.clone(),
                fuel: park.fuel,
            };
            match elsewhere.subscription(park.subscription) {
                Some(group) => self.wait(group, places[park.payload as usize], to),
                None => parked.push(park.clone()),
            }
        }
        (here, parked)
    }

    pub(super) fn wait(&mut self, group: GroupId, payload: PayloadRef, to: OutboxTarget) {
        let accepted_at = self.at;
        let outbox = self.outboxes.entry(group).or_default();
        outbox.waiting.push(Waiting {
            payload,
            accepted_at,
            to,
        });
    }

    pub(super) fn redrive_across(&mut self, redrive: &Redrive, group: GroupId) -> Outcome {
        if !self.queues.contains_key(&redrive.queue) {
            return missing(redrive.queue);
        }
        if redrive.revision < self.revision {
            return Outcome::Refused(Refusal::StalePlan(self.revision));
        }
        self.each_redriven(redrive, |own, entry| {
            let Some(queue) = redrive.to else {
                return false;
            };
            let to = OutboxTarget::entry(
                queue,
                Some(0),
                entry.marks(),
                own.format.has(Feature::SafeRepairs),
            );
            own.wait(group, entry.payload, to);
            true
        })
    }

    pub(super) fn deliver(&mut self, deliver: &Deliver, places: &[PayloadRef]) -> Outcome {
        if deliver.revision > self.revision {
            return Outcome::Refused(Refusal::StalePlan(self.revision));
        }
        let mut last = self.inboxes.get(&deliver.source).copied().unwrap_or(0);
        for (sequence, carried) in (deliver.first..).zip(&deliver.items) {
            if sequence != last + 1 {
                continue;
            }
            last = sequence;
            let payload = places[carried.payload as usize];
            let at = carried.accepted_at.min(self.at);
            match &carried.to {
                OutboxTarget::DeadLetter { .. } => unreachable!("the model has no partitions"),
                OutboxTarget::Repaired { .. } => unreachable!("no step brings a repair"),
                OutboxTarget::Queue {
                    queue,
                    delay_ms,
                    marks,
                } => {
                    let now = self.at;
                    if let Some(queue) = self.queues.get_mut(queue) {
                        queue.append_carried(
                            at,
                            now,
                            payload,
                            *delay_ms,
                            *marks,
                            Entrance::Delivered,
                        );
                    }
                }
                OutboxTarget::Parked {
                    subscription,
                    code,
                    detail,
                    plugin,
                    fuel,
                } if !self.gone.contains(subscription) => {
                    let park = Park {
                        subscription: *subscription,
                        payload: 0,
                        code: code.clone(),
                        detail: detail.clone(),
                        plugin: plugin.clone(),
                        fuel: *fuel,
                    };
                    let now = std::mem::replace(&mut self.at, at);
                    self.park(&park, payload);
                    self.at = now;
                }
                OutboxTarget::Parked { .. } => {}
            }
        }
        self.inboxes.insert(deliver.source, last);
        Outcome::Carried(last)
    }

    pub(super) fn delivered(&mut self, delivered: &Delivered) -> Outcome {
        let Some(outbox) = self.outboxes.get_mut(&delivered.to) else {
            return Outcome::Carried(0);
        };
        while outbox.done < delivered.last_sequence && !outbox.waiting.is_empty() {
            outbox.done += 1;
            outbox.waiting.remove(0);
        }
        Outcome::Carried(outbox.done)
    }

    /// Returns the sequence of the first delivery for a group, and all of them.
    pub(crate) fn waiting(&self, group: GroupId) -> (u64, Vec<Waiting>) {
        let outbox = self.outboxes.get(&group).cloned().unwrap_or_default();
        (outbox.done + 1, outbox.waiting)
    }
}

/// Converts a batch to the model's form.
pub(crate) fn carried(batch: Option<OutboxBatch>) -> Vec<Waiting> {
    let Some(OutboxBatch { deliver, payloads }) = batch else {
        return vec![];
    };
    let items = deliver.items.into_iter();
    let waiting = items.map(|carried| Waiting {
        payload: payloads[carried.payload as usize],
        accepted_at: carried.accepted_at,
        to: carried.to,
    });
    waiting.collect()
}

//! The model of outboxes and inboxes.

use millrace_machine::OutboxBatch;
use millrace_model::log::command::{
    Deliver, Delivered, Delivery, OutboxItem, OutboxTarget, Park, Redrive,
};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Feature, GroupId, Origin, Outcome, PayloadRef, Refusal, Timestamp};

use super::{Naive, Plan, missing};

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
        plan: Plan<'_>,
        places: &[PayloadRef],
    ) -> (Vec<Delivery>, Vec<Park>) {
        let mut local_deliveries = vec![];
        for mut delivery in plan.deliveries.iter().copied() {
            delivery.marks.origin = plan.origin;
            let to = OutboxTarget::entry(
                delivery.queue,
                delivery.delay_ms,
                delivery.marks,
                plan.is_repair,
            );
            match plan.elsewhere.queue(delivery.queue) {
                Some(group) => self.wait(group, places[delivery.payload as usize], to),
                None => local_deliveries.push(delivery),
            }
        }

        let mut local_parks = vec![];
        for park in plan.parks {
            let to = park_target(park.clone(), plan.origin);
            match plan.elsewhere.subscription(park.subscription) {
                Some(group) => self.wait(group, places[park.payload as usize], to),
                None => local_parks.push(park.clone()),
            }
        }
        (local_deliveries, local_parks)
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
            self.arrive(carried, places[carried.payload as usize]);
        }
        self.inboxes.insert(deliver.source, last);
        Outcome::Carried(last)
    }

    fn arrive(&mut self, carried: &OutboxItem, payload: PayloadRef) {
        let now = self.at;
        let at = carried.accepted_at.min(now);
        match carried.to.clone() {
            OutboxTarget::DeadLetter { .. } => unreachable!("the model has no partitions"),
            OutboxTarget::Repaired { .. }
            | OutboxTarget::Replacement { .. }
            | OutboxTarget::Order(_) => unreachable!("no step brings a repair"),
            OutboxTarget::Queue {
                queue,
                delay_ms,
                marks,
            } => {
                if let Some(queue) = self.queues.get_mut(&queue) {
                    queue.append_carried(at, now, payload, delay_ms, marks, Entrance::Delivered);
                }
            }
            OutboxTarget::Parked {
                subscription,
                code,
                detail,
                plugin,
                fuel,
            } => {
                let park = Park {
                    subscription,
                    payload: 0,
                    code,
                    detail,
                    plugin,
                    fuel,
                };
                self.park_carried(at, &park, None, payload);
            }
            OutboxTarget::ParkedFrom { origin, park } => {
                self.park_carried(at, &park, Some(origin), payload);
            }
        }
    }

    /// Parks an event that was accepted at `at`, unless its subscription was deleted.
    fn park_carried(
        &mut self,
        at: Timestamp,
        park: &Park,
        origin: Option<Origin>,
        payload: PayloadRef,
    ) {
        if !self.gone.contains(&park.subscription) {
            let now = std::mem::replace(&mut self.at, at);
            self.park(park, origin, payload);
            self.at = now;
        }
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

/// Returns the form in which a park goes to another group.
pub(crate) fn park_target(park: Park, origin: Option<Origin>) -> OutboxTarget {
    match origin {
        Some(origin) => OutboxTarget::ParkedFrom {
            origin,
            park: Box::new(Park { payload: 0, ..park }),
        },
        None => OutboxTarget::Parked {
            subscription: park.subscription,
            code: park.code,
            detail: park.detail,
            plugin: park.plugin,
            fuel: park.fuel,
        },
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

//! The model of plans: the deliveries and parks of one event.

use std::collections::BTreeSet;

use millrace_model::log::command::{Delivery, Park, RedriveParked, RemoteTargets, Replanned};
use millrace_model::log::outcome::ParkedRedriven;
use millrace_model::log::query::ParkedEvent;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Feature, Origin, Outcome, PayloadRef, QueueId, Refusal};

use super::Naive;

#[derive(Clone, Copy)]
pub(super) struct Plan<'a> {
    pub(super) deliveries: &'a [Delivery],
    pub(super) parks: &'a [Park],
    pub(super) elsewhere: &'a RemoteTargets,
    /// The origin that the messages and parked events get.
    pub(super) origin: Option<Origin>,
    pub(super) is_repair: bool,
}

impl Naive {
    /// Returns the queues that have reached `max_bytes`.
    pub(super) fn full(&self) -> BTreeSet<QueueId> {
        let full = self
            .queues
            .iter()
            .filter(|(_, queue)| queue.is_at_byte_limit());
        full.map(|(id, _)| *id).collect()
    }

    /// Executes a plan on a copy, and keeps the copy if everything fits. The `full` queues refuse.
    pub(super) fn execute(
        &mut self,
        full: &BTreeSet<QueueId>,
        plan: Plan<'_>,
        places: &[PayloadRef],
    ) -> Result<(), Refusal> {
        let mut after = self.clone();
        let (deliveries, parks) = after.split_off_remote(plan, places);

        let largest = places.iter().map(|place| place.len).max().unwrap();
        for delivery in deliveries {
            let queue = after.queues.get_mut(&delivery.queue).unwrap();
            let payload = places[delivery.payload as usize];
            if full.contains(&delivery.queue) {
                return Err(Refusal::QueueFull(queue.name.clone()));
            }
            let mut marks = delivery.marks;
            if plan.is_repair {
                let before = &self.queues[&delivery.queue];
                if before.would_drop(queue.next - before.next + 1, largest) {
                    return Err(Refusal::QueueFull(queue.name.clone()));
                }
                marks.expires_at = marks.expires_at.filter(|expiry| *expiry > self.at);
            }
            queue.append(
                self.at,
                payload,
                delivery.delay_ms,
                marks,
                Entrance::Delivered,
            )?;
        }

        for park in parks {
            after.park(&park, plan.origin, places[park.payload as usize]);
        }
        *self = after;
        Ok(())
    }

    pub(super) fn park(&mut self, park: &Park, origin: Option<Origin>, payload: PayloadRef) {
        let (last, events) = self.parked.entry(park.subscription).or_default();
        *last += 1;
        events.push(ParkedEvent {
            sequence: *last,
            parked_at: self.at,
            code: park.code.clone(),
            detail: park.detail.clone(),
            plugin: park.plugin.clone(),
            fuel: park.fuel,
            payload,
        });

        if let Some(origin) = origin {
            self.parked_origins
                .insert((park.subscription, *last), origin);
        }
    }

    pub(super) fn redrive_parked(
        &mut self,
        redrive: &RedriveParked,
        mut places: &[PayloadRef],
    ) -> Outcome {
        let deliveries = redrive.events.iter().flat_map(|event| &event.deliveries);
        if self.stale(redrive.revision, deliveries, &redrive.elsewhere) {
            return Outcome::Refused(Refusal::StalePlan(self.revision));
        }

        let mut outcome = ParkedRedriven::default();
        for event in &redrive.events {
            let changed = places.split_off(..event.payloads as usize).unwrap();
            match self.replan(redrive, event, changed) {
                Some(true) => outcome.redriven += 1,
                Some(false) => outcome.parked += 1,
                None => {}
            }
        }
        Outcome::ParkedRedriven(outcome)
    }

    /// Executes the new plan of an event, if it is parked. Returns whether it has left its list.
    fn replan(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        changed: &[PayloadRef],
    ) -> Option<bool> {
        let list = redrive.subscription;
        let (_, events) = self.parked.get(&list)?;
        let index = events
            .iter()
            .position(|parked| parked.sequence == event.sequence)?;
        let places = [&[events[index].payload], changed].concat();

        let mut parks = event.parked.clone();
        let kept_index = parks.iter().position(|park| park.subscription == list);
        let kept_park = kept_index.map(|index| parks.remove(index));
        let plan = Plan {
            deliveries: &event.deliveries,
            parks: &parks,
            elsewhere: &redrive.elsewhere,
            origin: self.parked_origins.get(&(list, event.sequence)).copied(),
            is_repair: self.format.has(Feature::SafeRepairs),
        };
        if self.execute(&self.full(), plan, &places).is_err() {
            return Some(false);
        }

        let (_, events) = self.parked.get_mut(&list).unwrap();
        let Some(park) = kept_park else {
            events.remove(index);
            return Some(true);
        };
        let parked = &mut events[index];
        parked.payload = places[park.payload as usize];
        parked.code = park.code;
        parked.detail = park.detail;
        parked.plugin = park.plugin;
        Some(false)
    }
}

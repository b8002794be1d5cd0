//! Acceptance: events of a topic, each with its plan, and events for one queue.

use std::ops::RangeInclusive;

use millrace_model::log::command::{
    Deduplication, Delivery, Elsewhere, EventDeduplication, EventOptions, Publish, Pull, Routed,
    Send,
};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::intake::Intake;
use millrace_model::messaging::partition;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    Fault, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Revision, Tables, TopicId,
};

use super::close::refuse_closed;
use super::payloads::{place, take_payloads};
use super::plan::{self, Parted};
use crate::Machine;
use crate::deduplication::{Deduplications, EventResult, whole};
use crate::queue::Arrival;

/// How the events of a send are accepted.
#[derive(Clone, Copy)]
pub(crate) enum SendMode<'a> {
    /// Each by itself.
    Each,
    /// Until the first refusal.
    InOrder,
    /// As the messages of a link, which keep something of their source.
    Pulled(&'a Pull),
}

/// An event with the catalog state that its plan was made for.
#[derive(Clone, Copy)]
pub(crate) struct PlannedEvent<'a> {
    /// `None` for an event that goes straight to a queue.
    pub(crate) topic: Option<TopicId>,
    pub(crate) event: &'a Routed,
    pub(crate) revision: Revision,
    pub(crate) elsewhere: &'a Elsewhere,
}

impl Machine<dyn Tables> {
    /// Accepts events of a topic. The plans must have been made against what this group knows.
    /// With `in_order`, it stops at the first refused event.
    pub(crate) fn publish(
        &mut self,
        publish: &Publish,
        places: &[PayloadRef],
        in_order: bool,
    ) -> Result<Outcome, Fault> {
        let scope = KeyScope::Topic(publish.topic);
        if let Some(outcome) = self.recalled(scope, publish.deduplication.as_ref())? {
            return Ok(outcome);
        }
        let deliveries = publish.events.iter().flat_map(|event| &event.deliveries);
        let revisions = publish.since..=publish.revision;
        if let Some(refusal) = self.stale(revisions, deliveries, &publish.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }
        let mut accepted = Vec::with_capacity(publish.events.len());
        let mut rest = places;
        let (mut events, mut bytes) = (0, 0);
        for event in &publish.events {
            let own = take_payloads(&mut rest, event.payloads)?;
            let result = self.once(scope, &event.options, |machine| {
                machine.accept(publish, event, own)
            })?;
            if is_new(&result) {
                events += 1;
                bytes += u64::from(place(own, 0)?.len);
            }
            accepted.push(result);
            if in_order && refuse_rest(&mut accepted, publish.events.len()) {
                break;
            }
        }
        let is_batch = publish.events.len() > 1;
        self.topics
            .note_publish(publish.topic, (events, bytes), is_batch);
        self.remembered_whole(scope, publish.deduplication.as_ref(), accepted)
    }

    /// The earlier outcome of a request with this idempotency key, if there is one.
    fn recalled(
        &self,
        scope: KeyScope,
        asked: Option<&Deduplication>,
    ) -> Result<Option<Outcome>, Fault> {
        let Some(asked) = asked else { return Ok(None) };
        let recalled = Deduplications::recall(&self.tables, self.state.at, scope, &asked.key)?;
        Ok(recalled.map(|recalled| recalled.map_or_else(Outcome::Refused, Outcome::Accepted)))
    }

    /// The outcome of a request. With an idempotency key, the outcome includes the events that were
    /// declined earlier, and is remembered.
    fn remembered_whole(
        &mut self,
        scope: KeyScope,
        asked: Option<&Deduplication>,
        mut accepted: Vec<EventResult>,
    ) -> Result<Outcome, Fault> {
        if let Some(asked) = asked {
            accepted = whole(accepted, &asked.declined);
            let once = EventDeduplication {
                key: asked.key,
                window_ms: asked.window_ms,
            };
            self.deduplications
                .remember(&mut self.tables, &self.state, scope, &once, &accepted)?;
        }
        Ok(Outcome::Accepted(accepted))
    }

    /// Accepts one event, unless its own key was seen: then it gets the result of the first one.
    pub(crate) fn once(
        &mut self,
        scope: KeyScope,
        options: &EventOptions,
        accept: impl FnOnce(&mut Self) -> Result<EventResult, Fault>,
    ) -> Result<EventResult, Fault> {
        let Some(once) = &options.once else {
            return accept(self);
        };
        let earlier = Deduplications::recall(&self.tables, self.state.at, scope, &once.key)?;
        let is_purged = self.forget_if_purged(scope, once.key.key, earlier.is_some())?;
        match earlier.filter(|_| !is_purged) {
            Some(Ok(results)) => {
                let first = results.into_iter().next();
                let first = first.expect("what is remembered was accepted");
                return Ok(first.map(|accepted| Accepted {
                    is_duplicate: true,
                    ..accepted
                }));
            }
            Some(Err(refusal)) => return Ok(Err(refusal)),
            None => {}
        }
        let result = accept(self)?;
        let results = std::slice::from_ref(&result);
        self.deduplications
            .remember(&mut self.tables, &self.state, scope, once, results)?;
        Ok(result)
    }

    /// Refuses plans that are not for the revision that this group has adopted, or that name a
    /// queue that it does not know yet. A changed subscription therefore applies to exactly the
    /// events after the log entry that adopts it.
    pub(crate) fn stale<'a>(
        &self,
        revisions: RangeInclusive<Revision>,
        mut deliveries: impl Iterator<Item = &'a Delivery>,
        elsewhere: &Elsewhere,
    ) -> Option<Refusal> {
        let is_known = |id| {
            self.queues.get(id).is_some()
                || elsewhere.queue(id).is_some()
                || self.moves.onward(id).is_some()
        };
        let stale = !revisions.contains(&self.state.revision)
            || elsewhere.groups().contains(&self.group)
            || deliveries.any(|delivery| !is_known(delivery.target()));
        stale.then_some(Refusal::StalePlan(self.state.revision))
    }

    /// Accepts one event with all its deliveries and parks, or nothing of it.
    fn accept(
        &mut self,
        publish: &Publish,
        event: &Routed,
        places: &[PayloadRef],
    ) -> Result<EventResult, Fault> {
        let topic = Some(publish.topic);
        let plan = self.parted(topic, event, &publish.elsewhere);
        if let Err(refusal) = self.fits(&plan) {
            return Ok(Err(refusal));
        }
        let planned = PlannedEvent {
            topic,
            event,
            revision: publish.revision,
            elsewhere: &publish.elsewhere,
        };
        self.accept_plan(planned, &plan, places)
    }

    /// The plan of an event, split by the groups of its destinations.
    pub(crate) fn parted<'a>(
        &self,
        topic: Option<TopicId>,
        event: &'a Routed,
        elsewhere: &Elsewhere,
    ) -> Parted<'a> {
        let delay_ms = event.options.delay_ms_at(self.state.at);
        let of = topic.and_then(|topic| Some((topic, self.topics.next_kept(topic)?)));
        let both = (&event.deliveries[..], &event.parked[..]);
        Parted::new(both, (Intake::New, delay_ms), elsewhere, of)
    }

    /// Accepts an event whose plan fits. One without a topic has the sequence of its delivery.
    pub(crate) fn accept_plan(
        &mut self,
        planned: PlannedEvent<'_>,
        plan: &Parted<'_>,
        places: &[PayloadRef],
    ) -> Result<EventResult, Fault> {
        let PlannedEvent {
            topic,
            event,
            revision,
            elsewhere,
        } = planned;
        // A full queue that drops its oldest entries may drop some of this very event.
        self.retain_all(event, places, plan.is_kept())?;
        let placed = self.follow(plan, revision, places)?;
        let sequence = match topic {
            Some(topic) => {
                let both = (&event.deliveries[..], &event.parked[..]);
                let force = (self.state.revision, elsewhere);
                let decisions = placed.decisions(&event.decisions, both, force);
                let stored = (place(places, 0)?, event.id_crc);
                self.topics.accept(topic, self.state.at, stored, decisions)
            }
            None => placed.first_entry(),
        };
        let direct = event.deliveries.first().filter(|_| topic.is_none());
        Ok(Ok(Accepted {
            sequence,
            deliveries: count(event.deliveries.len()),
            is_duplicate: false,
            stamp: direct.map(|it| it.marks.stamp).unwrap_or_default(),
        }))
    }

    /// Counts the references to an event's payloads, including the topic's if it keeps the event.
    /// Consecutive references to one payload, as in most fan-outs, are counted in one call.
    fn retain_all(
        &mut self,
        event: &Routed,
        places: &[PayloadRef],
        is_kept: bool,
    ) -> Result<(), Fault> {
        let delivered = event.deliveries.iter().map(|delivery| delivery.payload);
        let parked = event.parked.iter().map(|park| park.payload);
        let kept = is_kept.then_some(0).into_iter();
        let mut ordinals = kept.chain(delivered).chain(parked).peekable();
        while let Some(ordinal) = ordinals.next() {
            let mut references = 1;
            while ordinals.next_if_eq(&ordinal).is_some() {
                references += 1;
            }
            self.tables.retain(place(places, ordinal)?, references);
        }
        Ok(())
    }

    /// Appends one delivery to its queue, which is known and takes it, or sends it on to where the
    /// queue went. The sequence of the entry; 0 when it was sent on.
    pub(crate) fn deliver(
        &mut self,
        delivery: &Delivery,
        payload: PayloadRef,
        intake: Intake,
    ) -> Result<u64, Fault> {
        if let Some(to) = self.moves.onward(delivery.target()) {
            self.fill_vacancy(delivery.target(), payload);
            self.send_on(to, payload, self.state.at, plan::queue(delivery, intake));
            return Ok(0);
        }
        let arrival = Arrival {
            payload,
            delay_ms: delivery.delay_ms,
            letter: None,
            accepted_at: None,
            marks: delivery.marks,
            how: Entrance::Delivered,
            is_repair: intake.is_repair(),
        };
        self.enqueue(delivery.target(), arrival)
    }

    /// Accepts events for one queue, a payload each.
    pub(crate) fn send(
        &mut self,
        send: &Send,
        places: &[PayloadRef],
        mode: SendMode<'_>,
    ) -> Result<Outcome, Fault> {
        if send.events.len() != places.len() {
            return Err(Fault::new(
                "apply a send",
                "it has not one payload for each event",
            ));
        }
        match self.queues.get(send.queue) {
            None => return Ok(self.refuse_queue(send.queue)),
            Some(queue) if queue.is_closed_to_entries() => return Ok(refuse_closed(send.queue)),
            Some(queue)
                if queue.rules().partition.as_ref().map(|it| it.count()) != send.partitions =>
            {
                return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
            }
            Some(_) => {}
        }
        let scope = KeyScope::Queue(send.queue);
        if let Some(outcome) = self.recalled(scope, send.deduplication.as_ref())? {
            return Ok(outcome);
        }
        let is_batch = places.len() > 1;
        let in_order = match mode {
            SendMode::Each => false,
            SendMode::InOrder => true,
            // A partition may pass one key on, and keep the next.
            SendMode::Pulled(_) => send.partitions.is_none(),
        };
        let mut accepted = Vec::with_capacity(places.len());
        for (at, (options, payload)) in send.events.iter().zip(places).enumerate() {
            let mut arrival = Arrival {
                payload: *payload,
                delay_ms: options.delay_ms_at(self.state.at),
                letter: None,
                accepted_at: None,
                marks: send.marks.get(at).copied().unwrap_or_default(),
                how: Entrance::Sent { is_batch },
                is_repair: false,
            };
            if let SendMode::Pulled(pull) = mode {
                self.mark_pulled(&mut arrival, pull, at);
            }
            accepted.push(self.once(scope, options, |machine| {
                machine.send_one(send.queue, arrival, options)
            })?);
            if in_order && refuse_rest(&mut accepted, places.len()) {
                break;
            }
        }
        if accepted.iter().any(is_new)
            && let Some(queue) = self.queues.touch(send.queue)
        {
            queue.note_send(is_batch);
        }
        self.remembered_whole(scope, send.deduplication.as_ref(), accepted)
    }

    fn send_one(
        &mut self,
        id: QueueId,
        arrival: Arrival,
        options: &EventOptions,
    ) -> Result<EventResult, Fault> {
        let queue = self.queues.touch(id);
        let queue = queue.expect("a send to an unknown queue was refused");
        if let Some(key) = partition::routing_key(
            queue.rules().kind,
            arrival.marks,
            options.once.map(|it| it.key),
        ) && let Some(next) = queue.passes_to(&self.tables, key)?
        {
            return Ok(Err(Refusal::OtherPartition(next)));
        }
        let intake = match arrival.payload.len.into() {
            bytes if arrival.is_repair => Intake::Repair { bytes },
            _ => Intake::New,
        };
        if arrival.how != Entrance::DeadLetter && !queue.vacancy().takes(intake, 1) {
            return Ok(Err(queue.full()));
        }
        let (payload, stamp) = (arrival.payload, arrival.marks.stamp);
        let sequence = queue.append(&mut self.tables, self.state.at, arrival)?;
        self.tables.retain(payload, 1);
        Ok(Ok(Accepted {
            sequence,
            deliveries: 1,
            is_duplicate: false,
            stamp,
        }))
    }
}

/// Whether an event was accepted now, and not before.
pub(crate) fn is_new(result: &EventResult) -> bool {
    result.as_ref().is_ok_and(|accepted| !accepted.is_duplicate)
}

/// A count of an event's deliveries or payloads, which limits keep small.
pub(crate) fn count(things: usize) -> u32 {
    u32::try_from(things).expect("limits keep the deliveries of an event few")
}

/// If the last result is a refusal, repeats it until there are `count` results.
fn refuse_rest(results: &mut Vec<EventResult>, count: usize) -> bool {
    let refusal = results.last().filter(|it| it.is_err()).cloned();
    refusal.map(|it| results.resize(count, it)).is_some()
}

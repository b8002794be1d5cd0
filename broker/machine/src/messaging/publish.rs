//! Accepts events: publishes to a topic, each with its plan, and sends to a single queue.
//!
//! An idempotency key covers a whole request, and a deduplication id (`once`) covers one event.

use std::ops::RangeInclusive;

use millrace_model::log::command::{
    Deduplication, Delivery, EventDeduplication, EventOptions, Publish, Pull, RemoteTargets,
    Routed, Send,
};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::messaging::partition;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    Fault, KeyScope, Origin, Outcome, PayloadRef, QueueId, Refusal, Revision, Stamp, Tables,
    TopicId,
};

use super::close::refuse_closed;
use super::payloads::{payload_at, take_payloads};
use super::plan::{self, Plan, SplitPlan};
use crate::Machine;
use crate::deduplication::{Deduplications, EventResult, merge_declined};
use crate::queue::Arrival;

/// How the events of a publish or send are accepted.
#[derive(Clone, Copy)]
pub(crate) enum BatchMode<'a> {
    /// Independently of each other.
    Each,
    /// Until the first refusal.
    InOrder,
    /// As the messages of a link, which keep metadata from their source.
    Pulled(&'a Pull),
    /// All or none, as a [`millrace_model::log::command::SplitPart`].
    Whole { needs_capacity: bool },
}

impl BatchMode<'_> {
    fn is_whole(self) -> bool {
        matches!(self, Self::Whole { .. })
    }

    /// Whether the capacity is checked once, for all events.
    fn checks_capacity_first(self) -> bool {
        matches!(
            self,
            Self::Whole {
                needs_capacity: true
            }
        )
    }
}

/// An event with the catalog state that its plan was made for.
#[derive(Clone, Copy)]
pub(crate) struct PlannedEvent<'a> {
    /// `None` for an event that goes straight to a queue.
    pub(crate) topic: Option<TopicId>,
    pub(crate) event: &'a Routed,
    pub(crate) revision: Revision,
    pub(crate) elsewhere: &'a RemoteTargets,
}

impl<'a> PlannedEvent<'a> {
    pub(super) fn published(publish: &'a Publish, event: &'a Routed) -> Self {
        Self {
            topic: Some(publish.topic),
            event,
            revision: publish.revision,
            elsewhere: &publish.elsewhere,
        }
    }

    fn plan(self) -> Plan<'a> {
        Plan {
            deliveries: &self.event.deliveries,
            parked: &self.event.parked,
            revision: self.revision,
            elsewhere: self.elsewhere,
        }
    }
}

impl Machine<dyn Tables> {
    /// Accepts events for a topic. Their plans must be valid at this group's revision.
    pub(crate) fn publish(
        &mut self,
        publish: &Publish,
        payloads: &[PayloadRef],
        mode: BatchMode<'_>,
    ) -> Result<Outcome, Fault> {
        let scope = KeyScope::Topic(publish.topic);
        if let Some(outcome) = self.earlier_outcome(scope, publish.deduplication.as_ref())? {
            return Ok(outcome);
        }

        let deliveries = publish.events.iter().flat_map(|event| &event.deliveries);
        let revisions = publish.since..=publish.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &publish.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }

        if mode.checks_capacity_first()
            && let Some(refusal) = self.refusal_of_whole_publish(publish)?
        {
            let refused = vec![Err(refusal); publish.events.len()];
            return self.record_outcome(scope, publish.deduplication.as_ref(), refused);
        }

        let in_order = matches!(mode, BatchMode::InOrder);
        let mut accepted = Vec::with_capacity(publish.events.len());
        let mut remaining_payloads = payloads;
        let mut new_events = 0;
        let mut new_bytes = 0;
        for event in &publish.events {
            let event_payloads = take_payloads(&mut remaining_payloads, event.payloads)?;
            let result = self.accept_once(scope, &event.options, |machine| {
                machine.accept(publish, event, event_payloads, mode)
            })?;
            if is_new(&result) {
                new_events += 1;
                new_bytes += u64::from(payload_at(event_payloads, 0)?.len);
            }

            accepted.push(result);
            if in_order && repeat_last_refusal(&mut accepted, publish.events.len()) {
                break;
            }
        }

        let is_batch = publish.events.len() > 1;
        self.topics
            .note_publish(publish.topic, new_events, new_bytes, is_batch);
        self.record_outcome(scope, publish.deduplication.as_ref(), accepted)
    }

    /// Returns the outcome of an earlier request with this idempotency key, if there is one.
    fn earlier_outcome(
        &self,
        scope: KeyScope,
        deduplication: Option<&Deduplication>,
    ) -> Result<Option<Outcome>, Fault> {
        let Some(deduplication) = deduplication else {
            return Ok(None);
        };
        let earlier =
            Deduplications::lookup(&self.tables, self.state.time, scope, &deduplication.key)?;
        Ok(earlier.map(|earlier| earlier.map_or_else(Outcome::Refused, Outcome::Accepted)))
    }

    /// Builds the outcome of a request. With an idempotency key, adds the events that the service
    /// declined, and records the outcome.
    fn record_outcome(
        &mut self,
        scope: KeyScope,
        deduplication: Option<&Deduplication>,
        mut accepted: Vec<EventResult>,
    ) -> Result<Outcome, Fault> {
        if let Some(deduplication) = deduplication {
            accepted = merge_declined(accepted, &deduplication.declined);
            let once = EventDeduplication {
                key: deduplication.key,
                window_ms: deduplication.window_ms,
            };
            self.deduplications
                .record(&mut self.tables, &self.state, scope, &once, &accepted)?;
        }
        Ok(Outcome::Accepted(accepted))
    }

    /// Calls `accept`, unless the event's deduplication id is known. A duplicate gets the result of
    /// the original.
    pub(crate) fn accept_once(
        &mut self,
        scope: KeyScope,
        options: &EventOptions,
        accept: impl FnOnce(&mut Self) -> Result<EventResult, Fault>,
    ) -> Result<EventResult, Fault> {
        let Some(once) = &options.once else {
            return accept(self);
        };

        let earlier = Deduplications::lookup(&self.tables, self.state.time, scope, &once.key)?;
        let is_purged = self.release_if_purged(scope, once.key.key, earlier.is_some())?;
        if !is_purged && let Some(earlier) = earlier {
            let original = earlier
                .and_then(|results| results.into_iter().next().expect("a record has a result"));
            return Ok(original.map(|accepted| Accepted {
                is_duplicate: true,
                ..accepted
            }));
        }

        let result = accept(self)?;
        let results = std::slice::from_ref(&result);
        self.deduplications
            .record(&mut self.tables, &self.state, scope, once, results)?;
        Ok(result)
    }

    /// Refuses plans that are not for the revision that this group has adopted, or that name a
    /// queue that it does not know yet. A changed subscription therefore applies to exactly the
    /// events after the log entry that adopts it.
    pub(crate) fn refusal_if_stale<'a>(
        &self,
        revisions: RangeInclusive<Revision>,
        mut deliveries: impl Iterator<Item = &'a Delivery>,
        elsewhere: &RemoteTargets,
    ) -> Option<Refusal> {
        let is_known = |id| {
            self.queues.get(id).is_some()
                || elsewhere.queue(id).is_some()
                || self.moves.forward_to(id).is_some()
        };
        let is_stale = !revisions.contains(&self.state.revision)
            || elsewhere.groups().contains(&self.group)
            || deliveries.any(|delivery| !is_known(delivery.target()));
        is_stale.then_some(Refusal::StalePlan(self.state.revision))
    }

    /// Accepts one event with all of its deliveries and parks, or refuses it as a whole.
    fn accept(
        &mut self,
        publish: &Publish,
        event: &Routed,
        payloads: &[PayloadRef],
        mode: BatchMode<'_>,
    ) -> Result<EventResult, Fault> {
        let planned = PlannedEvent::published(publish, event);
        let plan = self.split_new_event(planned);
        if !mode.is_whole()
            && let Err(refusal) = self.check_fits(&plan)
        {
            return Ok(Err(refusal));
        }
        self.accept_plan(planned, &plan, payloads)
    }

    /// Splits the plan of a new event into its local and remote parts.
    pub(crate) fn split_new_event<'a>(&self, planned: PlannedEvent<'a>) -> SplitPlan<'a> {
        let delay_ms = planned
            .event
            .options
            .group_delay_ms(self.state.time, self.state.sync);
        let retained = planned.topic.and_then(|topic| {
            let sequence = self.topics.next_retained(topic)?;
            Some(Origin { topic, sequence })
        });
        SplitPlan::new(planned.plan(), EnqueueReason::New, delay_ms, retained)
    }

    /// Accepts an event whose plan fits. An event without a topic gets its delivery's sequence.
    pub(crate) fn accept_plan(
        &mut self,
        planned: PlannedEvent<'_>,
        plan: &SplitPlan<'_>,
        payloads: &[PayloadRef],
    ) -> Result<EventResult, Fault> {
        let PlannedEvent { topic, event, .. } = planned;
        // Retain first, because a full `drop_oldest` queue may drop entries of this same event.
        self.retain_all(event, payloads, plan.is_retained())?;

        let sequences = self.execute(plan, planned.revision, payloads)?;
        let sequence = match topic {
            Some(topic) => {
                let decisions =
                    sequences.into_decisions(&event.decisions, planned.plan(), self.state.revision);
                let payload = payload_at(payloads, 0)?;
                let at = self.state.time;
                self.topics
                    .accept(topic, at, payload, event, decisions, self.format)
            }
            None => sequences.first_entry(),
        };

        let stamp = match (topic, event.deliveries.first()) {
            (None, Some(delivery)) => delivery.marks.stamp,
            _ => Stamp::default(),
        };
        Ok(Ok(Accepted {
            sequence,
            deliveries: count(event.deliveries.len()),
            is_duplicate: false,
            stamp,
        }))
    }

    /// Counts the references to an event's payloads, including the topic's if it retains the event.
    /// Consecutive references to one payload, as in most fan-outs, are counted in one call.
    fn retain_all(
        &mut self,
        event: &Routed,
        payloads: &[PayloadRef],
        is_retained: bool,
    ) -> Result<(), Fault> {
        let delivered = event.deliveries.iter().map(|delivery| delivery.payload);
        let parked = event.parked.iter().map(|park| park.payload);
        // The topic retains the event as it was published, which is payload 0.
        let retained = is_retained.then_some(0).into_iter();

        let mut ordinals = retained.chain(delivered).chain(parked).peekable();
        while let Some(ordinal) = ordinals.next() {
            let mut references = 1;
            while ordinals.next_if_eq(&ordinal).is_some() {
                references += 1;
            }
            self.tables
                .retain(payload_at(payloads, ordinal)?, references);
        }
        Ok(())
    }

    /// Appends a delivery that fits, or forwards it if its queue has moved. Returns the entry's
    /// sequence, or 0 if it was forwarded.
    pub(crate) fn deliver(
        &mut self,
        delivery: &Delivery,
        payload: PayloadRef,
        intake: EnqueueReason,
    ) -> Result<u64, Fault> {
        if let Some(group) = self.moves.forward_to(delivery.target()) {
            self.fill_vacancy(delivery.target(), payload);
            let to = plan::remote_delivery(delivery, intake);
            self.send_to_group(group, payload, self.state.time, to);
            return Ok(0);
        }

        let arrival = Arrival {
            payload,
            delay_ms: delivery.delay_ms,
            letter: None,
            accepted_at: None,
            marks: delivery.marks,
            entrance: Entrance::Delivered,
            is_repair: intake.is_repair(),
        };
        self.enqueue(delivery.target(), arrival)
    }

    /// Accepts events for one queue. Each has one payload.
    pub(crate) fn send(
        &mut self,
        send: &Send,
        payloads: &[PayloadRef],
        mode: BatchMode<'_>,
    ) -> Result<Outcome, Fault> {
        if send.events.len() != payloads.len() {
            let reason = "it has not one payload for each event";
            return Err(Fault::new("apply a send", reason));
        }

        let Some(queue) = self.queues.get(send.queue) else {
            return Ok(self.refuse_queue(send.queue));
        };
        if queue.is_closed_to_entries() {
            return Ok(refuse_closed(send.queue));
        }
        // The sender chose this partition by the number of partitions that it knew.
        let partitions = queue
            .rules()
            .partition
            .as_ref()
            .map(|partition| partition.count());
        if partitions != send.partitions {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }

        let scope = KeyScope::Queue(send.queue);
        if let Some(outcome) = self.earlier_outcome(scope, send.deduplication.as_ref())? {
            return Ok(outcome);
        }

        if mode.checks_capacity_first()
            && let Some(refusal) = self.refusal_of_whole_send(send)?
        {
            let refused = vec![Err(refusal); payloads.len()];
            return self.record_outcome(scope, send.deduplication.as_ref(), refused);
        }

        let is_batch = payloads.len() > 1;
        let in_order = match mode {
            BatchMode::Each | BatchMode::Whole { .. } => false,
            BatchMode::InOrder => true,
            // A partition may refuse an event that another partition owns, and accept the next one.
            BatchMode::Pulled(_) => send.partitions.is_none(),
        };

        let mut accepted = Vec::with_capacity(payloads.len());
        for (index, (options, payload)) in send.events.iter().zip(payloads).enumerate() {
            let mut arrival = Arrival {
                payload: *payload,
                delay_ms: options.group_delay_ms(self.state.time, self.state.sync),
                letter: None,
                accepted_at: None,
                marks: send.marks.get(index).copied().unwrap_or_default(),
                entrance: Entrance::Sent { is_batch },
                is_repair: false,
            };
            if let BatchMode::Pulled(pull) = mode {
                self.mark_pulled(&mut arrival, pull, index);
            }

            let result = self.accept_once(scope, options, |machine| {
                machine.send_one(send.queue, arrival, options, mode)
            })?;
            accepted.push(result);
            if in_order && repeat_last_refusal(&mut accepted, payloads.len()) {
                break;
            }
        }

        if accepted.iter().any(is_new)
            && let Some(queue) = self.queues.edit(send.queue)
        {
            queue.count_send(is_batch);
        }
        self.record_outcome(scope, send.deduplication.as_ref(), accepted)
    }

    /// Appends one event to a queue, unless it belongs to another partition or the queue is full.
    fn send_one(
        &mut self,
        id: QueueId,
        arrival: Arrival,
        options: &EventOptions,
        mode: BatchMode<'_>,
    ) -> Result<EventResult, Fault> {
        let queue = self.queues.edit(id);
        let queue = queue.expect("a send to an unknown queue was refused");

        let deduplication_key = options.once.map(|once| once.key);
        let key = partition::routing_key(queue.rules().kind, arrival.marks, deduplication_key);
        if let Some(key) = key
            && let Some(owner) = queue.redirect_partition(&self.tables, key)?
        {
            return Ok(Err(Refusal::OtherPartition(owner)));
        }

        let bytes = arrival.payload.len.into();
        let intake = if arrival.is_repair {
            EnqueueReason::Repair { bytes }
        } else {
            EnqueueReason::New
        };
        // A dead letter is never refused, and a whole request is not checked event by event.
        let has_limits = arrival.entrance != Entrance::DeadLetter && !mode.is_whole();
        if has_limits && !queue.vacancy().takes(intake, 1) {
            return Ok(Err(queue.full_refusal()));
        }

        let payload = arrival.payload;
        let stamp = arrival.marks.stamp;
        let sequence = queue.append(&mut self.tables, self.state.time, arrival)?;
        self.tables.retain(payload, 1);
        Ok(Ok(Accepted {
            sequence,
            deliveries: 1,
            is_duplicate: false,
            stamp,
        }))
    }
}

/// Returns whether an event was accepted, and is not a duplicate.
pub(crate) fn is_new(result: &EventResult) -> bool {
    result.as_ref().is_ok_and(|accepted| !accepted.is_duplicate)
}

pub(crate) fn count(len: usize) -> u32 {
    u32::try_from(len).expect("limits keep the deliveries of an event few")
}

/// If the last result is a refusal, repeats it until there are `count` results, and returns `true`.
fn repeat_last_refusal(results: &mut Vec<EventResult>, count: usize) -> bool {
    let Some(Err(refusal)) = results.last() else {
        return false;
    };
    results.resize(count, Err(refusal.clone()));
    true
}

//! Corrects whole events for the redo of a change. The service finds the differences, and the
//! machine checks that they still hold.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::command::{
    CorrectEvents, Delivery, EventCorrection, OutboxItem, OutboxTarget, Withhold,
};
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::{
    Decisions, EntryMetadata, Fault, Origin, Outcome, PayloadRef, QueueId, Refusal, Stamp, Tables,
};

use super::correction::{MessageState, needing_capacity};
use crate::Machine;
use crate::messaging::outbox::OutboxRow;
use crate::messaging::payloads::{payload_at, take_payloads};
use crate::messaging::plan::{Plan, SplitPlan};

impl Machine<dyn Tables> {
    pub(crate) fn withhold(&mut self, command: Withhold) -> Outcome {
        let until = (command.ms > 0).then(|| self.state.time.plus_ms(command.ms));
        let Some(queue) = self.queues.edit(command.queue) else {
            return self.refuse_queue(command.queue);
        };
        queue.withhold(until);
        Outcome::Closed(until)
    }

    pub(crate) fn correct_events(
        &mut self,
        command: &CorrectEvents,
        mut payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let deliveries = command.events.iter().flat_map(|event| &event.deliveries);
        let revisions = command.since..=command.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &command.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }
        if let Some(queue) = self.incomplete_queue(command) {
            return Ok(Outcome::Refused(Refusal::QueueMoving(queue.into())));
        }
        self.topics.write_pending(&mut self.tables);

        let mut results = Vec::new();
        let mut records = Vec::new();
        let mut last_payload = None;
        for event in &command.events {
            let own_payloads = take_payloads(&mut payloads, event.payloads)?;
            match self.correct_event(command, event, own_payloads)? {
                Ok((parts, payload)) => {
                    records.extend(parts.into_iter().map(|part| (event.sequence, part)));
                    results.push(CorrectionResult::Done);
                    last_payload = Some(payload);
                }
                Err(result) => results.push(result),
            }
            if let Some(CorrectionResult::Blocked(_)) = results.last() {
                break;
            }
        }

        // Each item of an outbox needs a payload, although an order ignores it.
        if let Some(payload) = last_payload {
            for order in command.orders.iter().flatten() {
                let to = OutboxTarget::Order(Box::new(order.clone()));
                self.apply_or_send(command, order.queue, to, payload)?;
            }
        }

        self.topics
            .replace_records(&mut self.tables, command.topic, self.state.time, records)?;
        Ok(Outcome::Corrected(results))
    }

    /// Returns a queue in which corrections need their places, while a move has yet to bring
    /// entries.
    fn incomplete_queue(&self, command: &CorrectEvents) -> Option<QueueId> {
        let ordered = command.orders.iter().flatten().map(|order| order.queue);
        let replacements = command.events.iter().flat_map(|event| {
            let indexes = event.in_place.iter().map(|(index, _)| *index);
            indexes.filter_map(|index| event.deliveries.get(index))
        });

        let mut ids = ordered.chain(replacements.map(Delivery::target));
        ids.find(|id| {
            self.queues
                .get(*id)
                .is_some_and(|queue| queue.awaits_entries())
        })
    }

    /// Corrects one event and returns the parts of its new record and its payload, or changes
    /// nothing.
    fn correct_event(
        &mut self,
        command: &CorrectEvents,
        event: &EventCorrection,
        own_payloads: &[PayloadRef],
    ) -> Result<Result<(Vec<Decisions>, PayloadRef), CorrectionResult>, Fault> {
        let stored = match self.check_correction(command, event)? {
            Ok(stored) => stored,
            Err(result) => return Ok(Err(result)),
        };
        let payloads = [&[stored.payload], own_payloads].concat();
        let intake = self.intake_for_repair(&payloads);

        // Those that take the place of a wrong message are not appended, and need no capacity.
        let in_place = BTreeMap::from_iter(event.in_place.iter().copied());
        let mut replacements = Vec::new();
        let mut appended = Vec::new();
        let mut record_indexes: Vec<usize> = Vec::new();
        for (index, mut delivery) in event.deliveries.iter().copied().enumerate() {
            if command.orders.is_some() {
                let due = delivery.delay_ms.map(|ms| stored.accepted_at.plus_ms(ms));
                delivery.delay_ms = due.map(|due| due.since(self.state.time));
                delivery.marks.stamp = Stamp::Corrected(stored.accepted_at);
            }
            if let Some(sequence) = in_place.get(&index) {
                replacements.push((delivery, *sequence));
            } else {
                appended.push(delivery);
                record_indexes.extend(event.entries.get(index));
            }
        }

        let plan = Plan {
            deliveries: &appended,
            parked: &[],
            revision: command.revision,
            elsewhere: &command.elsewhere,
        };
        let retracted = BTreeSet::from_iter(event.retracted.iter().copied());
        let freed = retracted.iter().chain(&event.replaced).copied();
        let growth = Plan {
            deliveries: &needing_capacity(appended.clone(), freed),
            ..plan
        };
        if let Err(refusal) = self.check_fits(&SplitPlan::new(growth, intake, None, None)) {
            return Ok(Err(CorrectionResult::Blocked(refusal)));
        }

        self.retract_waiting(retracted.into_iter())?;
        self.unpark_corrected(event)?;

        let origin = Origin {
            topic: command.topic,
            sequence: event.sequence,
        };
        for (delivery, replaces) in replacements {
            let to = replacement(&delivery, replaces).with_origin(origin);
            let payload = payload_at(&payloads, delivery.payload)?;
            self.apply_or_send(command, delivery.target(), to, payload)?;
        }

        let split = SplitPlan::new(plan, intake, None, Some(origin));
        let sent = self.retain_and_execute(plan, &split, &payloads)?;
        let sent_entries = record_indexes.into_iter().zip(sent.entries(plan));
        Ok(Ok((
            new_record(command, event, sent_entries),
            stored.payload,
        )))
    }

    /// Returns the event, if its record and its wrong messages in this group are as expected.
    fn check_correction(
        &self,
        command: &CorrectEvents,
        event: &EventCorrection,
    ) -> Result<Result<RetainedEventRef, CorrectionResult>, Fault> {
        let stale = CorrectionResult::Blocked(Refusal::StalePlan(self.state.revision));
        let mut stored = self
            .topics
            .records(&self.tables, command.topic, event.sequence, 1)?;
        let Some(stored) = stored.pop_if(|stored| {
            let is_retained = stored.event.sequence == event.sequence && !stored.event.is_erased();
            is_retained && stored.decisions == event.expected
        }) else {
            return Ok(Err(stale));
        };

        let mut wrong = BTreeSet::from_iter(event.retracted.iter().copied());
        for &(index, sequence) in &event.in_place {
            let queue = event.deliveries.get(index).map(Delivery::target);
            if let Some(queue) = queue
                && command.elsewhere.queue(queue).is_none()
            {
                wrong.insert((queue, sequence));
            }
        }

        for (queue, sequence) in wrong {
            match self.state_at(queue, sequence)? {
                Ok(MessageState::Waiting(..)) => {}
                Ok(MessageState::Leased | MessageState::Gone) => {
                    return Ok(Err(CorrectionResult::Consumed));
                }
                Ok(_) => return Ok(Err(stale)),
                Err(refusal) => return Ok(Err(CorrectionResult::Blocked(refusal))),
            }
        }
        if !self.can_replace_all(command, event)? {
            return Ok(Err(CorrectionResult::Consumed));
        }
        Ok(Ok(stored.event))
    }

    /// Whether each correction for this group would get the place that it names. Otherwise it would
    /// be appended, and the wrong message would stay.
    fn can_replace_all(
        &self,
        command: &CorrectEvents,
        event: &EventCorrection,
    ) -> Result<bool, Fault> {
        let origin = Some(Origin {
            topic: command.topic,
            sequence: event.sequence,
        });
        for &(index, sequence) in &event.in_place {
            if let Some(delivery) = event.deliveries.get(index)
                && command.elsewhere.queue(delivery.target()).is_none()
                && let Some(queue) = self.queues.get(delivery.target())
            {
                let marks = EntryMetadata {
                    origin,
                    ..delivery.marks
                };
                if queue
                    .find_replaceable(&self.tables, sequence, marks)?
                    .is_none()
                {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn unpark_corrected(&mut self, event: &EventCorrection) -> Result<(), Fault> {
        for &(list, sequence) in &event.unparked {
            if let Some(parked) = self.parked_event(list, sequence)? {
                self.parked.unpark(&mut self.tables, list, sequence);
                self.tables.release(parked.payload, 1);
                self.parked.advance(&self.tables, list)?;
            }
        }
        Ok(())
    }

    /// Applies an item to a queue of this group, or sends it to the group of the queue.
    fn apply_or_send(
        &mut self,
        command: &CorrectEvents,
        queue: QueueId,
        to: OutboxTarget,
        payload: PayloadRef,
    ) -> Result<(), Fault> {
        let accepted_at = self.state.time;
        let Some(group) = command.elsewhere.queue(queue) else {
            let item = OutboxItem {
                payload: 0,
                accepted_at,
                to,
            };
            return self.apply_delivery(item, payload).map(drop);
        };

        self.tables.retain(payload, 1);
        let outgoing = OutboxRow {
            payload,
            revision: command.revision,
            accepted_at,
            to,
        };
        self.outboxes.push(&mut self.tables, group, &outgoing);
        Ok(())
    }
}

/// Returns the parts of an event's new record, with each sent message at its index.
fn new_record(
    command: &CorrectEvents,
    event: &EventCorrection,
    sent: impl Iterator<Item = (usize, (QueueId, u64))>,
) -> Vec<Decisions> {
    let mut parts = vec![event.record.clone()];
    for (sequence, part) in &command.later {
        if *sequence == event.sequence {
            parts.push(part.clone());
        }
    }

    let mut recorded = Vec::from_iter(parts.iter_mut().flat_map(|part| &mut part.entries));
    for (index, entry) in sent {
        if let Some(recorded) = recorded.get_mut(index) {
            **recorded = entry;
        }
    }
    parts
}

fn replacement(delivery: &Delivery, replaces: u64) -> OutboxTarget {
    OutboxTarget::Replacement {
        queue: delivery.target(),
        delay_ms: delivery.delay_ms,
        marks: delivery.marks,
        replaces,
    }
}

//! Redos, which correct the deliveries that a subscription made for past events, in steps.
//!
//! An event's *delivery record* lists the messages that it was delivered as. A recorded message is
//! *wrong* if the new plan lacks it, and is *retracted* (deleted) if it still waits in its queue.
//! The service retracts messages in other groups, after which the redo *revisits* the event.

mod change;
mod correction;
pub(crate) mod record;

use millrace_model::jobs::cursor::BlockReason;
use millrace_model::jobs::job::JobState;
use millrace_model::log::command::{
    Delivery, MessageLocation, Park, Redo, Replanned, StartRedo, StopRedo,
};
use millrace_model::log::delivered::{Difference, RecordedDelivery};
use millrace_model::log::query::DeliveryRecordQuery;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::messaging::exit::Exit;
use millrace_model::rollout::redo::{RedoCounts, RedoTask};
use millrace_model::{
    Decisions, Fault, Feature, Origin, Outcome, PayloadRef, QueueId, Refusal, SubscriptionId,
    Tables, TopicId, limit,
};

use crate::Machine;
use crate::jobs::cursor::to_block_reason;
use crate::messaging::payloads::take_payloads;
use crate::messaging::plan::{Plan, SplitPlan};
use crate::queue::Entry;
use crate::storage::keys;
use correction::{Correction, MessageState, needing_capacity};
use record::LastRedo;

/// The result of one event.
#[derive(Default)]
struct EventOutcome {
    /// The event's new delivery record, if it has changed.
    decisions: Option<Decisions>,
    /// Whether the redo must return to the event, for its messages in other groups.
    needs_revisit: bool,
}

/// The result of comparing an event's recorded deliveries with its new plan.
enum Comparison<'r> {
    /// The deliveries are right, or the event is no longer retained.
    Right,
    /// The plugin fails on the event.
    Fails(&'r Park),
    /// The event's deliveries are not fully known.
    Unknown,
    Wrong(Box<Correction<'r>>),
    /// A wrong message was already consumed, and the redo skips such events.
    Consumed(Box<Correction<'r>>),
    /// A queue of the event is moving.
    Blocked(Refusal),
}

impl Comparison<'_> {
    /// Counts an event that stays unchanged.
    fn count(&self, counts: &mut RedoCounts) {
        match self {
            Self::Fails(park) => counts.fail(BlockReason {
                code: park.code.clone(),
                detail: park.detail.clone(),
                plugin: park.plugin.clone(),
            }),
            Self::Unknown => counts.passed_over += 1,
            Self::Consumed(correction) => correction.count_skipped(counts),
            Self::Right | Self::Wrong(_) | Self::Blocked(_) => {}
        }
    }
}

impl Machine<dyn Tables> {
    /// Starts a redo, unless the subscription has a running one.
    pub(crate) fn start_redo(&mut self, start: StartRedo) -> Result<Outcome, Fault> {
        let id = start.subscription;
        let deleted_key = keys::numbered(keys::DELETED_SUBSCRIPTION, id.0);
        if self.tables.get(&deleted_key)?.is_some() {
            let refusal = Refusal::SubscriptionNotFound(id.to_string());
            return Ok(Outcome::Refused(refusal));
        }

        let previous = self.redos.get(id).and_then(|last| last.0.as_ref());
        if let Some(running) = previous.filter(|task| task.is_running()) {
            return Ok(Outcome::Refused(Refusal::RedoRunning(running.id)));
        }

        let task = RedoTask {
            id: previous.map_or(1, |task| task.id + 1),
            topic: start.topic,
            pipeline: start.pipeline,
            mode: start.mode,
            from: start.from.max(1),
            to: start.to.max(start.from),
            next: start.from.max(1),
            found: RedoCounts::default(),
            obstacle: None,
            started_at: self.state.time,
            ended_at: None,
            state: JobState::Running,
        };
        Ok(self.store_redo(id, task))
    }

    /// Cancels a redo, or marks it as failed.
    pub(crate) fn stop_redo(&mut self, stop: StopRedo) -> Outcome {
        let last = self.redos.get(stop.subscription);
        let task = last.and_then(|last| last.0.clone());
        let Some(mut task) = task.filter(|task| stop.id.is_none_or(|id| id == task.id)) else {
            return Outcome::Refused(Refusal::RedoNotFound);
        };
        if task.is_running() {
            let state = if stop.failure.is_none() {
                JobState::Cancelled
            } else {
                JobState::Failed
            };
            task.obstacle = stop.failure;
            task.end(self.state.time, state);
        }
        self.store_redo(stop.subscription, task)
    }

    /// Returns the last redo of a subscription, or with `None` all running redos.
    pub(crate) fn last_redos(
        &self,
        subscription: Option<SubscriptionId>,
    ) -> Vec<(SubscriptionId, RedoTask)> {
        let tasks = self.redos.iter().filter_map(|(id, last)| {
            let task = last.0.as_ref()?;
            let is_selected = subscription.map_or(task.is_running(), |selected| selected == id);
            let is_moving = self.topic_moves.phase_of(id).is_some();
            (is_selected && !is_moving).then(|| (id, task.clone()))
        });
        tasks.collect()
    }

    fn store_redo(&mut self, id: SubscriptionId, task: RedoTask) -> Outcome {
        *self.redos.edit(id) = LastRedo(Some(task.clone()));
        Outcome::Redo(Box::new(task))
    }

    /// Corrects the deliveries of the next events, up to the first event that does not fit. Later
    /// events are handled only if they have messages in other groups. A step that was planned for
    /// another position is refused, so nothing happens twice after a change of leader.
    pub(crate) fn redo(&mut self, redo: &Redo, payloads: &[PayloadRef]) -> Result<Outcome, Fault> {
        let deliveries = redo.events.iter().flat_map(|event| &event.deliveries);
        let revisions = redo.since..=redo.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &redo.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }

        let last = self.redos.get(redo.subscription);
        let mut task = match last.and_then(LastRedo::running) {
            Some(task) if task.id == redo.id && task.next == redo.next => task.clone(),
            _ => return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision))),
        };

        // Assume that the whole step succeeds. An event that must be revisited corrects this below.
        self.topics.write_pending(&mut self.tables);
        let first_retained = self.topics.first(task.topic);
        let counts_before = task.found.clone();
        task.next = redo.upto.clamp(redo.next - 1, task.to) + 1;
        // Count the events of this step that retention has dropped.
        task.found.gone += first_retained.min(task.next).saturating_sub(redo.next);
        task.obstacle.clone_from(&redo.obstacle);
        for (queue, remote_counts) in &redo.away {
            task.found.add(*queue, remote_counts);
        }

        let mut remaining_payloads = payloads;
        let mut decided = Vec::new();
        let mut revisit_from = None;
        for event in &redo.events {
            let event_payloads = take_payloads(&mut remaining_payloads, event.payloads)?;
            if !(redo.next..=task.to).contains(&event.sequence) {
                continue;
            }

            match self.redo_event(
                redo,
                event,
                event_payloads,
                &mut task,
                revisit_from.is_some(),
            )? {
                Ok(outcome) => {
                    if let Some(decisions) = outcome.decisions {
                        decided.push((event.sequence, decisions));
                    }
                    if outcome.needs_revisit {
                        revisit_from.get_or_insert(event.sequence);
                    }
                }
                Err(refusal) if revisit_from.is_none() => {
                    revisit_from = Some(event.sequence);
                    task.obstacle = Some(to_block_reason(&refusal));
                }
                Err(_) => {}
            }
        }

        task.next = revisit_from.unwrap_or(task.next);
        if task.mode.is_dry() && revisit_from.is_some() {
            // A dry run repeats the whole step, so its counts must not be added twice.
            task.next = redo.next;
            task.found = counts_before;
        }
        if self.format.has(Feature::Repairs) {
            let passed = redo.next..task.next;
            task.found.passed_over +=
                self.topics
                    .count_cut_off(&self.tables, task.topic, redo.subscription, passed)?;
        }

        self.topics
            .add_decisions(&mut self.tables, task.topic, self.state.time, decided)?;
        self.parked.advance(&self.tables, redo.subscription)?;
        if task.next > task.to {
            task.end(self.state.time, JobState::Done);
        }
        Ok(self.store_redo(redo.subscription, task))
    }

    /// Corrects the deliveries of one event, or returns why it must wait. If the redo will return
    /// to the event anyway (`will_revisit`), it is handled now only if it has wrong messages in
    /// other groups, so that those are not searched for twice.
    fn redo_event(
        &mut self,
        redo: &Redo,
        event: &Replanned,
        event_payloads: &[PayloadRef],
        task: &mut RedoTask,
        will_revisit: bool,
    ) -> Result<Result<EventOutcome, Refusal>, Fault> {
        let correction = match self.compare(redo, event, task)? {
            Comparison::Wrong(correction) if correction.has_remote_messages() || !will_revisit => {
                correction
            }
            Comparison::Blocked(refusal) if !will_revisit => return Ok(Err(refusal)),
            comparison => {
                if !will_revisit {
                    comparison.count(&mut task.found);
                }
                return Ok(Ok(EventOutcome::default()));
            }
        };

        let needs_revisit = correction.needs_revisit();
        if task.mode.is_dry() {
            if !needs_revisit {
                correction.count(&mut task.found);
            }
            return Ok(Ok(EventOutcome {
                decisions: None,
                needs_revisit,
            }));
        }

        // Check the capacity before anything is retracted, so that a refusal changes nothing.
        let added_deliveries = needing_capacity(correction.missing(), correction.waiting());
        let payloads = [&[correction.payload], event_payloads].concat();
        let intake = self.intake_for_repair(&payloads);
        let split = SplitPlan::new(build_plan(redo, &added_deliveries), intake, None, None);
        if let Err(refusal) = self.check_fits(&split) {
            return Ok(Err(refusal));
        }

        correction.count(&mut task.found);
        self.retract(&correction)?;
        let sent_record = self.send_missing(&correction, task.topic, &payloads)?;

        let details = redo.details.as_ref();
        let redone_by = match details.and_then(|details| details.config_digest.as_ref()) {
            Some(digest) => format!("{}#{digest}", task.pipeline),
            None => task.pipeline.to_string(),
        };
        let decisions = Some(correction.decisions(redone_by, &sent_record));
        Ok(Ok(EventOutcome {
            decisions,
            needs_revisit,
        }))
    }

    /// Compares an event's recorded deliveries with its new plan.
    fn compare<'r>(
        &self,
        redo: &'r Redo,
        event: &'r Replanned,
        task: &RedoTask,
    ) -> Result<Comparison<'r>, Fault> {
        let mut parks = event.parked.iter();
        if let Some(park) = parks.find(|park| park.subscription == redo.subscription) {
            return Ok(Comparison::Fails(park));
        }

        let selection = DeliveryRecordQuery {
            topic: task.topic,
            subscription: redo.subscription,
            from: event.sequence,
            limit: 1,
        };
        let recorded = self
            .topics
            .subscription_outputs(&self.tables, &selection)?
            .events
            .pop();
        let recorded = recorded.filter(|(retained, _)| retained.sequence == event.sequence);
        let (Some((retained, outputs)), Some(decision)) = (recorded, event.decisions.first())
        else {
            return Ok(Comparison::Right);
        };

        let is_too_many = event.deliveries.len() > limit::DECISIONS_KEPT_MAX;
        if !outputs.is_complete() || !decision.topics.is_empty() || is_too_many {
            return Ok(Comparison::Unknown);
        }

        let record = outputs.messages();
        let planned = decision.planned(&event.deliveries);
        let difference = Difference::between(&record, &planned);
        let wrong_messages = difference.wrong.iter().map(|index| &record[*index]);
        let locations = locations_of(redo, event.sequence);
        let states = match self.message_states(wrong_messages, locations, task.mode.is_dry())? {
            Ok(states) => states,
            Err(refusal) => return Ok(Comparison::Blocked(refusal)),
        };

        let correction = Correction {
            redo,
            event,
            payload: retained.payload,
            parked: self.parked_slot(redo.subscription, outputs.parked)?,
            outputs,
            record,
            planned,
            difference,
            states,
            keeps_record: self.format.has(Feature::DeliveryRecord),
            mode: task.mode,
        };

        Ok(if !correction.is_needed() {
            Comparison::Right
        } else if task.mode.options().is_waiting_only && correction.is_consumed() {
            Comparison::Consumed(Box::new(correction))
        } else {
            Comparison::Wrong(Box::new(correction))
        })
    }

    /// Returns the sequence and payload of the event in the parked list, if it is still there.
    fn parked_slot(
        &self,
        subscription: SubscriptionId,
        sequence: Option<u64>,
    ) -> Result<Option<(u64, PayloadRef)>, Fault> {
        let Some(sequence) = sequence else {
            return Ok(None);
        };
        let parked = self.parked_event(subscription, sequence)?;
        Ok(parked.map(|parked| (sequence, parked.payload)))
    }

    /// Finds the state of each wrong message of an event. Refuses while a queue is moving here.
    fn message_states<'m>(
        &self,
        wrong: impl Iterator<Item = &'m RecordedDelivery>,
        mut locations: Vec<MessageLocation>,
        is_dry: bool,
    ) -> Result<Result<Vec<MessageState>, Refusal>, Fault> {
        let mut states = Vec::new();
        for message in wrong {
            let mut state = if message.detail.status == RecordedStatus::Retracting && !is_dry {
                Ok(MessageState::Remote)
            } else if self.format.has(Feature::DeliveryRecord) {
                let recorded = (message.queue, message.sequence, message.content_hash);
                let index = locations
                    .iter()
                    .position(|location| location.recorded == recorded);
                self.located_state(message, index.map(|index| locations.remove(index)))?
            } else {
                self.state_at(message.queue, message.sequence)?
            };

            // Two equal messages may have been matched to the same entry.
            if matches!(state, Ok(state @ MessageState::Waiting(..)) if states.contains(&state)) {
                state = Ok(MessageState::Gone);
            }
            match state {
                Ok(state) => states.push(state),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Ok(states))
    }

    /// Finds the state of a message at its recorded sequence, or else where the service found it.
    fn located_state(
        &self,
        message: &RecordedDelivery,
        located: Option<MessageLocation>,
    ) -> Result<Result<MessageState, Refusal>, Fault> {
        let recorded = self.state_at(message.queue, message.sequence)?;
        if !matches!(recorded, Ok(MessageState::Gone | MessageState::Remote)) {
            return Ok(recorded);
        }

        let Some(located) = located else {
            return Ok(Ok(MessageState::Gone));
        };
        let MessageLocation {
            queue, sequence, ..
        } = located;
        if self.queues.get(queue).is_none() {
            return Ok(Ok(MessageState::WaitingRemotely(queue, sequence)));
        }
        self.state_at(queue, sequence)
    }

    /// Finds the state of an entry. A record has sequence 0 for a delivery to another group.
    fn state_at(&self, id: QueueId, sequence: u64) -> Result<Result<MessageState, Refusal>, Fault> {
        let has_moved = || self.moves.forward_to(id).is_some() || self.moves.is_elsewhere(id);
        let state_of = |entry: Option<Entry>| match entry {
            None => MessageState::Gone,
            Some(entry) if entry.lease.is_some() => MessageState::Leased,
            Some(_) => MessageState::Waiting(id, sequence),
        };
        Ok(match self.queues.get(id) {
            Some(queue) if sequence > 0 => queue.find(&self.tables, sequence)?.map(state_of),
            // The queue was deleted, since a queue that has moved leaves a record.
            None if sequence > 0 && !has_moved() => Ok(MessageState::Gone),
            _ => Ok(MessageState::Remote),
        })
    }

    /// Deletes messages that are known to wait in this group.
    fn retract_waiting(
        &mut self,
        messages: impl Iterator<Item = (QueueId, u64)>,
    ) -> Result<(), Fault> {
        for (id, sequence) in messages {
            let queue = self.queues.edit(id).expect("the queue is local");
            let result = queue.cancel(&mut self.tables, sequence, false, Exit::Retracted)?;
            assert_eq!(result, Ok(true), "entry {sequence} of queue {id} waits");
        }
        Ok(())
    }

    /// Deletes an event's wrong deliveries that are still waiting, and unparks the event.
    fn retract(&mut self, correction: &Correction<'_>) -> Result<(), Fault> {
        self.retract_waiting(correction.waiting())?;
        if let Some((sequence, payload)) = correction.parked {
            let list = correction.redo.subscription;
            self.parked.unpark(&mut self.tables, list, sequence);
            self.tables.release(payload, 1);
        }
        Ok(())
    }

    /// Makes an event's missing deliveries, and returns their record.
    fn send_missing(
        &mut self,
        correction: &Correction<'_>,
        topic: TopicId,
        payloads: &[PayloadRef],
    ) -> Result<Decisions, Fault> {
        let redo = correction.redo;
        let missing = correction.missing();
        let plan = build_plan(redo, &missing);
        let sequence = correction.event.sequence;
        let origin = Origin { topic, sequence };
        let split = SplitPlan::new(plan, self.intake_for_repair(payloads), None, Some(origin));
        let sequences = self.retain_and_execute(plan, &split, payloads)?;
        Ok(sequences.into_decisions(&correction.event.decisions, plan, self.state.revision))
    }
}

fn build_plan<'a>(redo: &'a Redo, deliveries: &'a [Delivery]) -> Plan<'a> {
    Plan {
        deliveries,
        parked: &[],
        revision: redo.revision,
        elsewhere: &redo.elsewhere,
    }
}

/// Returns where the service found the wrong messages of an event.
fn locations_of(redo: &Redo, event: u64) -> Vec<MessageLocation> {
    let locations = redo
        .details
        .as_ref()
        .map_or(&[][..], |details| &details.located);
    let start = locations.partition_point(|location| location.event < event);
    let from_event = locations[start..].iter();
    from_event
        .take_while(|location| location.event == event)
        .copied()
        .collect()
}

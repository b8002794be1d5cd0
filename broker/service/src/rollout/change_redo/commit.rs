//! Finds the wrong messages of a page in their queues, and commits the corrections.

mod remote;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::log::command::{CorrectEvents, EventCorrection};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::rollout::change::{ChangeRedoStep, RedoneQueue};
use millrace_model::{Event, Plan, Proposal, Query, QueueId, QueueKind, Refusal};

use self::remote::Remote;
use super::parts::{Difference, Missing, Skip};
use super::record::{self, Entry};
use super::scope::Scope;
use crate::messaging::cross_group;
use crate::messaging::publish::late_delivery_error;
use crate::rollout::wrong_messages::{Search, WrongMessage, WrongMessages};
use crate::{Rollout, ServiceError};

/// The most events of one page. Other commands of the group wait while its corrections are applied.
const PAGE_EVENTS: u32 = 256;

/// How often an event is tried while consumers take its wrong messages.
const ATTEMPTS_MAX: usize = 3;

pub(super) struct Examined {
    pub(super) record: EventRecord,
    pub(super) event: Event,
    /// `Ok(None)` if the event is right.
    pub(super) result: Result<Option<Difference>, Skip>,
}

/// A correction that is ready to commit.
struct Prepared {
    command: EventCorrection,
    payloads: Vec<Bytes>,
    /// The wrong messages that wait in other groups.
    remote: Vec<(QueueId, u64)>,
    /// Whether a wrong message could not be retracted.
    is_repeated: bool,
    /// Why a part of the event stays as it is, if one does.
    left: Option<Skip>,
}

#[derive(Clone, Copy)]
pub(super) struct Writer<'w> {
    pub(super) rollout: Rollout<'w>,
    pub(super) scope: &'w Scope,
    pub(super) topic: &'w Topic,
}

impl Writer<'_> {
    /// Corrects and counts events. Returns the first that must be tried again, and why.
    pub(super) async fn correct(
        self,
        examined: Vec<Examined>,
        search: &mut Search,
        step: &mut ChangeRedoStep,
    ) -> Result<Option<(u64, ServiceError)>, ServiceError> {
        let mut remote = Remote::default();
        let result = self.correct_all(&examined, search, &mut remote, step).await;

        // If a commit may still take effect, its wrong messages stay withheld for the retry.
        if matches!(result, Ok(None | Some((_, ServiceError::Refused(_))))) {
            self.release(&remote).await;
        }
        result
    }

    async fn correct_all(
        self,
        examined: &[Examined],
        search: &mut Search,
        remote: &mut Remote,
        step: &mut ChangeRedoStep,
    ) -> Result<Option<(u64, ServiceError)>, ServiceError> {
        for Examined { record, .. } in examined {
            if record::read(&record.decisions)
                .is_some_and(|entries| self.marks(&entries).next().is_some())
            {
                remote.marked.insert(record.event.sequence, Vec::new());
            }
        }

        // A consumer that wins the race for one message must not keep the other queues wrong.
        let mut pending = Vec::from_iter(examined);
        let counted_before = step.clone();
        let mut blocked = None;
        for _ in 0..ATTEMPTS_MAX {
            let Some(first) = pending
                .first()
                .map(|examined| examined.record.event.sequence)
            else {
                break;
            };
            match self.attempt(&mut pending, search, remote, step).await {
                Ok(obstacle) => blocked = obstacle.or(blocked),
                Err(error) => {
                    blocked = Some((first, error));
                    pending.clear();
                }
            }
        }
        step.consumed += pending.len() as u64;
        step.events += pending.len() as u64;

        while !self.scope.request.dry_run
            && let Some(&first) = remote.marked.keys().next()
        {
            if let Err(error) = self.retract_marked(first, remote, step).await {
                // The whole page is examined again.
                step.forget_unchanged_since(counted_before);
                return Ok(Some((examined[0].record.event.sequence, error)));
            }
        }
        Ok(blocked)
    }

    /// Commits the corrections of `pending`, and keeps those there that have lost to a consumer.
    async fn attempt(
        self,
        pending: &mut Vec<&Examined>,
        search: &mut Search,
        remote: &mut Remote,
        step: &mut ChangeRedoStep,
    ) -> Result<Option<(u64, ServiceError)>, ServiceError> {
        let mut wrong = self.find_wrong(pending, search).await?;
        self.withhold(&mut wrong, remote).await?;
        if wrong.iter().any(|message| message.waits_at.is_none()) {
            self.check_unchanged(pending).await?;
        }
        let wrong_by_event = BTreeMap::from_iter(
            wrong
                .chunk_by(|left, right| left.event == right.event)
                .map(|messages| (messages[0].event, messages)),
        );

        let mut outcomes = Vec::new();
        for examined in std::mem::take(pending) {
            let messages = wrong_by_event
                .get(&examined.record.event.sequence)
                .copied()
                .unwrap_or_default();
            let prepare = |difference| self.prepare(examined, difference, messages);
            let outcome = examined
                .result
                .clone()
                .and_then(|difference| difference.map(prepare).transpose());
            outcomes.push((examined, messages, outcome));
        }

        let prepared = Vec::from_iter(
            outcomes
                .iter()
                .filter_map(|(.., outcome)| outcome.as_ref().ok()?.as_ref()),
        );
        let mut commands = Vec::new();
        let mut payloads = Vec::new();
        for correction in prepared {
            commands.push(correction.command.clone());
            payloads.extend(correction.payloads.iter().cloned());
        }
        let mut results = self.commit(commands, payloads).await?.into_iter();

        for (examined, messages, outcome) in outcomes {
            let sequence = examined.record.event.sequence;
            let left = match outcome {
                Ok(None) => None,
                Err(why) => Some(why),
                Ok(Some(prepared)) => match results.next() {
                    Some(CorrectionResult::Done) => {
                        self.count(&prepared, step);
                        if !prepared.remote.is_empty() {
                            remote.marked.insert(sequence, prepared.remote);
                        }
                        prepared.left
                    }
                    Some(CorrectionResult::Consumed) if self.is_ordered(&prepared) => {
                        Some(Skip::Consumed)
                    }
                    Some(CorrectionResult::Consumed) => {
                        pending.push(examined);
                        continue;
                    }
                    Some(CorrectionResult::Blocked(refusal)) => {
                        return Ok(Some((sequence, refusal.into())));
                    }
                    None => return Err(ServiceError::bug("a correction has no result")),
                },
            };
            self.count_left(left, messages, step);
        }
        Ok(None)
    }

    /// Fails if another redo has been at these events, whose messages would look consumed.
    async fn check_unchanged(self, examined: &[&Examined]) -> Result<(), ServiceError> {
        let seen = BTreeMap::from_iter(
            examined
                .iter()
                .map(|examined| (examined.record.event.sequence, &examined.record)),
        );
        let records = self.records(examined[0].record.event.sequence).await?;

        if records.iter().any(|latest| {
            seen.get(&latest.event.sequence)
                .is_some_and(|earlier| earlier.decisions != latest.decisions)
        }) {
            return Err(Refusal::StalePlan(self.scope.catalog.revision).into());
        }
        Ok(())
    }

    /// Reads the records of a page.
    pub(super) async fn records(self, from: u64) -> Result<Vec<EventRecord>, ServiceError> {
        let query = Query::Records {
            topic: self.topic.id,
            from,
            limit: PAGE_EVENTS,
        };
        Ok(self.rollout.context.read(self.topic.group, query).await??)
    }

    /// Returns whether a second attempt would put a message behind those of later events.
    fn is_ordered(self, prepared: &Prepared) -> bool {
        let mut queues = prepared
            .command
            .deliveries
            .iter()
            .filter_map(|delivery| self.scope.catalog.queue(delivery.queue));
        queues.any(|queue| queue.settings.config.kind == QueueKind::Fifo)
    }

    /// Returns why a wrong message cannot be retracted, if it cannot.
    fn obstacle(self, wrong: &WrongMessage) -> Option<Skip> {
        match wrong.waits_at {
            Some(_) => None,
            None if wrong.is_unknown() => Some(Skip::Unknown(UnknownReason::SearchIncomplete)),
            None if self.scope.catalog.queue(wrong.message.queue).is_none() => {
                Some(Skip::Unknown(UnknownReason::QueueDeleted))
            }
            None => Some(Skip::Consumed),
        }
    }

    fn count_left(self, left: Option<Skip>, found: &[WrongMessage], step: &mut ChangeRedoStep) {
        step.events += 1;
        match left {
            None => {}
            Some(Skip::Fails) => step.failed += 1,
            Some(Skip::Consumed) => step.consumed += 1,
            Some(Skip::Unknown(reason)) => step.unknown.add(reason, 1),
        }

        for wrong in found
            .iter()
            .filter(|wrong| matches!(self.obstacle(wrong), Some(Skip::Consumed)))
        {
            self.row(step, wrong.message.queue).consumed += 1;
        }
    }

    /// Searches for all wrong messages, and returns them in order.
    async fn find_wrong(
        self,
        examined: &[&Examined],
        search: &mut Search,
    ) -> Result<Vec<WrongMessage>, ServiceError> {
        let mut wrong = WrongMessages::default();
        for Examined {
            record,
            event,
            result,
        } in examined
        {
            if let Ok(Some(difference)) = result {
                wrong.add_recorded(
                    record,
                    event,
                    difference.wrong.iter().map(|(_, message)| *message),
                );
            }
        }
        self.rollout
            .find_waiting(&self.scope.catalog, None, &mut wrong, search)
            .await?;
        Ok(wrong.all)
    }

    fn prepare(
        self,
        examined: &Examined,
        mut difference: Difference,
        wrong_messages: &[WrongMessage],
    ) -> Result<Prepared, Skip> {
        let catalog = &self.scope.catalog;
        let stored = &examined.record;
        if !self.scope.request.include_consumed {
            for wrong in wrong_messages {
                if let Some(why) = self.obstacle(wrong) {
                    difference.leave(&BTreeSet::from([wrong.message.queue]), why)?;
                }
            }
        }
        let corrected = difference.growth();
        let to_correct = wrong_messages
            .iter()
            .filter(|wrong| corrected.contains_key(&wrong.message.queue));

        let mut command = EventCorrection::default();
        let mut remote = Vec::new();
        let mut is_repeated = false;

        for ((author, message), wrong) in std::mem::take(&mut difference.wrong)
            .into_iter()
            .zip(to_correct)
        {
            match wrong.waits_at {
                Some(place) if catalog.placement.queue(place.0) == self.topic.group => {
                    command.retracted.push(place);
                }
                Some((queue, sequence)) => {
                    remote.push((queue, sequence));
                    difference.keep(
                        author,
                        RecordedDelivery {
                            queue,
                            sequence,
                            ..message.with_status(RecordedStatus::Retracting)
                        },
                    );
                }
                None => {
                    is_repeated = !difference.missing.is_empty();
                    difference.keep(author, message.with_status(RecordedStatus::Superseded));
                }
            }
        }

        let (plan, entries) = self.plan_missing(&mut difference, &examined.event);
        if late_delivery_error(catalog, &plan, None).is_some() {
            return Err(Skip::Fails);
        }

        let command = EventCorrection {
            sequence: stored.event.sequence,
            record: record::write(difference.entries, &stored.decisions, catalog.revision),
            expected: stored.decisions.clone(),
            payloads: plan.bodies.len() as u32,
            entries,
            deliveries: plan.deliveries,
            replaced: remote
                .iter()
                .copied()
                .filter(|(queue, _)| self.may_overfill(*queue))
                .collect(),
            unparked: difference.unparked,
            ..command
        };
        Ok(Prepared {
            command,
            payloads: plan.bodies,
            remote,
            is_repeated,
            left: difference.left,
        })
    }

    /// Returns the missing deliveries with their bodies, and the index of each in the new record.
    fn plan_missing(self, difference: &mut Difference, event: &Event) -> (Plan, Vec<usize>) {
        let mut plan = Plan::default();
        let mut indexes = Vec::new();
        for mut missing in std::mem::take(&mut difference.missing) {
            let (entry, index) = missing.place;
            self.avoid_repeated_id(&mut difference.entries[entry], &mut missing, event);
            let earlier: usize = difference.entries[..entry]
                .iter()
                .map(|entry| entry.messages.len())
                .sum();
            indexes.push(earlier + index);

            // Several queues often get the same body. Payloads count the bodies from 1.
            missing.delivery.payload = missing.body.map_or(0, |body| {
                let existing = plan
                    .bodies
                    .iter()
                    .position(|other| other.as_ptr() == body.as_ptr());
                if let Some(index) = existing {
                    return (index + 1) as u32;
                }
                plan.bodies.push(body);
                plan.bodies.len() as u32
            });
            plan.deliveries.push(missing.delivery);
        }
        (plan, indexes)
    }

    /// The id of an output depends on its position. So a missing one can have the id of another
    /// that stays, and a consumer would drop it as a duplicate.
    fn avoid_repeated_id(self, entry: &mut Entry, missing: &mut Missing, event: &Event) {
        let index = missing.place.1;
        let message = entry.messages[index];
        let same_id = entry.messages.iter().filter(|other| {
            other.is_current()
                && other.queue == message.queue
                && other.detail.piece == message.detail.piece
        });
        let repeats_id = message.detail.piece > 0 && same_id.count() > 1;

        if repeats_id
            && let Some(body) = &missing.body
            && let Ok(mut renamed) = Event::from_stored(body.clone())
        {
            let author = self.scope.affected[&entry.author()].path();
            renamed.id = format!(
                "{}#{author}/change{}-{}",
                event.id,
                self.scope.change.number,
                index + 1
            );
            renamed.text = None;
            missing.body = Some(renamed.stored());
            entry.messages[index].detail.piece = u32::MAX;
        }
    }

    async fn commit(
        self,
        events: Vec<EventCorrection>,
        payloads: Vec<Bytes>,
    ) -> Result<Vec<CorrectionResult>, ServiceError> {
        if self.scope.request.dry_run || events.is_empty() {
            return Ok(vec![CorrectionResult::Done; events.len()]);
        }

        let catalog = &self.scope.catalog;
        let no_parks = Vec::new();
        let plans = events.iter().map(|event| (&event.deliveries, &no_parks));
        let topics = BTreeSet::from_iter(self.scope.sides.names.values().map(|name| &name.topic));
        let routes = topics
            .into_iter()
            .filter_map(|name| catalog.topics.get(name));
        let command = CorrectEvents {
            topic: self.topic.id,
            revision: catalog.revision,
            since: routes
                .map(|route| route.since)
                .max()
                .unwrap_or(catalog.revision),
            elsewhere: cross_group::elsewhere(catalog, self.topic.group, plans),
            events,
        };
        Ok(self
            .rollout
            .context
            .commit(self.topic.group, Proposal { command, payloads })
            .await??)
    }

    fn count(self, prepared: &Prepared, step: &mut ChangeRedoStep) {
        let command = &prepared.command;
        step.changed += 1;
        if prepared.is_repeated {
            step.repeated += 1;
        }
        step.unparked += command.unparked.len() as u64;

        for delivery in &command.deliveries {
            self.row(step, delivery.queue).sent += 1;
        }
        for (queue, _) in &command.retracted {
            self.row(step, *queue).retracted += 1;
        }

        // A real redo counts the messages in other groups when it retracts them.
        if self.scope.request.dry_run {
            for (queue, _) in &prepared.remote {
                self.row(step, *queue).retracted += 1;
            }
        }
    }

    fn row(self, step: &mut ChangeRedoStep, queue: QueueId) -> &mut RedoneQueue {
        let queue = self
            .scope
            .catalog
            .whole_queue(queue)
            .expect("it was planned or found");
        step.queue(queue.name.short(self.scope.change.account).as_str())
    }
}

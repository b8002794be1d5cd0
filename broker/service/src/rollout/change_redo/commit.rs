//! Finds the wrong messages of a page in their queues, and commits the corrections.
//!
//! A message in another group is first marked in its event's record, together with the sending of
//! the right ones. Only then is it deleted. So an interruption loses nothing, and the next redo
//! finishes the deletion.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::try_join_all;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::log::command::{CorrectEvents, EventCorrection};
use millrace_model::log::delivered::Message;
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::decision::Status;
use millrace_model::rollout::change::{ChangeRedoStep, RedoneQueue};
use millrace_model::{Event, Plan, Proposal, Query, QueueId, limit};

use super::difference::{Difference, Missing, Skip};
use super::record::{self, Entry};
use super::scope::Scope;
use crate::messaging::cross_group;
use crate::messaging::publish::late_delivery_error;
use crate::rollout::wrong_messages::{Search, WrongMessage, WrongMessages};
use crate::{Rollout, ServiceError};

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
        let mut wrong = self.find_wrong(&examined, search).await?.into_iter();
        let mut marked = BTreeMap::new();
        let mut outcomes = Vec::new();
        for Examined {
            record,
            event,
            result,
        } in examined
        {
            let sequence = record.event.sequence;
            if record::read(&record.decisions)
                .is_some_and(|entries| self.marks(&entries).next().is_some())
            {
                marked.insert(sequence, Vec::new());
            }

            let prepare = |difference: Difference| {
                let own = Vec::from_iter(wrong.by_ref().take(difference.wrong.len()));
                self.prepare(record, &event, difference, &own)
            };
            outcomes.push((
                sequence,
                result.and_then(|difference| difference.map(prepare).transpose()),
            ));
        }

        let prepared = Vec::from_iter(
            outcomes
                .iter()
                .filter_map(|(_, outcome)| outcome.as_ref().ok()?.as_ref()),
        );
        let commands = prepared.iter().map(|one| one.command.clone()).collect();
        let payloads = prepared
            .iter()
            .flat_map(|one| one.payloads.clone())
            .collect();
        let mut results = self.commit(commands, payloads).await?.into_iter();

        let mut blocked = None;
        for (sequence, outcome) in outcomes {
            match outcome {
                Ok(None) => {}
                Ok(Some(prepared)) => match results.next() {
                    Some(CorrectionResult::Done) => {
                        self.count(&prepared, step);
                        marked.extend(
                            (!prepared.remote.is_empty()).then_some((sequence, prepared.remote)),
                        );
                    }
                    Some(CorrectionResult::Consumed) => step.consumed += 1,
                    Some(CorrectionResult::Blocked(refusal)) => {
                        blocked = Some((sequence, refusal.into()));
                        break;
                    }
                    None => return Err(ServiceError::bug("a correction has no result")),
                },
                Err(Skip::Fails) => step.failed += 1,
                Err(Skip::Consumed) => step.consumed += 1,
                Err(Skip::Unknown(reason)) => step.unknown.add(reason, 1),
            }
            step.events += 1;
        }

        while !self.scope.request.dry_run
            && let Some(&first) = marked.keys().next()
        {
            if let Err(error) = self.retract_marked(first, &mut marked, step).await {
                let resume_at = blocked.map_or(first, |(sequence, _)| sequence.min(first));
                return Ok(Some((resume_at, error)));
            }
        }
        Ok(blocked)
    }

    /// Searches for all wrong messages, and returns them in order.
    async fn find_wrong(
        self,
        examined: &[Examined],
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
        stored: EventRecord,
        event: &Event,
        mut difference: Difference,
        found: &[WrongMessage],
    ) -> Result<Prepared, Skip> {
        let catalog = &self.scope.catalog;
        let mut command = EventCorrection::default();
        let mut remote = Vec::new();
        let mut is_repeated = false;

        for ((author, message), found) in
            std::mem::take(&mut difference.wrong).into_iter().zip(found)
        {
            match found.waits_at {
                Some(place) if catalog.placement.queue(place.0) == self.topic.group => {
                    command.retracted.push(place)
                }
                Some((queue, sequence)) => {
                    remote.push((queue, sequence));
                    difference.keep(
                        author,
                        Message {
                            queue,
                            sequence,
                            ..message.with_status(Status::Retracting)
                        },
                    );
                }
                None if self.scope.request.include_consumed => {
                    is_repeated = !difference.missing.is_empty();
                    difference.keep(author, message.with_status(Status::Superseded));
                }
                None if found.is_unknown() => {
                    return Err(Skip::Unknown(UnknownReason::SearchIncomplete));
                }
                None if catalog.queue(message.queue).is_none() => {
                    return Err(Skip::Unknown(UnknownReason::QueueDeleted));
                }
                None => return Err(Skip::Consumed),
            }
        }

        let mut plan = Plan::default();
        for mut missing in difference.missing {
            let (entry, index) = missing.place;
            self.avoid_repeated_id(&mut difference.entries[entry], &mut missing, event);
            let earlier: usize = difference.entries[..entry]
                .iter()
                .map(|entry| entry.messages.len())
                .sum();
            command.entries.push(earlier + index);

            // Several queues often get the same form.
            missing.delivery.payload = missing.body.map_or(0, |body| {
                let known = plan
                    .bodies
                    .iter()
                    .position(|other| other.as_ptr() == body.as_ptr());
                plan.bodies.extend(known.is_none().then_some(body));
                known.map_or(plan.bodies.len(), |index| index + 1) as u32
            });
            plan.deliveries.push(missing.delivery);
        }
        if late_delivery_error(catalog, &plan, None).is_some() {
            return Err(Skip::Fails);
        }

        let command = EventCorrection {
            sequence: stored.event.sequence,
            record: record::write(difference.entries, &stored.decisions, catalog.revision),
            expected: stored.decisions,
            payloads: plan.bodies.len() as u32,
            deliveries: plan.deliveries,
            unparked: difference.unparked,
            ..command
        };
        Ok(Prepared {
            command,
            payloads: plan.bodies,
            remote,
            is_repeated,
        })
    }

    /// The id of an output depends on its position. So a missing one can have the id of another
    /// that stays, and a consumer would drop it as a duplicate.
    fn avoid_repeated_id(self, entry: &mut Entry, missing: &mut Missing, event: &Event) {
        let index = missing.place.1;
        let own = entry.messages[index];
        let twins = entry.messages.iter().filter(|other| {
            other.is_current() && other.queue == own.queue && other.detail.piece == own.detail.piece
        });
        let piece = missing
            .body
            .clone()
            .filter(|_| own.detail.piece > 0 && twins.count() > 1);

        if let Some(mut renamed) = piece.and_then(|body| Event::from_stored(body).ok()) {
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
        step.repeated += u64::from(prepared.is_repeated);
        step.unparked += command.unparked.len() as u64;

        for delivery in &command.deliveries {
            self.row(step, delivery.queue).sent += 1;
        }
        let predicted = prepared
            .remote
            .iter()
            .filter(|_| self.scope.request.dry_run);
        for (queue, _) in command.retracted.iter().chain(predicted) {
            self.row(step, *queue).retracted += 1;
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

    /// Returns the places of the messages that are being retracted.
    fn marks(self, entries: &[Entry]) -> impl Iterator<Item = (QueueId, u64)> {
        let covered = entries
            .iter()
            .filter(move |entry| self.scope.affected.contains_key(&entry.author()));
        let marked = covered
            .flat_map(|entry| &entry.messages)
            .filter(|message| message.detail.status == Status::Retracting);
        marked.map(|message| (message.queue, message.sequence))
    }

    /// Deletes the marked messages of some events from `first` on, and removes these from `marked`.
    /// That has for each event the marks which this step has made.
    async fn retract_marked(
        self,
        first: u64,
        marked: &mut BTreeMap<u64, Vec<(QueueId, u64)>>,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let query = Query::Records {
            topic: self.topic.id,
            from: first,
            limit: limit::PAGE_ITEMS_MAX,
        };
        let records: Vec<EventRecord> =
            self.rollout.context.read(self.topic.group, query).await??;

        let mut events = Vec::new();
        for stored in records {
            if let Some(fresh) = marked.remove(&stored.event.sequence)
                && let Some(entries) = record::read(&stored.decisions)
            {
                events.push((stored, entries, fresh));
            }
        }
        // The topic may have dropped the event meanwhile.
        let orphans = marked.remove(&first).unwrap_or_default();

        let places = events
            .iter()
            .flat_map(|(_, entries, _)| self.marks(entries))
            .chain(orphans);
        let deletions = places.map(async |(id, sequence)| {
            let count = match self.scope.catalog.queue(id) {
                Some(queue) => {
                    self.rollout
                        .retract_message(queue.name.as_str(), sequence)
                        .await?
                }
                None => 0,
            };
            Ok::<_, ServiceError>(((id, sequence), count > 0))
        });
        let deleted = BTreeMap::from_iter(try_join_all(deletions).await?);
        for ((queue, _), _) in deleted.iter().filter(|(_, is_deleted)| **is_deleted) {
            self.row(step, *queue).retracted += 1;
        }

        let mut corrections = Vec::new();
        for (stored, mut entries, mut consumed) in events {
            // An older mark may be that of a message which was deleted before.
            consumed.retain(|place| deleted.get(place) == Some(&false));
            step.repeated += u64::from(!consumed.is_empty());
            for entry in &mut entries {
                entry.messages.retain_mut(|message| {
                    let place = (message.queue, message.sequence);
                    if consumed.contains(&place) {
                        message.detail.status = Status::Superseded;
                    }
                    message.detail.status != Status::Retracting || !deleted.contains_key(&place)
                });
            }

            corrections.push(EventCorrection {
                sequence: stored.event.sequence,
                record: record::write(entries, &stored.decisions, self.scope.catalog.revision),
                expected: stored.decisions,
                ..EventCorrection::default()
            });
        }
        self.commit(corrections, Vec::new()).await.map(drop)
    }
}

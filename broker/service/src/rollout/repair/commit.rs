//! Finds the wrong messages of a page in their queues, and commits the corrections.

mod command;
mod delays;
mod draft;
mod remote;
mod settle;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::log::command::{CorrectEvents, Delivery, EventCorrection, RestoreOrder};
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::log::query::EventRecord;
use millrace_model::rollout::change::{ChangeRedoStep, RedoneQueue};
use millrace_model::{Decisions, Event, Feature, Proposal, Query, QueueId, Refusal};

use self::command::Prepared;
use self::draft::Draft;
use self::remote::Remote;
use super::difference::Difference;
use super::effect::Left;
use super::order::Order;
use super::parts::Part;
use super::position::Skipped;
use super::record;
use super::room::AccountRoom;
use super::scope::Scope;
use crate::messaging::cross_group;
use crate::rollout::wrong_messages::{Search, WrongMessages};
use crate::{Rollout, ServiceError};

/// The most events of one page. Other commands of the group wait while its corrections are applied.
const PAGE_EVENTS: u32 = 256;

/// How often an event is tried while consumers take its wrong messages.
const ATTEMPTS_MAX: usize = 3;

/// The reasons for which `from` corrects an event.
const FINISHED_BY_FROM: [UnknownReason; 3] = [
    UnknownReason::Edited,
    UnknownReason::NoHistory,
    UnknownReason::LaterSubscription,
];

pub(super) struct Examined {
    pub(super) record: EventRecord,
    pub(super) event: Event,
    /// Has no parts if the event is right.
    pub(super) difference: Difference,
}

/// Why a page ends before its last event.
pub(super) enum Stop {
    /// The step has done as much as it may.
    Limit,
    /// A queue has no room, in these words.
    Full(String),
    Error(ServiceError),
}

/// One reading of a topic's events, and what it keeps from page to page.
pub(super) struct Pass<'p> {
    /// The skipped queue to which it returns; `None` for the first reading.
    pub(super) focus: Option<QueueId>,
    pub(super) skipped: &'p mut Vec<Skipped>,
    /// How many more events the step may correct.
    pub(super) allowance: &'p mut u64,
    pub(super) searches: &'p mut Searches,
    pub(super) order: &'p mut Order,
    pub(super) account: &'p mut AccountRoom,
    /// For each queue by name, the first subscription whose messages the step has corrected there.
    pub(super) authors: &'p mut BTreeMap<String, usize>,
}

#[derive(Default)]
pub(super) struct Searches {
    wrong: Search,
    /// For the messages that show the delay of an event from before format 7.
    witnesses: Search,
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
        pass: &mut Pass<'_>,
        step: &mut ChangeRedoStep,
    ) -> Option<(u64, Stop)> {
        let mut remote = Remote::default();
        let stop = self.correct_all(&examined, pass, &mut remote, step).await;

        // If a commit may still take effect, its wrong messages stay withheld for the retry.
        let is_uncertain = match &stop {
            Some((_, Stop::Error(error))) => !matches!(error, ServiceError::Refused(_)),
            _ => false,
        };
        if !is_uncertain {
            self.release(&remote).await;
        }
        stop
    }

    async fn correct_all(
        self,
        examined: &[Examined],
        pass: &mut Pass<'_>,
        remote: &mut Remote,
        step: &mut ChangeRedoStep,
    ) -> Option<(u64, Stop)> {
        for Examined { record, .. } in examined {
            let entries = record::read(&record.decisions).unwrap_or_default();
            for place in self.marks(&entries) {
                remote.marked.insert(record.event.sequence, Vec::new());
                remote.leaving.insert(place);
            }
        }

        // A return to a queue concerns only the events that have waited for it.
        let mut pending = Vec::from_iter(examined);
        if let Some(queue) = pass.focus {
            pending.retain(|examined| examined.sends_to(queue));
        }

        // A consumer that wins the race for one message must not keep the other queues wrong.
        let counted_before = step.clone();
        let skipped_before = pass.skipped.clone();
        let mut stop = None;
        for _ in 0..ATTEMPTS_MAX {
            let Some(first) = pending.first().map(|examined| examined.sequence()) else {
                break;
            };
            match self.attempt(&mut pending, pass, remote, step).await {
                Ok(earlier) => stop = earlier.or(stop),
                Err(error) => {
                    stop = Some((first, Stop::Error(error)));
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
                *pass.skipped = skipped_before;
                return Some((examined[0].sequence(), Stop::Error(error)));
            }
        }
        stop
    }

    /// Commits the corrections of `pending`, and keeps those there that have lost to a consumer.
    async fn attempt(
        self,
        pending: &mut Vec<&Examined>,
        pass: &mut Pass<'_>,
        remote: &mut Remote,
        step: &mut ChangeRedoStep,
    ) -> Result<Option<(u64, Stop)>, ServiceError> {
        let examined = std::mem::take(pending).into_iter();
        let mut drafts = Vec::from_iter(examined.map(|examined| Draft::new(examined, self, pass)));
        self.locate(&mut drafts, pass, remote).await?;
        self.add_publishers_delays(&mut drafts, pass).await?;
        let (mut orders, stop) = self.settle(&mut drafts, pass).await?;

        let prepared = Vec::from_iter(drafts.iter_mut().map(|draft| self.prepare(draft)));
        let mut commands = Vec::new();
        let mut payloads = Vec::new();
        for correction in prepared.iter().flatten() {
            commands.push(correction.command.clone());
            payloads.extend(correction.payloads.iter().cloned());
            remote.leaving.extend(&correction.remote);
        }
        remote.keep_in_place(&mut orders);
        let mut results = self
            .commit(commands, Vec::new(), payloads, orders)
            .await?
            .into_iter();

        for (draft, prepared) in drafts.iter().zip(prepared) {
            let sequence = draft.examined.sequence();
            if let Some(prepared) = prepared {
                match results.next() {
                    Some(CorrectionResult::Done) => {
                        self.count(draft, &prepared, step);
                        self.note_authors(draft, pass, step);
                    }
                    Some(CorrectionResult::Consumed) => {
                        pending.push(draft.examined);
                        continue;
                    }
                    Some(CorrectionResult::Blocked(refusal)) => {
                        return Ok(Some((sequence, Stop::Error(refusal.into()))));
                    }
                    None => return Err(ServiceError::bug("a correction has no result")),
                }
                if !prepared.remote.is_empty() {
                    remote.marked.insert(sequence, prepared.remote);
                }
            }
            self.count_event(draft, pass, step);
        }
        Ok(stop)
    }

    /// Finds out which wrong messages still wait, and where.
    async fn locate(
        self,
        drafts: &mut [Draft<'_>],
        pass: &mut Pass<'_>,
        remote: &mut Remote,
    ) -> Result<(), ServiceError> {
        let mut wrong = WrongMessages::default();
        let mut is_to_go = Vec::new();
        for Draft {
            examined, parts, ..
        } in drafts.iter()
        {
            for part in parts {
                let messages = part.wrong.iter().map(|wrong| wrong.message);
                wrong.add_recorded(&examined.record, &examined.event, messages);
                is_to_go.extend(part.wrong.iter().map(|_| part.held.is_none()));
            }
        }

        let catalog = &self.scope.catalog;
        let search = &mut pass.searches.wrong;
        self.rollout
            .find_waiting(catalog, self.topic.id, None, &mut wrong, search)
            .await?;
        let places = wrong.all.iter().zip(is_to_go).filter(|(_, goes)| *goes);
        let queues = places.filter_map(|(message, _)| Some(message.waits_at?.0));
        self.withhold(queues.collect(), &mut wrong.all, remote)
            .await?;
        if wrong.all.iter().any(|message| message.waits_at.is_none()) {
            self.check_unchanged(drafts).await?;
        }

        let mut found = wrong.all.into_iter();
        let parts = drafts.iter_mut().flat_map(|draft| &mut draft.parts);
        for wrong in parts.flat_map(|part| &mut part.wrong) {
            wrong.found = found.next();
        }
        Ok(())
    }

    /// Fails if another redo has been at these events, whose messages would look consumed.
    async fn check_unchanged(self, drafts: &[Draft<'_>]) -> Result<(), ServiceError> {
        let examined = drafts.iter().map(|draft| draft.examined);
        let seen = BTreeMap::from_iter(examined.map(|seen| (seen.sequence(), &seen.record)));
        let records = self.records(drafts[0].examined.sequence()).await?;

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

    /// Commits corrections, unless this is a dry run. See [`CorrectEvents`] for `later`.
    pub(super) async fn commit(
        self,
        events: Vec<EventCorrection>,
        later: Vec<(u64, Decisions)>,
        payloads: Vec<Bytes>,
        mut orders: Vec<RestoreOrder>,
    ) -> Result<Vec<CorrectionResult>, ServiceError> {
        if self.scope.request.dry_run || events.is_empty() {
            return Ok(vec![CorrectionResult::Done; events.len()]);
        }

        let deliveries = events.iter().flat_map(|event| &event.deliveries);
        let targets = BTreeSet::from_iter(deliveries.map(Delivery::target));
        orders.retain(|order| targets.contains(&order.queue));

        let catalog = &self.scope.catalog;
        let no_parks = Vec::new();
        let plans = events.iter().map(|event| (&event.deliveries, &no_parks));
        let timelines = self.scope.history.timelines.iter();
        let topics = timelines.map(|timeline| &timeline.name.topic);
        let routes = topics
            .chain([&self.topic.name])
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
            orders: catalog.has(Feature::Repairs).then_some(orders),
            later,
        };
        Ok(self
            .rollout
            .context
            .commit(self.topic.group, Proposal { command, payloads })
            .await??)
    }

    /// Counts the messages of a correction that was made.
    fn count(self, draft: &Draft<'_>, prepared: &Prepared, step: &mut ChangeRedoStep) {
        let command = &prepared.command;
        step.repeated += u64::from(prepared.is_repeated);
        step.unknown_delays += u64::from(draft.has_unknown_delay);
        let mut sent = draft.parts.iter().flat_map(Part::sent);
        step.inserted += u64::from(sent.any(|missing| missing.is_ordered));
        step.unparked += command.unparked.len() as u64;

        for delivery in &command.deliveries {
            self.row(step, delivery.queue).sent += 1;
        }
        for (index, _) in &command.in_place {
            self.row(step, command.deliveries[*index].queue).retracted += 1;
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

    fn note_authors(self, draft: &Draft<'_>, pass: &mut Pass<'_>, step: &mut ChangeRedoStep) {
        for part in &draft.parts {
            let sent = part
                .sent()
                .map(|missing| (missing.queue(), missing.subscription));
            let wrong = part.wrong.iter();
            let retracted =
                wrong.filter_map(|wrong| Some((wrong.waits_at()?.0, wrong.subscription)));
            for (queue, subscription) in sent.chain(retracted) {
                let name = self.row(step, queue).queue.clone();
                pass.authors.entry(name).or_insert(subscription);
            }
        }
    }

    /// Counts an event and what was left of it, unless the redo will return to it.
    fn count_event(self, draft: &Draft<'_>, pass: &mut Pass<'_>, step: &mut ChangeRedoStep) {
        let sequence = draft.examined.sequence();
        let skipped = pass.skipped.iter_mut();
        for skipped in skipped.filter(|skipped| skipped.topic == self.topic.id) {
            if pass.focus == Some(skipped.queue) {
                skipped.count = skipped.count.saturating_sub(1);
            } else if pass.focus.is_none() && draft.waits_for.contains(&skipped.queue) {
                step.total += (sequence + 1).saturating_sub(skipped.events.end);
                skipped.events.end = skipped.events.end.max(sequence + 1);
                skipped.count += 1;
            }
        }
        if !draft.waits_for.is_empty() {
            return;
        }

        step.events += 1;
        step.changed += u64::from(!draft.parts.is_empty());
        for left in &draft.left {
            count_left(*left, draft.examined, step);
        }
        for queue in &draft.consumed {
            self.row(step, *queue).consumed += 1;
        }
        for queue in &draft.unreplaced {
            self.row(step, *queue).unreplaced += 1;
        }
    }

    fn row(self, step: &mut ChangeRedoStep, queue: QueueId) -> &mut RedoneQueue {
        let queue = self
            .scope
            .catalog
            .whole_queue(queue)
            .expect("it was planned or found");
        step.queue(queue.name.short(self.scope.account).as_str())
    }
}

fn count_left(left: Left, examined: &Examined, step: &mut ChangeRedoStep) {
    match left {
        Left::Fails => step.failed += 1,
        Left::Consumed => step.consumed += 1,
        Left::Earlier => step.earlier += 1,
        Left::Renamed => step.unknown.add(UnknownReason::OtherRouting, 1),
        Left::Unknown(UnknownReason::Forbidden) => {
            let detail = "events at subscriptions that you may not redrive, or in queues that you \
                          must not purge";
            step.unknown
                .add_described(UnknownReason::Forbidden, 1, detail);
        }
        Left::Unrestored => step.unknown.add(UnknownReason::AfterAdmission, 1),
        Left::Unknown(UnknownReason::AfterAdmission) => {
            let detail = "events that the old admission has pseudonymized with a secret that a \
                          subscription would now apply again";
            step.unknown
                .add_described(UnknownReason::AfterAdmission, 1, detail);
        }
        Left::Unknown(reason) => step.unknown.add(reason, 1),
    }

    if left == Left::Renamed || FINISHED_BY_FROM.map(Left::Unknown).contains(&left) {
        // These texts sort as their times do.
        let accepted_at = examined.record.event.accepted_at.to_string();
        if step
            .left_since
            .as_ref()
            .is_none_or(|since| accepted_at < *since)
        {
            step.left_since = Some(accepted_at);
        }
    }
}

impl Examined {
    pub(super) fn sequence(&self) -> u64 {
        self.record.event.sequence
    }

    fn sends_to(&self, queue: QueueId) -> bool {
        let parts = self.difference.parts.iter();
        let mut open = parts.filter(|part| part.held.is_none());
        open.any(|part| part.sent().any(|missing| missing.queue() == queue))
    }
}

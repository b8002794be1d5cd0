//! The steps of a redo.
//!
//! A step reads the recorded decisions for the next events, runs the plugin on them, and commits
//! the differences together with the redo's new position. The group rejects a step that was planned
//! for another position, so a new leader resumes there and overlapping leaders cause no duplicates.

pub(super) mod consumed;
mod schedule;
mod withdrawn;

use std::sync::Arc;

use bytes::Bytes;
use millrace_lane::StepSize;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::log::command::{Redo, RedoDetails, Replanned, StopRedo};
use millrace_model::log::delivered::Message;
use millrace_model::log::query::{KeptEvent, MadeEvents, MadeWanted};
use millrace_model::messaging::decision::{EventOutputs, Status};
use millrace_model::rollout::redo::{Corrected, RedoTask};
use millrace_model::router::{Rejection, Scope};
use millrace_model::{
    Event, Feature, GroupId, PayloadRef, Proposal, Query, QueueId, Refusal, Revision,
    SubscriptionId, config::digest, limit,
};
use tokio::time::Instant;

use self::withdrawn::{missing_plugin, overtaken, redoing};
use super::compare::compare;
use super::remote::Recalled;
use crate::limits::memory::{answer_bytes, cut};
use crate::messaging::cross_group;
use crate::messaging::replan::{Slice, delay_until, readable, replanned, stays};
use crate::rollout::wrong_messages::{Comparison, WrongMessages};
use crate::{Holder, Rollout, ServiceError};

/// Events that are read at once, and wrong ones after which a step ends: batches wait while they
/// are put right.
const EVENTS_MAX: u32 = 256;

/// An event that a subscription took, with its text.
type Taken = ((KeptEvent, EventOutputs), Bytes);

/// A redo at its next event.
#[derive(Clone, Copy)]
struct Here<'h> {
    catalog: &'h Arc<Catalog>,
    route: &'h Arc<TopicRoute>,
    /// The subscription as it would be with the plugin of the redo.
    subscription: &'h Arc<Subscription>,
    task: &'h RedoTask,
    recalled: &'h Recalled,
}

/// A step in the making.
struct Step {
    /// The first event that is not planned yet.
    next: u64,
    /// The events whose deliveries may be wrong.
    events: Vec<Replanned>,
    payloads: Vec<Bytes>,
    /// About how many bytes the command has.
    bytes: usize,
    /// The last revision that changed what the plans follow.
    since: Revision,
    /// The wrong messages to search for.
    wrong: WrongMessages,
    /// The messages to retract from other groups, with their sequences where those are known.
    retracted: Vec<(QueueId, Option<u64>)>,
    /// The events that those belong to, each with these messages as its topic has them.
    settled: Vec<(u64, Vec<(QueueId, u64)>)>,
    obstacle: Option<Obstacle>,
}

impl Rollout<'_> {
    /// Advances a redo by one step. Returns whether it made progress.
    async fn step_redo(
        self,
        group: GroupId,
        (id, task): (SubscriptionId, &RedoTask),
        (recalled, size): (&mut Recalled, &mut StepSize),
    ) -> Result<bool, ServiceError> {
        recalled.forget(task.next);
        // Another node may have stored the plugin just before it started the redo.
        let has_plugins = |it: &Catalog| missing_plugin(it, task).is_none();
        let catalog = self.context.catalog_with(has_plugins).await?;
        let mut routes = catalog.topics.values();
        let route = routes.find(|route| route.topic.id == task.topic);
        let found = route.and_then(|route| {
            let mut all = route.subscriptions.values();
            Some((route, all.find(|one| one.id == id)?))
        });
        let Some((route, present)) = found else {
            // It was deleted, and its group will hear of that.
            return Ok(false);
        };
        let failure = missing_plugin(&catalog, task).or_else(|| overtaken(present, task));
        let redoing = || redoing(&catalog, (route, present), task).map_err(|it| obstacle(&it));
        let subscription = match failure.map_or_else(redoing, Err) {
            Ok(subscription) => subscription,
            Err(failure) => {
                self.fail_redo(group, (id, task), failure).await?;
                return Ok(false);
            }
        };
        let here = Here {
            catalog: &catalog,
            route,
            subscription: &subscription,
            task,
            recalled,
        };
        let mut step = self.plan_redo(here, size).await?;
        if step.next == task.next && step.obstacle == task.obstacle {
            return Ok(false);
        }
        let away = match self.retract(here, &mut step).await {
            Err(denied @ ServiceError::Refused(Refusal::QueueMoving(_))) => {
                step = Step::new(here);
                step.obstacle = Some(obstacle(&denied));
                if step.obstacle == task.obstacle {
                    return Ok(false);
                }
                Vec::new()
            }
            away => away?,
        };
        let has_located = step.wrong.all.iter().any(|it| it.waits_at.is_some());
        let (settled, away) = (step.settled.clone(), recalled.with(away));
        let redo = step.finish(here, away.clone());
        let committed = self.context.commit(group, redo).await;
        if !task.mode.is_dry() {
            let is_refused = matches!(committed, Ok(Err(_)));
            recalled.note(settled, away, is_refused);
        }
        match committed? {
            Ok(now) if has_located && now.obstacle.is_none() => Ok(true),
            Ok(now) => Ok(now.next > task.next || now.found != task.found),
            // The catalog has changed, or the redo has: both are looked at again.
            Err(Refusal::StalePlan(_)) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Searches for the wrong messages of a step, and retracts those that this group cannot.
    async fn retract(
        self,
        here: Here<'_>,
        step: &mut Step,
    ) -> Result<Vec<(QueueId, Corrected)>, ServiceError> {
        let place = (&**here.catalog, &here.subscription.name);
        let mut search = here.recalled.search.lock().await;
        self.find_waiting(place, &mut step.wrong, &mut search)
            .await?;
        if !here.catalog.has(Feature::DeliveryRecord) {
            let found = step.wrong.all.drain(..);
            let found = found.map(|it| (it.message.queue, it.waits_at.map(|(_, at)| at)));
            step.retracted.extend(found);
        }
        self.recall_away(here.catalog, &step.retracted, here.task.mode.is_dry())
            .await
    }

    /// Ends a redo that cannot go on.
    async fn fail_redo(
        self,
        group: GroupId,
        (subscription, task): (SubscriptionId, &RedoTask),
        failure: Obstacle,
    ) -> Result<(), ServiceError> {
        let stop = StopRedo {
            subscription,
            id: Some(task.id),
            failure: Some(failure),
        };
        self.context.commit(group, Proposal::bare(stop)).await??;
        Ok(())
    }

    /// Plans the next events of a redo, as many as one step may have.
    async fn plan_redo(self, here: Here<'_>, size: &mut StepSize) -> Result<Step, ServiceError> {
        let task = here.task;
        let mut step = Step::new(here);
        let is_full = self
            .messaging()
            .storage_obstacle(&here.route.topic.name, true);
        if let Some(obstacle) = is_full.filter(|_| !task.mode.is_dry()) {
            step.obstacle = Some(obstacle);
            return Ok(step);
        }
        let until = Instant::now() + StepSize::TIME_MAX;
        while step.goes_on(task) && Instant::now() < until {
            let (first, began) = (step.next, Instant::now());
            let planned = self
                .plan_page(here, size.items(EVENTS_MAX), &mut step)
                .await;
            let done = usize::try_from(step.next - first).unwrap_or(usize::MAX);
            size.record(done.min(EVENTS_MAX as usize), began.elapsed());
            match planned {
                Err(denied @ ServiceError::Planning(_)) => {
                    step.obstacle = Some(obstacle(&denied));
                    break;
                }
                planned => planned?,
            }
        }
        Ok(step)
    }

    /// Plans up to `most` of the next events. After an error, the step has those that are finished.
    async fn plan_page(
        self,
        here: Here<'_>,
        most: u32,
        step: &mut Step,
    ) -> Result<(), ServiceError> {
        let Here { route, task, .. } = here;
        let left = u32::try_from(task.to + 1 - step.next).unwrap_or(u32::MAX);
        let wanted = MadeWanted {
            topic: task.topic,
            subscription: here.subscription.id,
            from: step.next,
            limit: left.min(most),
        };
        let group = route.topic.group;
        let made = self.context.read(group, Query::Made(wanted));
        let MadeEvents { mut events, next } = made.await??;
        // The page reaches past the end of the redo if the topic has dropped its first events.
        events.retain(|(event, _)| event.sequence <= task.to);
        let mut next = next.min(task.to + 1);
        if cut(&mut events, |(event, _)| event.payload) {
            next = events.last().map_or(next, |(event, _)| event.sequence + 1);
        }
        let places: Vec<PayloadRef> = events.iter().map(|(event, _)| event.payload).collect();
        let bytes = answer_bytes(places.iter().copied());
        let holder = Holder::account(route.topic.name.account().unwrap_or_default());
        let _charge = self.context.responses().take(holder, bytes).await?;
        let texts = self.context.log().payloads(group, places).await?;
        let taken: Vec<Taken> = events.into_iter().zip(texts).collect();
        let at = |((event, _), _): &Taken| event.accepted_at;
        for together in taken.chunk_by(|one, other| at(one) == at(other)) {
            step.next = together[0].0.0.sequence;
            if let Some(full_at) = self.plan_at_once(here, together, step).await? {
                step.next = full_at;
                return Ok(());
            }
        }
        step.next = next;
        Ok(())
    }

    /// Plans events that were accepted at one time. Returns the first event that did not fit.
    async fn plan_at_once(
        self,
        here: Here<'_>,
        taken: &[Taken],
        step: &mut Step,
    ) -> Result<Option<u64>, ServiceError> {
        let id = here.subscription.id;
        let texts = taken.iter();
        let texts = texts.map(|((event, _), text)| (event.sequence, text.clone()));
        // An event that cannot be read stays as it is.
        let (sequences, events, _) = readable(texts, id);
        let accepted_at = taken.first().map(|((event, _), _)| event.accepted_at);
        let events: Arc<[Event]> = events.into();
        let scope = Scope::Redrive(Arc::clone(here.subscription));
        let accepted = Slice::of_events(&events, accepted_at);
        let place = (here.catalog, here.route);
        let plans = self
            .messaging()
            .replan(place, scope, accepted, None)
            .await?;
        let now = self.context.clock().now();
        let (topic, name) = (&here.route.topic.name, &here.subscription.name);
        let suffix = here.catalog.has(Feature::DeliveryRecord);
        let suffix = suffix.then(|| format!("#{topic}/{name}/redo{}", here.task.id));
        let planned = sequences.into_iter().zip(plans).zip(&*events);
        for (at, ((sequence, mut plan), event)) in planned.enumerate() {
            step.since = step.since.max(plan.since);
            delay_until((&**here.catalog, id), &mut plan, event.deliver_at(), now);
            let mut records = taken.iter().map(|(record, _)| record);
            let record = records.find(|(kept, _)| kept.sequence == sequence);
            let record = record.expect("only events that were taken are planned");
            let compared = compare(
                record,
                event,
                &mut plan,
                (suffix.as_deref(), here.task.mode),
            );
            let (event, bodies) = match replanned(sequence, plan, id) {
                Some(planned) => planned,
                None if at > 0 => return Ok(Some(sequence)),
                None => {
                    let too_large = Rejection::PlansTooLarge;
                    let (code, detail) = (too_large.code(), too_large.to_string());
                    (stays(sequence, id, code, detail), Vec::new())
                }
            };
            if let Some(compared) = &compared {
                let difference = &compared.difference;
                if !difference.is_change && difference.wrong.is_empty() && record.1.parked.is_none()
                {
                    continue;
                }
                check_account(here, compared)?;
                step.note_wrong(here, compared);
            }
            step.add(event, bodies, here.task.mode.is_dry());
        }
        Ok(None)
    }
}

impl Step {
    fn new(here: Here<'_>) -> Self {
        Self {
            next: here.task.next,
            events: Vec::new(),
            payloads: Vec::new(),
            bytes: 0,
            since: here.route.since,
            wrong: WrongMessages::default(),
            retracted: Vec::new(),
            settled: Vec::new(),
            obstacle: None,
        }
    }

    /// Whether there is more to plan, and room for it.
    fn goes_on(&self, task: &RedoTask) -> bool {
        // An event that found no room, or no plugin to take it, is tried with few others.
        let is_tried = task.obstacle.is_some() && self.next > task.next;
        self.next <= task.to
            && !is_tried
            && self.events.len() < EVENTS_MAX as usize
            && self.bytes < limit::REQUEST_BYTES_MAX
    }

    /// Notes the wrong messages of an event. Those in other groups are retracted only when the
    /// topic knows that they are wrong: whatever happens meanwhile, nobody takes them for right.
    fn note_wrong(&mut self, here: Here<'_>, compared: &Comparison<'_>) {
        if !here.catalog.has(Feature::DeliveryRecord) {
            return self.note_wrong_at_format_1(here, compared);
        }
        let is_marked =
            |it: &Message| it.detail.status == Status::Retracting && !here.task.mode.is_dry();
        let name = &here.subscription.name;
        self.wrong.add(name, compared, |it| !is_marked(it));
        let marked = compared.wrong().filter(|it| is_marked(it));
        let marked: Vec<_> = marked.map(|it| (it.queue, it.sequence)).collect();
        if marked.is_empty() {
            return;
        }
        let event = compared.kept.sequence;
        if !here.recalled.has(event, &marked) {
            let places = marked.iter().map(|(queue, at)| (*queue, Some(*at)));
            self.retracted.extend(places);
        }
        self.settled.push((event, marked));
    }

    fn note_wrong_at_format_1(&mut self, here: Here<'_>, compared: &Comparison<'_>) {
        let plugin = here.task.pipeline.to_string();
        let is_known =
            compared.difference.missing.is_empty() && compared.made.redone_by == Some(plugin);
        let is_away = |it: &Message| is_away(here, (it.queue, it.sequence));
        if !(is_known || here.task.mode.is_dry()) || !compared.wrong().any(is_away) {
            return;
        }
        let event = compared.kept.sequence;
        let wrong: Vec<_> = compared.wrong().map(|it| (it.queue, it.sequence)).collect();
        if !here.recalled.has(event, &wrong) {
            self.wrong.add(&here.subscription.name, compared, is_away);
        }
        self.settled.push((event, wrong));
    }

    /// Adds an event that may be wrong.
    fn add(&mut self, mut event: Replanned, bodies: Vec<Bytes>, is_dry: bool) {
        let rows = event.deliveries.len() + event.parked.len() + event.decisions.len();
        self.bytes += rows * limit::ROW_BYTES;
        if is_dry {
            event.payloads = 0;
        } else {
            self.bytes += bodies.iter().map(Bytes::len).sum::<usize>();
            self.payloads.extend(bodies);
        }
        self.events.push(event);
    }

    fn finish(self, here: Here<'_>, away: Vec<(QueueId, Corrected)>) -> Proposal<Redo> {
        let plans = self.events.iter().map(|it| (&it.deliveries, &it.parked));
        let details = here
            .catalog
            .has(Feature::DeliveryRecord)
            .then(|| RedoDetails {
                config_digest: digest::of(here.task.pipeline.iter()),
                located: self.wrong.located(),
            });
        let command = Redo {
            subscription: here.subscription.id,
            id: here.task.id,
            next: here.task.next,
            upto: self.next - 1,
            revision: here.catalog.revision,
            since: self.since,
            elsewhere: cross_group::elsewhere(here.catalog, here.route.topic.group, plans),
            events: self.events,
            settled: self.settled.into_iter().map(|(event, _)| event).collect(),
            away,
            obstacle: self.obstacle,
            details,
        };
        let payloads = self.payloads;
        Proposal { command, payloads }
    }
}

/// Refuses an event with a wrong message in a queue of another account.
fn check_account(here: Here<'_>, compared: &Comparison<'_>) -> Result<(), ServiceError> {
    if !compared.reaches_other_account(here.catalog, &here.route.topic.name) {
        return Ok(());
    }
    let detail = format!(
        "event {} went to a queue of another account, where a redo cannot retract messages",
        compared.kept.sequence
    );
    Err(Refusal::OtherAccount(detail).into())
}

/// Whether a message is in another group than its topic, or was when it came: then nobody here
/// knows its number.
fn is_away(here: Here<'_>, (id, sequence): (QueueId, u64)) -> bool {
    let is_elsewhere = || {
        let queue = here.catalog.queue(id);
        queue.is_some_and(|queue| queue.delivered_to() != here.route.topic.group)
    };
    sequence == 0 || is_elsewhere()
}

/// Why a redo does not go on.
fn obstacle(denied: &ServiceError) -> Obstacle {
    Obstacle {
        code: denied.code().to_owned(),
        detail: denied.to_string(),
        plugin: None,
    }
}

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
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::log::command::{Redo, RedoDetails, Replanned, StopRedo};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::{DeliveryRecordQuery, DeliveryRecords, RetainedEventRef};
use millrace_model::messaging::decision::{EventOutputs, RecordedStatus};
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::redo::{Corrected, RedoTask};
use millrace_model::router::{PlanScope, Rejection};
use millrace_model::{
    Event, Feature, GroupId, PayloadRef, Proposal, Query, QueueId, Refusal, Revision, Router,
    SubscriptionId, config::digest, limit,
};
use tokio::time::Instant;

use self::withdrawn::{check_overtaken, missing_plugin, redo_subscription};
use super::compare::compare;
use super::remote::Retractions;
use crate::limits::memory::{response_bytes, truncate_to_response_limit};
use crate::messaging::cross_group;
use crate::messaging::replan::{
    ParsedEvents, Slice, delay_until, parked_plan, parse_events, to_replanned,
};
use crate::rollout::rehearse::backtest::run::block_reason;
use crate::rollout::wrong_messages::{Comparison, WrongMessages};
use crate::{Holder, Rollout, ServiceError};

/// The maximum number of events in one read, and of wrong events in one step. Other commands of the
/// group wait while a step is applied.
const EVENTS_MAX: u32 = 256;

/// An event that the subscription's filter matched.
struct MatchedEvent {
    retained: RetainedEventRef,
    /// The subscription's deliveries for it.
    outputs: EventOutputs,
    text: Bytes,
}

#[derive(Clone, Copy)]
struct RedoId {
    group: GroupId,
    subscription: SubscriptionId,
    number: u64,
}

/// A redo at its next event, with the inputs of its next step.
#[derive(Clone, Copy)]
struct StepInputs<'h> {
    catalog: &'h Arc<Catalog>,
    route: &'h Arc<TopicRoute>,
    /// The subscription as it would be with the plugin of the redo.
    subscription: &'h Arc<Subscription>,
    task: &'h RedoTask,
    retractions: &'h Retractions,
    /// Set in a dry run, whose plugins must appear in no log or metric.
    isolated: Option<&'h dyn Router>,
}

/// A step while its plans are collected.
struct Step {
    /// The first event that is not planned yet.
    next: u64,
    /// The events whose deliveries may be wrong.
    events: Vec<Replanned>,
    payloads: Vec<Bytes>,
    /// The estimated size of the command.
    bytes: usize,
    /// The last revision that changed the configuration on which the plans depend.
    since: Revision,
    /// The wrong messages to search for.
    wrong: WrongMessages,
    /// The messages to retract from other groups, with their sequences where those are known.
    retracted: Vec<(QueueId, Option<u64>)>,
    /// The events of `retracted`, each with those messages as its topic records them.
    settled: Vec<(u64, Vec<(QueueId, u64)>)>,
    obstacle: Option<BlockReason>,
}

impl Rollout<'_> {
    /// Advances a redo by one step. Returns whether it made progress.
    async fn step_redo(
        self,
        id: RedoId,
        task: &RedoTask,
        retractions: &mut Retractions,
        size: &mut StepSize,
    ) -> Result<bool, ServiceError> {
        retractions.forget(task.next);

        // Another node may have stored the plugin just before it started the redo.
        let has_plugins = |catalog: &Catalog| missing_plugin(catalog, task).is_none();
        let catalog = self.context.catalog_with(has_plugins).await?;
        let Some((route, current)) = find_subscription(&catalog, task, id.subscription) else {
            // The subscription was deleted, and its group will end the redo.
            return Ok(false);
        };
        let subscription = match subscription_to_run(&catalog, route, current, task) {
            Ok(subscription) => subscription,
            Err(failure) => {
                self.fail_redo(id, failure).await?;
                return Ok(false);
            }
        };

        let is_dry = task.mode.is_dry();
        let isolated = is_dry.then(|| self.context.router().isolated(Printouts::new()));
        let inputs = StepInputs {
            catalog: &catalog,
            route,
            subscription: &subscription,
            task,
            retractions,
            isolated: isolated.as_deref(),
        };
        let mut step = self.plan_redo(inputs, size).await?;
        if step.next == task.next && step.obstacle == task.obstacle {
            return Ok(false);
        }

        let new_counts = match self.retract(inputs, &mut step).await {
            // A moving queue cannot be searched. Discard the plans, and record only why the redo
            // waits.
            Err(error @ ServiceError::Refused(Refusal::QueueMoving(_))) => {
                step = Step::new(inputs);
                step.obstacle = Some(block_reason(&error));
                if step.obstacle == task.obstacle {
                    return Ok(false);
                }
                Vec::new()
            }
            result => result?,
        };

        let has_located = step.wrong.all.iter().any(|wrong| wrong.waits_at.is_some());
        let settled = step.settled.clone();
        let remote_counts = retractions.with(new_counts);
        let proposal = step.finish(inputs, remote_counts.clone());
        let committed = self.context.commit(id.group, proposal).await;

        // The retractions in other groups have happened even if the commit has failed.
        if !is_dry {
            let is_refused = matches!(committed, Ok(Err(_)));
            retractions.note(settled, remote_counts, is_refused);
        }

        match committed? {
            // A step that has only marked messages for retraction is progress too.
            Ok(updated) if has_located && updated.obstacle.is_none() => Ok(true),
            Ok(updated) => Ok(updated.next > task.next || updated.found != task.found),
            // The catalog or the redo has changed. The next attempt reads both again.
            Err(Refusal::StalePlan(_)) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Searches for the wrong messages of a step, and retracts those in other groups. Returns the
    /// counts of those, by queue.
    async fn retract(
        self,
        inputs: StepInputs<'_>,
        step: &mut Step,
    ) -> Result<Vec<(QueueId, Corrected)>, ServiceError> {
        let mut search = inputs.retractions.search.lock().await;
        self.find_waiting(
            inputs.catalog,
            inputs.task.topic,
            Some(&inputs.subscription.name),
            &mut step.wrong,
            &mut search,
        )
        .await?;
        if inputs.task.mode.options().is_waiting_only {
            step.fail_unknown(inputs.subscription.id);
        }

        if !inputs.catalog.has(Feature::DeliveryRecord) {
            for wrong in step.wrong.all.drain(..) {
                let sequence = wrong.waits_at.map(|(_, sequence)| sequence);
                step.retracted.push((wrong.message.queue, sequence));
            }
        }
        self.retract_remote(inputs.catalog, &step.retracted, inputs.task.mode.is_dry())
            .await
    }

    async fn fail_redo(self, id: RedoId, failure: BlockReason) -> Result<(), ServiceError> {
        let stop = StopRedo {
            subscription: id.subscription,
            id: Some(id.number),
            failure: Some(failure),
        };
        let proposal = Proposal::bare(stop);
        self.context.commit(id.group, proposal).await??;
        Ok(())
    }

    /// Plans the next events of a redo, as many as one step may have.
    async fn plan_redo(
        self,
        inputs: StepInputs<'_>,
        size: &mut StepSize,
    ) -> Result<Step, ServiceError> {
        let task = inputs.task;
        let mut step = Step::new(inputs);

        let lack_of_storage = self
            .messaging()
            .storage_obstacle(&inputs.route.topic.name, true);
        if !task.mode.is_dry()
            && let Some(obstacle) = lack_of_storage
        {
            step.obstacle = Some(obstacle);
            return Ok(step);
        }

        let until = Instant::now() + StepSize::TIME_MAX;
        while step.can_continue(task) && Instant::now() < until {
            let first = step.next;
            let began = Instant::now();
            let planned = self
                .plan_page(inputs, size.items(EVENTS_MAX), &mut step)
                .await;
            let planned_count = usize::try_from(step.next - first).unwrap_or(usize::MAX);
            size.record(planned_count.min(EVENTS_MAX as usize), began.elapsed());

            match planned {
                Err(error @ ServiceError::Planning(_)) => {
                    step.obstacle = Some(block_reason(&error));
                    break;
                }
                planned => planned?,
            }

            // A topic that is moving has no events in its new group yet.
            if planned_count == 0 {
                break;
            }
        }
        Ok(step)
    }

    /// Plans up to `max` of the next events. After an error, the step keeps the finished ones.
    async fn plan_page(
        self,
        inputs: StepInputs<'_>,
        max: u32,
        step: &mut Step,
    ) -> Result<(), ServiceError> {
        let (events, next) = self.read_records(inputs, step.next, max).await?;

        let topic = &inputs.route.topic;
        let payloads: Vec<PayloadRef> = events.iter().map(|(event, _)| event.payload).collect();
        let bytes = response_bytes(payloads.iter().copied());
        let holder = Holder::account(topic.name.account().unwrap_or_default());
        let _reservation = self.context.responses().take(holder, bytes).await?;
        let texts = self.context.log().payloads(topic.group, payloads).await?;
        let matched: Vec<_> = events
            .into_iter()
            .zip(texts)
            .map(|((retained, outputs), text)| MatchedEvent {
                retained,
                outputs,
                text,
            })
            .collect();

        // A plugin call has one time of acceptance, so only events that share it form a batch.
        for batch in
            matched.chunk_by(|left, right| left.retained.accepted_at == right.retained.accepted_at)
        {
            step.next = batch[0].retained.sequence;
            if let Some(first_unplanned) = self.plan_batch(inputs, batch, step).await? {
                step.next = first_unplanned;
                return Ok(());
            }
        }
        step.next = next;
        Ok(())
    }

    /// Reads what the subscription delivered for up to `max` events, beginning at `from`. Also
    /// returns the sequence at which the next page begins.
    async fn read_records(
        self,
        inputs: StepInputs<'_>,
        from: u64,
        max: u32,
    ) -> Result<(Vec<(RetainedEventRef, EventOutputs)>, u64), ServiceError> {
        let StepInputs { route, task, .. } = inputs;
        let remaining = u32::try_from(task.to + 1 - from).unwrap_or(u32::MAX);
        let query = Query::Made(DeliveryRecordQuery {
            topic: task.topic,
            subscription: inputs.subscription.id,
            from,
            limit: remaining.min(max),
        });
        let DeliveryRecords { mut events, next } =
            self.context.read(route.topic.group, query).await??;

        // The page reaches past the end of the redo if the topic has dropped its first events.
        events.retain(|(event, _)| event.sequence <= task.to);
        let mut next = next.min(task.to + 1);

        let is_truncated = truncate_to_response_limit(&mut events, |(event, _)| event.payload);
        if is_truncated && let Some((last, _)) = events.last() {
            next = last.sequence + 1;
        }
        Ok((events, next))
    }

    /// Plans events that were accepted at one time. Returns the first event that did not fit.
    async fn plan_batch(
        self,
        inputs: StepInputs<'_>,
        batch: &[MatchedEvent],
        step: &mut Step,
    ) -> Result<Option<u64>, ServiceError> {
        let id = inputs.subscription.id;
        let mode = inputs.task.mode;

        // An event that cannot be parsed stays as it is.
        let texts = batch
            .iter()
            .map(|matched| (matched.retained.sequence, matched.text.clone()));
        let ParsedEvents {
            sequences, events, ..
        } = parse_events(texts, id);
        let events: Arc<[Event]> = events.into();

        let accepted_at = batch.first().map(|matched| matched.retained.accepted_at);
        let scope = PlanScope::Redrive(Arc::clone(inputs.subscription));
        let accepted = Slice::from_events(&events, accepted_at);
        let router = inputs.isolated.unwrap_or(self.context.router());
        let plans = self
            .messaging()
            .replan_with(router, inputs.catalog, inputs.route, scope, accepted, None)
            .await?;

        let now = self.context.clock().now();
        let suffix = id_suffix(inputs);
        let planned = sequences.into_iter().zip(plans).zip(&*events);
        for (index, ((sequence, mut plan), event)) in planned.enumerate() {
            step.since = step.since.max(plan.since);
            delay_until(inputs.catalog, id, &mut plan, event.deliver_at(), now);

            let MatchedEvent {
                retained, outputs, ..
            } = batch
                .iter()
                .find(|matched| matched.retained.sequence == sequence)
                .expect("only events that were taken are planned");
            let compared = compare(retained, outputs, event, &mut plan, suffix.as_deref(), mode);

            // A plan that is too large is tried again at the start of a batch. If it fails there,
            // the event is parked.
            let (replanned, bodies) = match to_replanned(sequence, plan, id) {
                Some(converted) => converted,
                None if index > 0 => return Ok(Some(sequence)),
                None => {
                    let too_large = Rejection::PlansTooLarge;
                    let parked = parked_plan(sequence, id, too_large.code(), too_large.to_string());
                    (parked, Vec::new())
                }
            };

            if let Some(compared) = &compared {
                let difference = &compared.difference;
                let is_correct = !difference.is_change
                    && difference.wrong.is_empty()
                    && outputs.parked.is_none();
                if is_correct {
                    continue;
                }
                check_account(inputs, compared)?;
                step.note_wrong(inputs, compared);
            }
            step.add(replanned, bodies, mode.is_dry());
        }
        Ok(None)
    }
}

impl Step {
    fn new(inputs: StepInputs<'_>) -> Self {
        Self {
            next: inputs.task.next,
            events: Vec::new(),
            payloads: Vec::new(),
            bytes: 0,
            since: inputs.route.since,
            wrong: WrongMessages::default(),
            retracted: Vec::new(),
            settled: Vec::new(),
            obstacle: None,
        }
    }

    /// Returns whether events remain, and the step can take more.
    fn can_continue(&self, task: &RedoTask) -> bool {
        // After an obstacle, a step takes only one page, so that the retry stays cheap.
        let has_retried = task.obstacle.is_some() && self.next > task.next;
        self.next <= task.to
            && !has_retried
            && self.events.len() < EVENTS_MAX as usize
            && self.bytes < limit::REQUEST_BYTES_MAX
    }

    /// Records the wrong messages of an event. Those in other groups are retracted only after the
    /// topic has marked them as wrong, so that an interrupted redo cannot leave them recorded as
    /// correct.
    fn note_wrong(&mut self, inputs: StepInputs<'_>, compared: &Comparison<'_>) {
        if !inputs.catalog.has(Feature::DeliveryRecord) {
            return self.note_wrong_at_format_1(inputs, compared);
        }

        // An earlier step has marked some messages. Only the others have to be searched for.
        let is_marked = |message: &RecordedDelivery| {
            message.detail.status == RecordedStatus::Retracting && !inputs.task.mode.is_dry()
        };
        let name = &inputs.subscription.name;
        self.wrong
            .add(Some(name), compared, |message| !is_marked(message));

        let marked: Vec<_> = compared
            .wrong()
            .filter(|message| is_marked(message))
            .map(|message| (message.queue, message.sequence))
            .collect();
        if marked.is_empty() {
            return;
        }

        let event = compared.kept.sequence;
        if !inputs.retractions.has(event, &marked) {
            let locations = marked
                .iter()
                .map(|(queue, sequence)| (*queue, Some(*sequence)));
            self.retracted.extend(locations);
        }
        self.settled.push((event, marked));
    }

    fn note_wrong_at_format_1(&mut self, inputs: StepInputs<'_>, compared: &Comparison<'_>) {
        let plugin = inputs.task.pipeline.to_string();
        let is_known =
            compared.difference.missing.is_empty() && compared.made.redone_by == Some(plugin);
        let is_remote = |it: &RecordedDelivery| is_remote(inputs, it.queue, it.sequence);
        if !(is_known || inputs.task.mode.is_dry()) || !compared.wrong().any(is_remote) {
            return;
        }
        let event = compared.kept.sequence;
        let wrong: Vec<_> = compared.wrong().map(|it| (it.queue, it.sequence)).collect();
        if !inputs.retractions.has(event, &wrong) {
            self.wrong
                .add(Some(&inputs.subscription.name), compared, is_remote);
        }
        self.settled.push((event, wrong));
    }

    /// Reports the events whose search gave up as failures. They would count as consumed otherwise.
    fn fail_unknown(&mut self, id: SubscriptionId) {
        let unknown = self.wrong.unknown_events();
        for event in &mut self.events {
            let has_begun = self
                .settled
                .iter()
                .any(|(sequence, _)| *sequence == event.sequence);
            if unknown.contains(&event.sequence) && !has_begun {
                let detail = "its wrong message may still wait, but the search reached its limit";
                event.parked =
                    parked_plan(event.sequence, id, "limit_reached", detail.to_owned()).parked;
            }
        }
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

    /// Builds the command of the step. `away` counts the retractions in other groups.
    fn finish(self, inputs: StepInputs<'_>, away: Vec<(QueueId, Corrected)>) -> Proposal<Redo> {
        let plans = self
            .events
            .iter()
            .map(|event| (&event.deliveries, &event.parked));
        let details = inputs
            .catalog
            .has(Feature::DeliveryRecord)
            .then(|| RedoDetails {
                config_digest: digest::of(inputs.task.pipeline.iter()),
                located: self.wrong.located(),
            });

        let command = Redo {
            subscription: inputs.subscription.id,
            id: inputs.task.id,
            next: inputs.task.next,
            upto: self.next - 1,
            revision: inputs.catalog.revision,
            since: self.since,
            elsewhere: cross_group::elsewhere(inputs.catalog, inputs.route.topic.group, plans),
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

/// Finds the subscription of a redo, with the route of its topic.
fn find_subscription<'c>(
    catalog: &'c Catalog,
    task: &RedoTask,
    id: SubscriptionId,
) -> Option<(&'c Arc<TopicRoute>, &'c Arc<Subscription>)> {
    let route = catalog
        .topics
        .values()
        .find(|route| route.topic.id == task.topic)?;
    let subscription = route
        .subscriptions
        .values()
        .find(|subscription| subscription.id == id)?;
    Some((route, subscription))
}

/// Returns the subscription with the version of a redo, or else why the redo must fail.
fn subscription_to_run(
    catalog: &Catalog,
    route: &TopicRoute,
    current: &Arc<Subscription>,
    task: &RedoTask,
) -> Result<Arc<Subscription>, BlockReason> {
    if let Some(failure) = missing_plugin(catalog, task).or_else(|| check_overtaken(current, task))
    {
        return Err(failure);
    }
    redo_subscription(catalog, route, current, task).map_err(|error| block_reason(&error))
}

/// Returns what this redo appends to a message's id to make it unique. `None` at format 1.
fn id_suffix(inputs: StepInputs<'_>) -> Option<String> {
    if !inputs.catalog.has(Feature::DeliveryRecord) {
        return None;
    }
    let topic = &inputs.route.topic.name;
    let name = &inputs.subscription.name;
    Some(format!("#{topic}/{name}/redo{}", inputs.task.id))
}

/// Refuses an event with a wrong message in a queue of another account.
fn check_account(inputs: StepInputs<'_>, compared: &Comparison<'_>) -> Result<(), ServiceError> {
    if !compared.reaches_other_account(inputs.catalog, &inputs.route.topic.name) {
        return Ok(());
    }
    let detail = format!(
        "event {} went to a queue of another account, where a redo cannot retract messages",
        compared.kept.sequence
    );
    Err(Refusal::OtherAccount(detail).into())
}

/// Returns whether a message is in another group than its topic, or was when it was delivered. In
/// that case the topic has no sequence for it.
fn is_remote(inputs: StepInputs<'_>, id: QueueId, sequence: u64) -> bool {
    let is_elsewhere = || {
        let queue = inputs.catalog.queue(id);
        queue.is_some_and(|queue| queue.delivered_to() != inputs.route.topic.group)
    };
    sequence == 0 || is_elsewhere()
}

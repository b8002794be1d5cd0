//! One step of a cursor: plans the next events, and builds the command that commits them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_lane::StepSize;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::{Advance, Replanned};
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::timer;
use millrace_model::router::PlanScope;
use millrace_model::{Event, Feature, Proposal, Revision, Stamp, SubscriptionConfig};
use tokio::time::{Instant, timeout};

use super::draft::{Attempts, PlannedItem, Step, StepInputs};
use super::pace::{self, Pace};
use super::scoring::needs_copies;
use crate::messaging::replan::{
    ParsedEvents, SLICE_EVENTS, Slice, delay_until, has_failed, parse_events, to_replanned,
};
use crate::{Jobs, ServiceError};

impl Jobs<'_> {
    /// Builds the command that advances a subscription over a prefix of `events`. A planning error
    /// becomes the command's obstacle.
    pub(super) async fn plan_step(
        self,
        inputs: StepInputs<'_>,
        events: &[(RetainedEventRef, Bytes)],
        attempts: &mut Attempts,
        pace: &mut Pace,
    ) -> Proposal<Advance> {
        let topic = &inputs.route.topic.name;
        let storage_limit = || {
            self.messaging()
                .storage_obstacle(topic, is_past(inputs, events))
        };
        let mut step = Step {
            events: Vec::new(),
            payloads: Vec::new(),
            bytes: 0,
            upto: inputs.cursor.next - 1,
            since: inputs.route.since,
            obstacle: inputs.blocked.cloned().or_else(storage_limit),
            fired: 0,
            until: Instant::now() + StepSize::TIME_MAX,
        };
        if step.obstacle.is_some() {
            return step.finish(inputs);
        }

        let began = Instant::now();
        let max = pace.items(inputs.cursor);
        let taken = &events[..events.len().min(max as usize)];
        let filled = self.fill_step(inputs, taken, max, attempts, &mut step);
        let filled = if pace.has_overrun() {
            filled.await
        } else {
            // The step keeps the events that are finished, as after an error.
            timeout(pace::OVERRUN, filled).await.unwrap_or(Ok(()))
        };
        if let Err(error) = filled {
            step.obstacle = Some(pace::failure(&error));
        }

        let events_done = events.partition_point(|(event, _)| event.sequence <= step.upto);
        pace.record(
            events_done + step.fired as usize,
            began.elapsed(),
            step.obstacle.as_ref(),
        );

        // Report a slow plugin only while it causes a backlog.
        if events_done < events.len() && depends_on_time(&inputs.subscription.settings.config) {
            step.obstacle = step.obstacle.take().or_else(|| pace.slowness());
        }
        step.finish(inputs)
    }

    /// Adds events to a step, and up to `timers_max` timers between them. Stops before an event
    /// that must be retried, or when the step is full. After an error, the step keeps the finished
    /// events.
    async fn fill_step(
        self,
        inputs: StepInputs<'_>,
        events: &[(RetainedEventRef, Bytes)],
        timers_max: u32,
        attempts: &mut Attempts,
        step: &mut Step,
    ) -> Result<(), ServiceError> {
        let last_accepted_at = events.iter().map(|(event, _)| event.accepted_at).max();
        let until = last_accepted_at.or(inputs.now);
        let mut timers = self.step_timers(inputs, until, timers_max).await?;

        // A step without events fires its timers by the clock.
        if let Some((timers, now)) = timers.as_mut().zip(inputs.now) {
            timers.fire(inputs.cursor.next, now, attempts, step).await?;
        }

        let state_copy = || inputs.memory.and_then(|memory| memory.copy_changes());
        let repeats = attempts.counted_events.clone();
        for slice in slices(inputs, events, &repeats) {
            let (first, _) = &slice[0];
            if let Some(timers) = &mut timers
                && !timers
                    .fire(first.sequence, first.accepted_at, attempts, step)
                    .await?
            {
                break;
            }

            let (last, _) = &slice[slice.len() - 1];
            if first.is_erased() {
                step.upto = last.sequence;
                continue;
            }

            // Events on a side that lacks the subscription are done without a plan.
            let Some(inputs) = inputs.for_event(first.sequence) else {
                Box::pin(self.shadow_added(inputs, slice)).await?;
                step.upto = last.sequence;
                continue;
            };

            if let Some(mut copy) = state_copy() {
                copy.save(step.position(first.sequence));
            }
            let subscription = Arc::clone(inputs.subscription);
            let scope = if repeats.contains(&first.sequence) {
                PlanScope::Repeat(subscription)
            } else {
                PlanScope::Follow(subscription)
            };
            let planned = self
                .plan_together(inputs, scope, slice, &mut step.since)
                .await?;

            let counted = planned.iter().filter(|item| item.plan.is_some());
            attempts
                .counted_events
                .extend(counted.map(|item| item.sequence));

            // A failed event must leave no writes in the copy either.
            if planned.iter().any(|item| item.is_last)
                && let Some(mut copy) = state_copy()
            {
                copy.undo_failed();
            }

            let added_all = planned
                .into_iter()
                .all(|item| step.add(inputs, item, attempts));
            if !added_all || step.is_full() {
                break;
            }
        }

        if step.obstacle.is_some() {
            // Each retry of a failed event counts, so that a guard ends a version that is stuck.
            attempts.counted_events.remove(&attempts.sequence);
            attempts.counted_timer = None;
        }
        Ok(())
    }

    /// Lets a shadow run a stateful subscription that only its new side has.
    async fn shadow_added(
        self,
        inputs: StepInputs<'_>,
        events: &[(RetainedEventRef, Bytes)],
    ) -> Result<(), ServiceError> {
        if !needs_copies(inputs) {
            return Ok(());
        }
        let parsed = events
            .iter()
            .map(|(_, text)| Event::from_json(text.clone()));
        let parsed = Arc::from_iter(parsed.flatten());
        let accepted_at = events.first().map(|(event, _)| event.accepted_at);
        self.compare_on_copies(inputs, &Slice::from_events(&parsed, accepted_at))
            .await
    }

    /// Plans events that were accepted at the same time, or whose time does not matter.
    async fn plan_together(
        self,
        inputs: StepInputs<'_>,
        scope: PlanScope,
        events: &[(RetainedEventRef, Bytes)],
        since: &mut Revision,
    ) -> Result<Vec<PlannedItem>, ServiceError> {
        let subscription = inputs.subscription;
        let texts = events
            .iter()
            .map(|(retained, text)| (retained.sequence, text.clone()));
        let ParsedEvents {
            sequences,
            events: mut parsed,
            unreadable,
        } = parse_events(texts, subscription.id);
        let mut planned: Vec<_> = unreadable
            .into_iter()
            .map(PlannedItem::unreadable)
            .collect();

        let has_new_ids = inputs.assign_replay_ids(&mut parsed);
        let accepted_at = events.first().map(|(event, _)| event.accepted_at);
        let events: Arc<[Event]> = parsed.into();
        let slice = Slice {
            side: inputs.side,
            ..Slice::from_events(&events, accepted_at)
        };
        let plans = self
            .plan_and_score(inputs, scope, slice, inputs.memory)
            .await?;

        let now = self.context.clock().now();
        let is_link = inputs.catalog.has(Feature::AccountableLinks) && subscription.owner.is_some();
        for ((sequence, mut plan), event) in sequences.into_iter().zip(plans).zip(&*events) {
            *since = plan.since.max(*since);
            delay_until(
                inputs.catalog,
                subscription.id,
                &mut plan,
                event.deliver_at(),
                now,
            );

            if is_link {
                for delivery in &mut plan.deliveries {
                    delivery.marks.stamp = Stamp::Retained(sequence);
                }
            }

            let is_last = inputs.memory.is_some() && has_failed(&plan);
            let mimics_timer = has_failed(&plan)
                && timer::is_event_of(event, &inputs.route.topic.name, &subscription.name);
            let mut plan = to_replanned(sequence, plan, subscription.id);
            if (has_new_ids || mimics_timer)
                && let Some((replanned, bodies)) = &mut plan
            {
                replace_event(replanned, bodies, stored_form(event, mimics_timer));
            }

            planned.push(PlannedItem {
                sequence,
                timer: None,
                plan,
                is_last,
            });
        }

        planned.sort_by_key(|item| item.sequence);
        Ok(planned)
    }
}

/// Splits events into the runs that can be planned together. `repeats` were planned before.
fn slices<'e>(
    inputs: StepInputs<'_>,
    events: &'e [(RetainedEventRef, Bytes)],
    repeats: &BTreeSet<u64>,
) -> Vec<&'e [(RetainedEventRef, Bytes)]> {
    // The group may apply only a part of the step, so a copy of the state needs a savepoint
    // before each event.
    let has_copy = inputs
        .memory
        .is_some_and(|memory| memory.copy_changes().is_some());
    let depends_on_time = depends_on_time(&inputs.subscription.settings.config)
        || inputs.subscription.open_change().is_some();

    let runs = events.chunk_by(|(one, _), (next, _)| {
        !has_copy
            && one.is_erased() == next.is_erased()
            && (!depends_on_time || one.accepted_at == next.accepted_at)
            && repeats.contains(&one.sequence) == repeats.contains(&next.sequence)
            && inputs.is_same_side(one.sequence, next.sequence)
    });
    let max = if depends_on_time {
        SLICE_EVENTS
    } else {
        usize::MAX
    };
    runs.flat_map(|run| run.chunks(max)).collect()
}

/// Returns whether the next events are replayed, or are older than the subscription.
fn is_past(inputs: StepInputs<'_>, events: &[(RetainedEventRef, Bytes)]) -> bool {
    let created_at = inputs.subscription.settings.created_at;
    let is_older = |(event, _): &(RetainedEventRef, Bytes)| event.accepted_at < created_at;
    inputs.cursor.replay.is_some() || events.first().is_some_and(is_older)
}

/// Returns whether the time at which an event was accepted can affect the subscription's output, or
/// that of a topic it delivers to.
fn depends_on_time(config: &SubscriptionConfig) -> bool {
    let mut destinations = config.all_destinations();
    let delivers_to_topic = destinations.any(|to| matches!(to, DestinationRef::Topic(_)));
    config.all_plugins().next().is_some() || config.notification.is_some() || delivers_to_topic
}

/// Returns the stored form of an event. A redrive recognizes a timer by its type and source, so a
/// published event that mimics one is parked with another source.
fn stored_form(event: &Event, mimics_timer: bool) -> Bytes {
    let mut event = Cow::Borrowed(event);
    if mimics_timer {
        event.to_mut().source.push_str("#published");
        event.to_mut().text = None;
    }
    event.stored()
}

/// Makes the deliveries and parked entries of a plan use `body` in place of the stored event.
fn replace_event(plan: &mut Replanned, bodies: &mut Vec<Bytes>, body: Bytes) {
    if plan.deliveries.is_empty() && plan.parked.is_empty() {
        return;
    }

    // Payload 0 is the stored event, and the bodies count from 1.
    bodies.insert(0, body);
    plan.payloads += 1;
    for delivery in &mut plan.deliveries {
        delivery.payload += 1;
    }
    for park in &mut plan.parked {
        park.payload += 1;
    }
}

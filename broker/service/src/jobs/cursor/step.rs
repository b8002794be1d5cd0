//! One step of a cursor: plans the next events, and builds the command that commits them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_lane::StepSize;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::{Advance, Replanned};
use millrace_model::log::query::KeptEvent;
use millrace_model::messaging::timer;
use millrace_model::router::Scope;
use millrace_model::{Event, Feature, Proposal, Revision, Stamp, SubscriptionConfig};
use tokio::time::{Instant, timeout};

use super::draft::{Here, Planned, Step, Tried};
use super::pace::{self, Pace};
use crate::messaging::plugin_state::StepMemory;
use crate::messaging::replan::{SLICE_EVENTS, Slice, delay_until, failed, readable, replanned};
use crate::{Jobs, ServiceError};

impl Jobs<'_> {
    /// Makes the command that takes a subscription over the first of these events, which are the
    /// next ones. An error of planning becomes its obstacle. `counted` has the events that scores
    /// and tallies have counted, and gets those that they count now.
    pub(super) async fn plan_step(
        self,
        (here, memory): (Here<'_>, Option<&Arc<StepMemory>>),
        events: &[(KeptEvent, Bytes)],
        (tried, counted, pace): (&mut Tried, &mut BTreeSet<u64>, &mut Pace),
    ) -> Proposal<Advance> {
        let topic = &here.route.topic.name;
        let is_full = || {
            self.messaging()
                .storage_obstacle(topic, is_past(here, events))
        };
        let mut step = Step {
            events: Vec::new(),
            payloads: Vec::new(),
            bytes: 0,
            upto: here.cursor.next - 1,
            since: here.route.since,
            obstacle: here.blocked.cloned().or_else(is_full),
            fired: 0,
            until: Instant::now() + StepSize::TIME_MAX,
        };
        if step.obstacle.is_some() {
            return step.finish(here);
        }
        let began = Instant::now();
        let most = pace.items(here.cursor);
        let taken = &events[..events.len().min(most as usize)];
        let filled = self.fill_step((here, memory), (taken, most), (tried, counted), &mut step);
        let filled = match pace.has_overrun() {
            true => filled.await,
            // The step keeps the events that are finished, as after an error.
            false => timeout(pace::OVERRUN, filled).await.unwrap_or(Ok(())),
        };
        if let Err(error) = filled {
            step.obstacle = Some(pace::failure(&error));
        }
        let done = events.partition_point(|(event, _)| event.sequence <= step.upto);
        pace.record(
            done + step.fired as usize,
            began.elapsed(),
            step.obstacle.as_ref(),
        );
        if done < events.len() && heeds_time(&here.subscription.settings.config) {
            step.obstacle = step.obstacle.take().or_else(|| pace.slowness());
        }
        step.finish(here)
    }

    /// Adds events to a step, and up to `timers_max` timers between them. It ends before one that
    /// the plugin gets again, and when it is large enough or its time is up. After an error, the
    /// step has those that are finished.
    async fn fill_step(
        self,
        (here, memory): (Here<'_>, Option<&Arc<StepMemory>>),
        (events, timers_max): (&[(KeptEvent, Bytes)], u32),
        (tried, counted): (&mut Tried, &mut BTreeSet<u64>),
        step: &mut Step,
    ) -> Result<(), ServiceError> {
        let until = events.iter().map(|it| it.0.accepted_at).max().or(here.now);
        let mut timers = self.step_timers((here, memory), until, timers_max).await?;
        if let Some((timers, now)) = timers.as_mut().zip(here.now) {
            timers.fire((here.cursor.next, now), tried, step).await?;
        }
        let copy = || memory.and_then(|memory| memory.copy_changes());
        // The group may apply only a part of the step, so a copy of the state needs a savepoint
        // before each event.
        let has_copy = copy().is_some();
        let heeds_time = heeds_time(&here.subscription.settings.config);
        let at = |event: &(KeptEvent, Bytes)| event.0.accepted_at;
        let repeats = counted.clone();
        let is_repeat = |event: &(KeptEvent, Bytes)| repeats.contains(&event.0.sequence);
        let go_together = |one: &_, next: &_| {
            !has_copy && (!heeds_time || at(one) == at(next)) && is_repeat(one) == is_repeat(next)
        };
        let most = if heeds_time { SLICE_EVENTS } else { usize::MAX };
        let runs = events.chunk_by(go_together);
        let slices: Vec<_> = runs.flat_map(|run| run.chunks(most)).collect();
        for together in slices {
            let next = (together[0].0.sequence, at(&together[0]));
            if let Some(timers) = &mut timers
                && !timers.fire(next, tried, step).await?
            {
                break;
            }
            if let Some(mut copy) = copy() {
                copy.save(step.position(next.0));
            }
            let subscription = Arc::clone(here.subscription);
            let scope = if is_repeat(&together[0]) {
                Scope::Repeat(subscription)
            } else {
                Scope::Follow(subscription)
            };
            let planned = self.plan_together((here, memory), scope, together, &mut step.since);
            let planned = planned.await?;
            let decided = planned.iter().filter(|it| it.plan.is_some());
            counted.extend(decided.map(|it| it.sequence));
            if let Some(mut copy) = copy().filter(|_| planned.iter().any(|it| it.is_last)) {
                // A failed event leaves nothing in either state.
                copy.undo_failed();
            }
            let mut planned = planned.into_iter();
            let is_whole = planned.all(|planned| step.add(here, planned, tried));
            if !is_whole || step.is_full() {
                break;
            }
        }
        if step.obstacle.is_some() {
            // Each retry of a failed event counts, so that a guard ends a version that is stuck.
            counted.remove(&tried.sequence);
            tried.counted_timer = None;
        }
        Ok(())
    }

    /// Plans events that were accepted at the same time, or whose time does not matter.
    async fn plan_together(
        self,
        (here, memory): (Here<'_>, Option<&Arc<StepMemory>>),
        scope: Scope,
        events: &[(KeptEvent, Bytes)],
        since: &mut Revision,
    ) -> Result<Vec<Planned>, ServiceError> {
        let subscription = here.subscription;
        let texts = events.iter();
        let texts = texts.map(|(kept, text)| (kept.sequence, text.clone()));
        let (sequences, mut readable, unreadable) = readable(texts, subscription.id);
        let mut all: Vec<_> = unreadable.into_iter().map(Planned::unreadable).collect();
        let renames = here.rename(&mut readable);
        let accepted_at = events.first().map(|(event, _)| event.accepted_at);
        let events: Arc<[Event]> = readable.into();
        let place = (here.catalog, here.route);
        let accepted = Slice::of_events(&events, accepted_at);
        let lent = memory.map(StepMemory::lend);
        let plans = self
            .messaging()
            .replan(place, scope, accepted, lent)
            .await?;
        let now = self.context.clock().now();
        let is_link = here.catalog.has(Feature::AccountableLinks) && subscription.owner.is_some();
        for ((sequence, mut plan), event) in sequences.into_iter().zip(plans).zip(&*events) {
            *since = plan.since.max(*since);
            let own = (&**here.catalog, subscription.id);
            delay_until(own, &mut plan, event.deliver_at(), now);
            if is_link {
                let deliveries = plan.deliveries.iter_mut();
                deliveries.for_each(|it| it.marks.stamp = Stamp::Retained(sequence));
            }
            let is_last = memory.is_some() && failed(&plan);
            let poses = failed(&plan)
                && timer::is_event_of(event, &here.route.topic.name, &subscription.name);
            let mut plan = replanned(sequence, plan, subscription.id);
            if let Some((replanned, bodies)) = plan.as_mut().filter(|_| renames || poses) {
                replace(replanned, bodies, stored_form(event, poses));
            }
            all.push(Planned {
                sequence,
                timer: None,
                plan,
                is_last,
            });
        }
        all.sort_by_key(|planned| planned.sequence);
        Ok(all)
    }
}

/// Whether the next events are replayed, or are older than the subscription.
fn is_past(here: Here<'_>, events: &[(KeptEvent, Bytes)]) -> bool {
    let created_at = here.subscription.settings.created_at;
    let is_older = |(event, _): &(KeptEvent, Bytes)| event.accepted_at < created_at;
    here.cursor.replay.is_some() || events.first().is_some_and(is_older)
}

/// Whether it matters to the subscription, or to those of a topic behind it, when an event was
/// accepted.
fn heeds_time(config: &SubscriptionConfig) -> bool {
    let mut to = config.all_destinations();
    let leads_on = to.any(|to| matches!(to, DestinationRef::Topic(_)));
    config.all_plugins().next().is_some() || config.notification.is_some() || leads_on
}

/// The stored form of an event. A redrive recognizes a timer by its type and source, so a published
/// event that `poses` as one is parked with another source.
fn stored_form(event: &Event, poses: bool) -> Bytes {
    let mut event = Cow::Borrowed(event);
    if poses {
        event.to_mut().source.push_str("#published");
        event.to_mut().text = None;
    }
    event.stored()
}

/// Makes deliveries and parked entries use `form` in place of the stored event.
fn replace(event: &mut Replanned, bodies: &mut Vec<Bytes>, form: Bytes) {
    if event.deliveries.is_empty() && event.parked.is_empty() {
        return;
    }
    bodies.insert(0, form);
    event.payloads += 1;
    let deliveries = event.deliveries.iter_mut().map(|it| &mut it.payload);
    let parks = event.parked.iter_mut().map(|it| &mut it.payload);
    deliveries.chain(parks).for_each(|payload| *payload += 1);
}

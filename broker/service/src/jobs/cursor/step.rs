//! One step of a cursor: plans the next events, and builds the command that commits them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_lane::StepSize;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::config::subscription::{DestinationRef, OnFailure};
use millrace_model::jobs::cursor::{Cursor, Obstacle, Replaying};
use millrace_model::log::command::{Advance, Replanned};
use millrace_model::log::query::KeptEvent;
use millrace_model::router::{Rejection, Scope};
use millrace_model::{Event, Feature, Name, Proposal, Revision, Stamp, SubscriptionConfig, limit};
use tokio::time::{Instant, timeout};

use super::pace::{self, Pace};
use crate::messaging::cross_group;
use crate::messaging::plugin_state::StepMemory;
use crate::messaging::replan::{SLICE_EVENTS, delay_until, failed, readable, replanned, stays};
use crate::{Jobs, ServiceError};

/// How often a plugin gets an event with `on_failure: retry`.
const ATTEMPTS_MAX: u32 = 10;

/// A subscription at its next event.
#[derive(Clone, Copy)]
pub(super) struct Here<'h> {
    pub(super) catalog: &'h Arc<Catalog>,
    pub(super) route: &'h Arc<TopicRoute>,
    pub(super) subscription: &'h Arc<Subscription>,
    pub(super) cursor: &'h Cursor,
    /// An obstacle that is known before the step is planned.
    pub(super) blocked: Option<&'h Obstacle>,
}

/// The event that a plugin failed on last, and how often.
#[derive(Default)]
pub(super) struct Tried {
    sequence: u64,
    times: u32,
}

/// An event that was planned.
struct Planned {
    sequence: u64,
    /// The new plan and the changed forms; nothing when the request had no room left.
    plan: Option<(Replanned, Vec<Bytes>)>,
    /// Whether a stateful plugin failed on it. The plans of later events are then discarded.
    is_last: bool,
}

/// A step in the making.
struct Step {
    events: Vec<Replanned>,
    payloads: Vec<Bytes>,
    /// About how many bytes the command has.
    bytes: usize,
    /// The last event that is done.
    upto: u64,
    /// The last revision that changed what the plans follow.
    since: Revision,
    obstacle: Option<Obstacle>,
}

impl Tried {
    /// Whether the plugin gets the event again after this failure.
    fn again(&mut self, sequence: u64, on_failure: OnFailure) -> bool {
        if self.sequence != sequence {
            *self = Self { sequence, times: 0 };
        }
        self.times = self.times.saturating_add(1);
        match on_failure {
            OnFailure::Stop => true,
            OnFailure::Retry => self.times < ATTEMPTS_MAX,
            OnFailure::Park | OnFailure::Skip | OnFailure::Reject => false,
        }
    }
}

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
        };
        if step.obstacle.is_some() {
            return step.finish(here);
        }
        let began = Instant::now();
        let taken = &events[..events.len().min(pace.items(here.cursor) as usize)];
        let filled = self.fill_step((here, memory), taken, (tried, counted), &mut step);
        let filled = match pace.has_overrun() {
            true => filled.await,
            // The step keeps the events that are finished, as after an error.
            false => timeout(pace::OVERRUN, filled).await.unwrap_or(Ok(())),
        };
        if let Err(error) = filled {
            step.obstacle = Some(pace::failure(&error));
        }
        let done = events.partition_point(|(event, _)| event.sequence <= step.upto);
        pace.record(done, began.elapsed(), step.obstacle.as_ref());
        if done < events.len() && heeds_time(&here.subscription.settings.config) {
            step.obstacle = step.obstacle.take().or_else(|| pace.slowness());
        }
        step.finish(here)
    }

    /// Adds events to a step. It ends before an event that the plugin gets again, and when it is
    /// large enough or its time is up. After an error, the step has the events that are finished.
    async fn fill_step(
        self,
        (here, memory): (Here<'_>, Option<&Arc<StepMemory>>),
        events: &[(KeptEvent, Bytes)],
        (tried, counted): (&mut Tried, &mut BTreeSet<u64>),
        step: &mut Step,
    ) -> Result<(), ServiceError> {
        let until = Instant::now() + StepSize::TIME_MAX;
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
            let first = together[0].0.sequence;
            if let Some(mut copy) = copy() {
                copy.save(first);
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
                copy.roll_back(first);
            }
            let mut planned = planned.into_iter();
            let is_whole = planned.all(|planned| step.add(here, planned, tried));
            if !is_whole || step.bytes >= limit::REQUEST_BYTES_MAX || Instant::now() >= until {
                break;
            }
        }
        if step.obstacle.is_some() {
            // Each retry of a failed event counts, so that a guard ends a version that is stuck.
            counted.remove(&tried.sequence);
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
        let renames = here.cursor.replay.filter(|replay| replay.has_new_ids);
        if let Some(replay) = renames {
            let names = (&here.route.topic.name, &subscription.name);
            let events = readable.iter_mut();
            events.for_each(|event| rename(event, names, replay));
        }
        let accepted_at = events.first().map(|(event, _)| event.accepted_at);
        let events: Arc<[Event]> = readable.into();
        let place = (here.catalog, here.route);
        let accepted = (Arc::clone(&events), accepted_at.unwrap_or_default());
        let lent = memory.map(StepMemory::lend);
        let plans = self
            .messaging()
            .replan(place, scope, accepted, lent)
            .await?;
        let now = self.context.clock().now();
        let (topic, name) = (here.route.topic.name.as_str(), subscription.name.as_str());
        let is_link = here.catalog.has(Feature::AccountableLinks)
            && here.catalog.subscription_owner(topic, name).is_some();
        for ((sequence, mut plan), event) in sequences.into_iter().zip(plans).zip(&*events) {
            *since = plan.since.max(*since);
            let own = (&**here.catalog, subscription.id);
            delay_until(own, &mut plan, event.deliver_at(), now);
            if is_link {
                let deliveries = plan.deliveries.iter_mut();
                deliveries.for_each(|it| it.marks.stamp = Stamp::Retained(sequence));
            }
            let is_last = memory.is_some() && failed(&plan);
            let mut plan = replanned(sequence, plan, subscription.id);
            if let Some((replanned, bodies)) = plan.as_mut().filter(|_| renames.is_some()) {
                replace(replanned, bodies, event.stored());
            }
            all.push(Planned {
                sequence,
                plan,
                is_last,
            });
        }
        all.sort_by_key(|planned| planned.sequence);
        Ok(all)
    }
}

impl Planned {
    /// An event that its subscription parks without asking a plugin.
    fn unreadable(event: Replanned) -> Self {
        Self {
            sequence: event.sequence,
            plan: Some((event, Vec::new())),
            is_last: false,
        }
    }
}

impl Step {
    /// Adds the next event. Whether the step goes on behind it.
    fn add(&mut self, here: Here<'_>, planned: Planned, tried: &mut Tried) -> bool {
        let subscription = here.subscription;
        let sequence = planned.sequence;
        let (event, bodies) = match planned.plan {
            Some(plan) => plan,
            // The event had no room in this step: it comes first in the next one.
            None if sequence > here.cursor.next => return false,
            None => {
                let too_large = Rejection::PlansTooLarge;
                let (code, detail) = (too_large.code(), too_large.to_string());
                (stays(sequence, subscription.id, code, detail), Vec::new())
            }
        };
        let mut parks = event.parked.iter();
        let failed = parks.find(|park| park.subscription == subscription.id);
        let on_failure = subscription.settings.config.on_failure;
        if let Some(park) = failed.filter(|_| tried.again(sequence, on_failure)) {
            self.obstacle = Some(Obstacle {
                code: park.code.clone(),
                detail: park.detail.clone(),
                plugin: park.plugin.clone(),
            });
            return false;
        }
        self.upto = sequence;
        let rows = event.deliveries.len() + event.parked.len() + event.decisions.len();
        let rows = rows + event.writes.len();
        if rows > 0 {
            let values = event.writes.iter().filter_map(|write| write.value.as_ref());
            let values = values.map(|value| value.bytes.len()).sum::<usize>();
            let bodies_bytes = bodies.iter().map(Bytes::len).sum::<usize>();
            self.bytes += rows * limit::ROW_BYTES + values + bodies_bytes;
            self.events.push(event);
            self.payloads.extend(bodies);
        }
        !planned.is_last
    }

    fn finish(self, here: Here<'_>) -> Proposal<Advance> {
        let plans = self.events.iter().map(|it| (&it.deliveries, &it.parked));
        let command = Advance {
            subscription: here.subscription.id,
            step: here.cursor.step,
            upto: self.upto,
            revision: here.catalog.revision,
            since: self.since,
            elsewhere: cross_group::elsewhere(here.catalog, here.route.topic.group, plans),
            events: self.events,
            obstacle: self.obstacle,
        };
        let payloads = self.payloads;
        Proposal { command, payloads }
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

/// Gives an event the id that it has in a replay: the same however often a step of it is tried.
fn rename(event: &mut Event, (topic, subscription): (&Name, &Name), replay: Replaying) {
    event.id = format!("{}#{topic}/{subscription}/r{}", event.id, replay.number);
    event.text = None;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_gets_an_event_ten_times_or_until_it_takes_it() {
        let tries = |on_failure: OnFailure| {
            let mut tried = Tried::default();
            assert!(tried.again(3, OnFailure::Stop), "an earlier event");
            let again = (0..100).take_while(|_| tried.again(4, on_failure));
            again.count() + 1
        };
        assert_eq!(tries(OnFailure::Retry), 10);
        assert_eq!(tries(OnFailure::Stop), 101);
        assert_eq!(tries(OnFailure::Park), 1);
    }
}

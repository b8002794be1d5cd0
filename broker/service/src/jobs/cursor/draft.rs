//! [`Step`]: the plans of one step of a cursor, as they are collected into its command.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::config::subscription::OnFailure;
use millrace_model::event::Attribute;
use millrace_model::jobs::cursor::{BlockReason, Cursor};
use millrace_model::log::command::{Advance, Replanned};
use millrace_model::messaging::timer::{Timer, TimerId};
use millrace_model::router::{PlanSide, Rejection};
use millrace_model::{Event, Proposal, Revision, Timestamp, limit};
use tokio::time::Instant;

use super::sides::{CursorSide, Sides};
use crate::base::lookup::ResolvedSubscription;
use crate::messaging::cross_group;
use crate::messaging::plugin_state::{StepMemory, is_stateful};
use crate::messaging::replan::parked_plan;

/// The attribute of a stored timer that holds the number of the replay that set it, if that replay
/// gives events new ids.
const REPLAY: &str = "millracereplay";

/// The number of attempts at an event with `on_failure: retry`.
const ATTEMPTS_MAX: u32 = 10;

/// A subscription at its cursor, with the inputs of its next step.
#[derive(Clone, Copy)]
pub(super) struct StepInputs<'h> {
    pub(super) catalog: &'h Arc<Catalog>,
    pub(super) route: &'h Arc<TopicRoute>,
    pub(super) subscription: &'h Arc<Subscription>,
    pub(super) cursor: &'h Cursor,
    /// The state of a stateful plugin. Set only while the step is planned and committed.
    pub(super) memory: Option<&'h Arc<StepMemory>>,
    /// An obstacle that is known before the step is planned.
    pub(super) blocked: Option<&'h BlockReason>,
    /// For a step without events: the time up to which timers fire.
    pub(super) now: Option<Timestamp>,
    /// The sides of the step's events. Set only while the step is planned and committed.
    pub(super) sides: Option<&'h Sides>,
    /// The side that `subscription` is on.
    pub(super) side: PlanSide,
}

/// The attempts of earlier steps that the cursor does not record.
#[derive(Default)]
pub(super) struct Attempts {
    /// The event that the plugin last failed on. With `timer`, it failed on that timer before the
    /// event. `times` counts the consecutive failures.
    pub(super) sequence: u64,
    timer: Option<TimerId>,
    times: u32,
    /// The last timer that was planned, and so counted in scores and statistics.
    pub(super) counted_timer: Option<TimerId>,
    /// Events that were planned, and so counted in scores and statistics, but not yet committed.
    pub(super) counted_events: BTreeSet<u64>,
}

/// An event or timer that was planned.
pub(super) struct PlannedItem {
    /// For a timer, the sequence of the event after it.
    pub(super) sequence: u64,
    /// The timer, with its event.
    pub(super) timer: Option<(TimerId, Event)>,
    /// The new plan and the bodies that plugins changed; `None` if they did not fit into the
    /// request.
    pub(super) plan: Option<(Replanned, Vec<Bytes>)>,
    /// Whether a stateful plugin failed on it. The plans of later events are then discarded.
    pub(super) is_last: bool,
}

/// A step while its plans are collected.
pub(super) struct Step {
    pub(super) events: Vec<Replanned>,
    pub(super) payloads: Vec<Bytes>,
    /// The estimated size of the command.
    pub(super) bytes: usize,
    /// The sequence of the last event that is done.
    pub(super) upto: u64,
    /// The last revision that changed the configuration on which the plans depend.
    pub(super) since: Revision,
    pub(super) obstacle: Option<BlockReason>,
    /// The number of timers that are done.
    pub(super) fired: u32,
    /// The deadline for planning.
    pub(super) until: Instant,
}

impl<'h> StepInputs<'h> {
    pub(super) fn new(resolved: ResolvedSubscription<'h>, cursor: &'h Cursor) -> Self {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        Self {
            catalog,
            route,
            subscription,
            cursor,
            memory: None,
            blocked: None,
            now: None,
            sides: None,
            side: PlanSide::default(),
        }
    }

    /// Returns these inputs with the subscription as one side has it.
    pub(super) fn on(self, side: &'h CursorSide) -> Self {
        Self {
            subscription: &side.subscription,
            side: side.plan_side,
            ..self
        }
    }

    /// Returns these inputs for one event; `None` if its side lacks the subscription.
    pub(super) fn for_event(self, sequence: u64) -> Option<Self> {
        let side = self.sides?.of(sequence)?;
        let config = &side.subscription.settings.config;
        let has_state = config.canary.is_some() || is_stateful(self.catalog, config.stages());
        Some(Self {
            memory: if has_state { self.memory } else { None },
            ..self.on(side)
        })
    }

    /// Returns whether two events take the same side.
    pub(super) fn is_same_side(self, one: u64, other: u64) -> bool {
        self.sides
            .is_none_or(|sides| sides.takes_other(one) == sides.takes_other(other))
    }

    pub(super) fn resolved(self) -> ResolvedSubscription<'h> {
        ResolvedSubscription {
            catalog: self.catalog,
            route: self.route,
            subscription: self.subscription,
        }
    }

    /// In a replay with new ids, gives events those ids, and returns true. A retried step gives the
    /// same ids.
    pub(super) fn assign_replay_ids(self, events: &mut [Event]) -> bool {
        let Some(replay) = self.cursor.replay.filter(|replay| replay.has_new_ids) else {
            return false;
        };
        let number = replay.number.to_string();
        for event in events {
            self.append_replay_id(event, &number);
        }
        true
    }

    fn append_replay_id(self, event: &mut Event, replay: &str) {
        let topic = &self.route.topic.name;
        let subscription = &self.subscription.name;
        event.id = format!("{}#{topic}/{subscription}/r{replay}", event.id);
        event.text = None;
    }

    /// Builds the event with which a timer fires.
    pub(super) fn timer_event(self, timer: &Timer) -> Event {
        let mut event = timer.event(&self.route.topic.name, &self.subscription.name);

        // A timer that a replay has set gets that replay's id, even if it fires after the replay.
        let tag = event
            .extensions
            .extract_if(.., |(name, _)| name == REPLAY)
            .next();
        if !self.assign_replay_ids(std::slice::from_mut(&mut event))
            && let Some((_, replay)) = tag
        {
            self.append_replay_id(&mut event, &replay.text());
        }
        event
    }
}

impl Attempts {
    /// Counts a failure on an event, or on a timer before it. Returns whether the plugin gets it
    /// again.
    fn record_failure(
        &mut self,
        sequence: u64,
        timer: Option<&TimerId>,
        on_failure: OnFailure,
    ) -> bool {
        if (self.sequence, self.timer.as_ref()) != (sequence, timer) {
            self.sequence = sequence;
            self.timer = timer.cloned();
            self.times = 0;
        }

        self.times = self.times.saturating_add(1);
        match on_failure {
            OnFailure::Stop => true,
            OnFailure::Retry => self.times < ATTEMPTS_MAX,
            OnFailure::Park | OnFailure::Skip | OnFailure::Reject => false,
        }
    }
}

impl PlannedItem {
    /// Wraps the plan that parks an event which could not be parsed.
    pub(super) fn unreadable(event: Replanned) -> Self {
        Self {
            sequence: event.sequence,
            timer: None,
            plan: Some((event, Vec::new())),
            is_last: false,
        }
    }
}

impl Step {
    /// Returns the position of an event, or of a timer before it, in the order of this step.
    pub(super) fn position(&self, sequence: u64) -> u64 {
        sequence + u64::from(self.fired)
    }

    /// Returns whether the step has reached its size or its deadline.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= limit::REQUEST_BYTES_MAX || Instant::now() >= self.until
    }

    /// Adds the next event or timer. Returns whether the step can continue after it.
    pub(super) fn add(
        &mut self,
        inputs: StepInputs<'_>,
        planned: PlannedItem,
        attempts: &mut Attempts,
    ) -> bool {
        let subscription = inputs.subscription;
        let sequence = planned.sequence;
        let (mut event, mut bodies) = match planned.plan {
            Some(plan) => plan,
            // The event did not fit into this step, and comes first in the next one.
            None if self.position(sequence) > inputs.cursor.next => return false,
            // It does not even fit into an empty step.
            None => {
                let too_large = Rejection::PlansTooLarge;
                let detail = too_large.to_string();
                let plan = parked_plan(sequence, subscription.id, too_large.code(), detail);
                (plan, Vec::new())
            }
        };

        // A failure that is to be retried blocks the cursor, instead of parking the event.
        let failure = event
            .parked
            .iter()
            .find(|park| park.subscription == subscription.id);
        let on_failure = subscription.settings.config.on_failure;
        let timer = planned.timer.as_ref().map(|(id, _)| id);
        if let Some(park) = failure
            && attempts.record_failure(sequence, timer, on_failure)
        {
            let detail = timer.map_or(park.detail.clone(), |timer| {
                format!(
                    "the timer {:?} failed: {}; `millrace plugin state cancel-timer` skips it",
                    timer.key, park.detail
                )
            });
            self.obstacle = Some(BlockReason {
                code: park.code.clone(),
                detail,
                plugin: park.plugin.clone(),
            });
            return false;
        }

        if let Some(replay) = inputs.cursor.replay.filter(|replay| replay.has_new_ids) {
            mark_replayed(&mut event, replay.number);
        }
        match planned.timer {
            Some((id, timer_event)) => {
                self.fired += 1;
                mark_fired(&mut event, &mut bodies, id, &timer_event);
            }
            None => self.upto = sequence,
        }

        self.push_plan(event, bodies);
        !planned.is_last
    }

    /// Adds a plan to the command and counts its size, unless it writes no row.
    fn push_plan(&mut self, plan: Replanned, bodies: Vec<Bytes>) {
        let writes = plan.writes.iter().chain(plan.timer_writes());
        let rows = plan.deliveries.len()
            + plan.parked.len()
            + plan.decisions.len()
            + writes.clone().count()
            + usize::from(plan.fired().is_some());
        if rows == 0 {
            return;
        }

        let values = writes.filter_map(|write| write.value.as_ref());
        let value_bytes = values.map(|value| value.bytes.len()).sum::<usize>();
        let body_bytes = bodies.iter().map(Bytes::len).sum::<usize>();
        self.bytes += rows * limit::ROW_BYTES + value_bytes + body_bytes;
        self.events.push(plan);
        self.payloads.extend(bodies);
    }

    /// Builds the command that commits the step.
    pub(super) fn finish(self, inputs: StepInputs<'_>) -> Proposal<Advance> {
        let plans = self
            .events
            .iter()
            .map(|plan| (&plan.deliveries, &plan.parked));
        let command = Advance {
            subscription: inputs.subscription.id,
            step: inputs.cursor.step,
            upto: self.upto,
            revision: inputs.catalog.revision,
            since: self.since,
            elsewhere: cross_group::elsewhere(inputs.catalog, inputs.route.topic.group, plans),
            events: self.events,
            obstacle: self.obstacle,
        };
        let payloads = self.payloads;
        Proposal { command, payloads }
    }
}

/// Marks a plan as that of a fired timer. No topic stores the timer's event, so the plan carries it
/// as a body if a delivery or park refers to it.
fn mark_fired(plan: &mut Replanned, bodies: &mut Vec<Bytes>, id: TimerId, event: &Event) {
    plan.timers.get_or_insert_default().fired = Some(id);

    // Payload 0 is the event itself, and the bodies count from 1.
    let deliveries = plan
        .deliveries
        .iter_mut()
        .map(|delivery| &mut delivery.payload);
    let parks = plan.parked.iter_mut().map(|park| &mut park.payload);
    let payloads: Vec<_> = deliveries.chain(parks).collect();
    if payloads.iter().any(|payload| **payload == 0) {
        bodies.insert(0, event.stored());
        plan.payloads += 1;
    } else {
        payloads.into_iter().for_each(|payload| *payload -= 1);
    }
}

/// Tags the timers that a replay with new ids sets, since they may fire after its end.
fn mark_replayed(plan: &mut Replanned, number: u64) {
    for write in plan.timers.iter_mut().flat_map(|timers| &mut timers.writes) {
        if let Some(value) = write.value.take() {
            let timer = Timer::from_entry((write.key.clone(), value));
            let (mut attributes, data) = timer.parts();
            attributes.insert(REPLAY.to_owned(), Attribute::Text(number.to_string()));
            *write = Timer::new(timer.id, &attributes, &data).into_write();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_gets_an_event_ten_times_or_until_it_takes_it() {
        let tries = |on_failure: OnFailure| {
            let mut attempts = Attempts::default();
            assert!(
                attempts.record_failure(3, None, OnFailure::Stop),
                "an earlier event"
            );
            let again = (0..100).take_while(|_| attempts.record_failure(4, None, on_failure));
            again.count() + 1
        };
        assert_eq!(tries(OnFailure::Retry), 10);
        assert_eq!(tries(OnFailure::Stop), 101);
        assert_eq!(tries(OnFailure::Park), 1);
    }
}

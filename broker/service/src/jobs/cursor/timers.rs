//! Fires a subscription's timers: between its events, or by the clock once it has caught up.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::jobs::cursor::Cursor;
use millrace_model::messaging::memory::{Memory as _, Moved};
use millrace_model::messaging::timer::Timer;
use millrace_model::router::{PlanError, Scope};
use millrace_model::{Answer, Catalog, Query, SubscriptionConfig, Timestamp};

use super::draft::{Attempts, PlannedItem, Step, StepInputs};
use crate::messaging::plugin_state::timers::{DueTimers, NEXT_TIMER, NextItem};
use crate::messaging::plugin_state::{StepMemory, has_timers};
use crate::messaging::replan::{SLICE_EVENTS, Slice, delay_until, has_failed, to_replanned};
use crate::{Jobs, ServiceError};

/// An idle subscription fires a timer this late, so that close timers share a commit.
pub(super) const SLACK: Duration = Duration::from_millis(10);

pub(super) struct StepTimers<'s> {
    jobs: Jobs<'s>,
    inputs: StepInputs<'s>,
    memory: &'s Arc<StepMemory>,
    due: DueTimers<'s>,
    /// The maximum number of timers that fire in the step.
    max: u32,
}

/// Returns whether the version in force has timers. Otherwise pending timers are held back.
pub(crate) fn fires(catalog: &Catalog, config: &SubscriptionConfig) -> bool {
    let switched = config.canary.as_ref().filter(|it| it.share_percent == 100);
    has_timers(catalog, switched.map_or(config.stages(), |it| it.stages()))
}

fn moved(Moved: Moved) -> ServiceError {
    PlanError::Unavailable(Moved.to_string()).into()
}

impl<'s> Jobs<'s> {
    /// Returns how long an idle subscription must wait for its next timer, and the group's current
    /// time. Returns `None` if no timer will fire.
    pub(super) async fn timer_wait(
        self,
        inputs: StepInputs<'_>,
    ) -> Result<Option<(Duration, Timestamp)>, ServiceError> {
        let StepInputs {
            catalog,
            route,
            subscription,
            cursor,
            ..
        } = inputs;
        if !fires(catalog, &subscription.settings.config) || !follows_clock(catalog, cursor) {
            return Ok(None);
        }
        let query = Query::Timers {
            subscription: subscription.id,
            step: None,
            wanted: NEXT_TIMER,
        };
        let due = match self.context.log().look(route.topic.group, query).await? {
            Answer::Timers(page) => page.first_due(),
            Answer::Refused(refusal) => return Err(refusal.into()),
            _ => return Err(ServiceError::bug("expected timers")),
        };
        let Some(due) = due.map(|due| due.plus_ms(SLACK.as_millis() as u64)) else {
            return Ok(None);
        };
        let now = self.messaging().group_time(route.topic.group).await?;
        Ok(Some((Duration::from_millis(due.since(now)), now)))
    }

    /// Returns the timers that a step can fire up to `until`; `None` if its version has none.
    pub(super) async fn step_timers(
        self,
        inputs: StepInputs<'s>,
        until: Option<Timestamp>,
        max: u32,
    ) -> Result<Option<StepTimers<'s>>, ServiceError> {
        let memory = inputs
            .memory
            .filter(|_| fires(inputs.catalog, &inputs.subscription.settings.config));
        let Some((memory, until)) = memory.zip(until) else {
            return Ok(None);
        };
        Ok(Some(StepTimers {
            jobs: self,
            inputs,
            memory,
            due: memory.due_timers(until, max).await.map_err(moved)?,
            max,
        }))
    }
}

/// Returns whether timers fire by the clock. In a replay, they fire by the times of the events. On
/// hold, a restored cluster may still receive the events that would cancel them.
fn follows_clock(catalog: &Catalog, cursor: &Cursor) -> bool {
    cursor.replay.is_none() && !catalog.recovery.is_held()
}

impl StepTimers<'_> {
    /// Adds the timers that are due before the event `sequence`, which was accepted at `at`.
    /// Returns whether the step can continue with that event.
    pub(super) async fn fire(
        &mut self,
        sequence: u64,
        at: Timestamp,
        attempts: &mut Attempts,
        step: &mut Step,
    ) -> Result<bool, ServiceError> {
        loop {
            let first = match self.due.next(at) {
                NextItem::Event => return Ok(true),
                NextItem::Timer(timer) if step.fired < self.max => timer,
                NextItem::Timer(_) | NextItem::Unknown => return Ok(false),
            };
            let counted = attempts.counted_timer.clone();
            let counted = counted.filter(|_| self.inputs.cursor.replay.is_none());
            let is_repeat = |timer: &Timer| Some(&timer.id) <= counted.as_ref();
            let (repeats, position) = (is_repeat(&first), step.position(sequence));
            let has_copy = self.memory.copy_changes().map(|mut it| it.save(position));
            let left = (self.max - step.fired) as usize;
            let max = has_copy.map_or(left.min(SLICE_EVENTS), |()| 1);
            let timers = self.take_simultaneous(first, max, |it| is_repeat(it) == repeats);
            let planned = self.plan(timers, sequence, repeats, step).await?;
            let decided = planned.iter().rfind(|it| it.plan.is_some());
            if let Some((id, _)) = decided
                .and_then(|it| it.timer.as_ref())
                .filter(|_| !repeats)
            {
                attempts.counted_timer = Some(id.clone());
            }
            let has_failed = planned.iter().any(|it| it.is_last);
            if let Some(mut copy) = self.memory.copy_changes().filter(|_| has_failed) {
                copy.undo_failed();
            }
            let mut planned = planned.into_iter();
            if !planned.all(|planned| step.add(self.inputs, planned, attempts)) || step.is_full() {
                return Ok(false);
            }
        }
    }

    /// Removes `first` and the next timers of the same due time, which can be planned together.
    fn take_simultaneous(
        &mut self,
        first: Timer,
        max: usize,
        fits: impl Fn(&Timer) -> bool,
    ) -> Vec<Timer> {
        self.memory.remove_timer(&first.id.key);
        let (due, mut timers) = (first.id.due, vec![first]);
        while timers.len() < max
            && let NextItem::Timer(next) = self.due.next(due)
            && fits(&next)
        {
            self.memory.remove_timer(&next.id.key);
            timers.push(next);
        }
        timers
    }

    async fn plan(
        &self,
        timers: Vec<Timer>,
        sequence: u64,
        repeats: bool,
        step: &mut Step,
    ) -> Result<Vec<PlannedItem>, ServiceError> {
        let (inputs, subscription) = (self.inputs, self.inputs.subscription);
        let events: Vec<_> = timers.iter().map(|it| inputs.timer_event(it)).collect();
        let slice = Slice {
            events: events[..].into(),
            accepted_at: timers[0].id.due,
            are_timers: true,
            side: inputs.side,
        };
        let scope = if repeats {
            Scope::Repeat(Arc::clone(subscription))
        } else {
            Scope::Follow(Arc::clone(subscription))
        };
        let memory = Some(self.memory.lend());
        let plans = self
            .jobs
            .plan_and_score(inputs.resolved(), scope, slice, memory);
        let (plans, now) = (plans.await?, self.jobs.context.clock().now());
        let mut all = Vec::new();
        for (at, (mut plan, event)) in plans.into_iter().zip(events).enumerate() {
            step.since = step.since.max(plan.since);
            delay_until(inputs.catalog, subscription.id, &mut plan, None, now);
            // A later timer that this one has moved or cancelled must not fire.
            let is_later = |key: &String| timers[at + 1..].iter().any(|it| it.id.key == *key);
            let supersedes = plan.writes.timers.iter().any(|it| is_later(&it.key));
            all.push(PlannedItem {
                sequence,
                timer: Some((timers[at].id.clone(), event)),
                is_last: supersedes || has_failed(&plan),
                plan: to_replanned(sequence, plan, subscription.id),
            });
        }
        Ok(all)
    }
}

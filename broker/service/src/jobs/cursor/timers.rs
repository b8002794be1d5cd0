//! Fires a subscription's timers: between its events, or by the clock once it has caught up.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Subscription;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::messaging::memory::{PluginStateAccess as _, StateConflict};
use millrace_model::messaging::timer::Timer;
use millrace_model::router::{PlanError, PlanScope};
use millrace_model::{Catalog, Query, QueryResponse, Timestamp};

use super::draft::{Attempts, PlannedItem, Step, StepInputs};
use crate::catalog::phase::Phase;
use crate::messaging::plugin_state::timers::{DueTimers, NEXT_TIMER, NextItem};
use crate::messaging::plugin_state::{StepMemory, has_timers};
use crate::messaging::replan::{SLICE_EVENTS, Slice, delay_until, has_failed, to_replanned};
use crate::{Jobs, ServiceError};

/// An idle subscription fires a timer this late, so that close timers share a commit.
pub(super) const SLACK: Duration = Duration::from_millis(10);

/// The timers that are due in one step of a cursor.
pub(super) struct StepTimers<'s> {
    jobs: Jobs<'s>,
    inputs: StepInputs<'s>,
    /// The plugin's state, with the writes of the step so far.
    memory: &'s Arc<StepMemory>,
    due: DueTimers<'s>,
    /// The maximum number of timers that fire in the step.
    max: u32,
}

/// Returns whether the subscription's active version has timers. Otherwise pending timers are held
/// back.
pub(crate) fn fires(catalog: &Catalog, subscription: &Subscription) -> bool {
    // Without a plugin there are no stored versions, and deriving them would cost each step a copy.
    let config = &subscription.settings.config;
    if config.stages().is_empty() && config.canary.is_none() {
        return false;
    }

    has_timers(catalog, &Phase::of(catalog, subscription).active().stages)
}

/// The error of a step whose plugin state has changed since the step began.
fn state_conflict(conflict: StateConflict) -> ServiceError {
    PlanError::Unavailable(conflict.to_string()).into()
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
        if !fires(catalog, subscription) || !follows_clock(catalog, cursor) {
            return Ok(None);
        }

        let query = Query::Timers {
            subscription: subscription.id,
            step: None,
            wanted: NEXT_TIMER,
        };
        let first_due = match self
            .context
            .log()
            .query_stale(route.topic.group, query)
            .await?
        {
            QueryResponse::Timers(page) => page.first_due(),
            QueryResponse::Refused(refusal) => return Err(refusal.into()),
            _ => return Err(ServiceError::bug("expected timers")),
        };
        let Some(first_due) = first_due else {
            return Ok(None);
        };

        let fire_at = first_due.plus_ms(SLACK.as_millis() as u64);
        let now = self.messaging().group_time(route.topic.group).await?;
        Ok(Some((Duration::from_millis(fire_at.since(now)), now)))
    }

    /// Returns the timers that a step can fire, which are those due by `until`. Returns `None` if
    /// the step has no such time or no plugin state, or its version has no timers.
    pub(super) async fn step_timers(
        self,
        inputs: StepInputs<'s>,
        until: Option<Timestamp>,
        max: u32,
    ) -> Result<Option<StepTimers<'s>>, ServiceError> {
        let (Some(memory), Some(until)) = (inputs.memory, until) else {
            return Ok(None);
        };
        if !fires(inputs.catalog, inputs.subscription) {
            return Ok(None);
        }

        Ok(Some(StepTimers {
            jobs: self,
            inputs,
            memory,
            due: memory
                .due_timers(until, max)
                .await
                .map_err(state_conflict)?,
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
    /// Plans the timers that are due before the event `sequence`, and adds them to the step.
    /// Returns whether the step can continue with that event.
    pub(super) async fn fire(
        &mut self,
        sequence: u64,
        accepted_at: Timestamp,
        attempts: &mut Attempts,
        step: &mut Step,
    ) -> Result<bool, ServiceError> {
        loop {
            let first = match self.due.next(accepted_at) {
                NextItem::Event => return Ok(true),
                NextItem::Timer(timer) if step.fired < self.max => timer,
                NextItem::Timer(_) | NextItem::Unknown => return Ok(false),
            };

            // A timer that an earlier attempt has planned is a repeat, and must not be counted
            // twice in scores and stats. A replay goes back in time, so it has no repeats.
            let last_counted = match self.inputs.cursor.replay {
                None => attempts.counted_timer.clone(),
                Some(_) => None,
            };
            let was_counted = |timer: &Timer| Some(&timer.id) <= last_counted.as_ref();
            let is_repeat = was_counted(&first);

            // The group may apply only a part of the step, so a trial version's copy of the state
            // needs a savepoint before each timer.
            let batch_max = if let Some(mut copy) = self.memory.copy_changes() {
                copy.save(step.position(sequence));
                1
            } else {
                SLICE_EVENTS.min((self.max - step.fired) as usize)
            };
            let timers =
                self.take_simultaneous(first, batch_max, |timer| was_counted(timer) == is_repeat);
            let planned = self.plan(timers, sequence, is_repeat, step).await?;

            if !is_repeat
                && let Some(last_planned) = planned.iter().rfind(|item| item.plan.is_some())
                && let Some((id, _)) = &last_planned.timer
            {
                attempts.counted_timer = Some(id.clone());
            }

            // A failed timer must leave no writes in the copy either.
            if planned.iter().any(|item| item.is_last)
                && let Some(mut copy) = self.memory.copy_changes()
            {
                copy.undo_failed();
            }

            for item in planned {
                if !step.add(self.inputs, item, attempts) {
                    return Ok(false);
                }
            }
            if step.is_full() {
                return Ok(false);
            }
        }
    }

    /// Removes a batch of up to `max` timers from the state: `first`, and the next ones that are
    /// due by the same time, as long as `fits` accepts them.
    fn take_simultaneous(
        &mut self,
        first: Timer,
        max: usize,
        fits: impl Fn(&Timer) -> bool,
    ) -> Vec<Timer> {
        self.memory.remove_timer(&first.id.key);
        let due = first.id.due;
        let mut timers = vec![first];

        while timers.len() < max
            && let NextItem::Timer(next) = self.due.next(due)
            && fits(&next)
        {
            self.memory.remove_timer(&next.id.key);
            timers.push(next);
        }
        timers
    }

    /// Runs the plugin on a batch of timers that fire before the event `sequence`.
    async fn plan(
        &self,
        timers: Vec<Timer>,
        sequence: u64,
        is_repeat: bool,
        step: &mut Step,
    ) -> Result<Vec<PlannedItem>, ServiceError> {
        let inputs = self.inputs;
        let subscription = inputs.subscription;
        let events: Vec<_> = timers
            .iter()
            .map(|timer| inputs.timer_event(timer))
            .collect();
        let slice = Slice {
            events: events[..].into(),
            accepted_at: timers[0].id.due,
            are_timers: true,
            side: inputs.side,
        };
        let scope = if is_repeat {
            PlanScope::Repeat(Arc::clone(subscription))
        } else {
            PlanScope::Follow(Arc::clone(subscription))
        };

        let plans = self
            .jobs
            .plan_and_score(inputs, scope, slice, Some(self.memory))
            .await?;
        let now = self.jobs.context.clock().now();

        let mut planned = Vec::new();
        for (index, (mut plan, event)) in plans.into_iter().zip(events).enumerate() {
            step.since = step.since.max(plan.since);
            delay_until(inputs.catalog, subscription.id, &mut plan, None, now);

            // A later timer of the batch that this one has moved or cancelled must not fire.
            let later_timers = &timers[index + 1..];
            let changes_later_timer = plan
                .writes
                .timers
                .iter()
                .any(|write| later_timers.iter().any(|timer| timer.id.key == write.key));

            planned.push(PlannedItem {
                sequence,
                timer: Some((timers[index].id.clone(), event)),
                is_last: changes_later_timer || has_failed(&plan),
                plan: to_replanned(sequence, plan, subscription.id),
            });
        }
        Ok(planned)
    }
}

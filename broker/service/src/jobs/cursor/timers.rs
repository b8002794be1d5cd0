//! Fires a subscription's timers: between its events, or by the clock once it has caught up.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::jobs::cursor::Cursor;
use millrace_model::messaging::memory::{Memory as _, Moved};
use millrace_model::messaging::timer::Timer;
use millrace_model::router::{PlanError, Scope};
use millrace_model::{Answer, Catalog, Query, SubscriptionConfig, Timestamp};

use super::draft::{Here, Planned, Step, Tried};
use crate::messaging::plugin_state::timers::{DueTimers, NEXT_TIMER, Next};
use crate::messaging::plugin_state::{StepMemory, has_timers};
use crate::messaging::replan::{SLICE_EVENTS, Slice, delay_until, failed, replanned};
use crate::{Jobs, ServiceError};

/// An idle subscription fires a timer this late, so that close timers share a commit.
pub(super) const SLACK: Duration = Duration::from_millis(10);

/// The timers of one step.
pub(super) struct StepTimers<'s> {
    jobs: Jobs<'s>,
    here: Here<'s>,
    memory: &'s Arc<StepMemory>,
    due: DueTimers<'s>,
    /// The most that fire in the step.
    most: u32,
}

/// Whether the versions that decide have timers. Otherwise the pending ones are held.
pub(crate) fn fires(catalog: &Catalog, config: &SubscriptionConfig) -> bool {
    let switched = config.canary.as_ref().filter(|it| it.share_percent == 100);
    has_timers(catalog, switched.map_or(config.stages(), |it| it.stages()))
}

fn moved(Moved: Moved) -> ServiceError {
    PlanError::Unavailable(Moved.to_string()).into()
}

impl<'s> Jobs<'s> {
    /// How long a subscription without events waits until a timer fires, and the group's time;
    /// `None` for ever.
    pub(super) async fn timer_wait(
        self,
        Here {
            catalog,
            route,
            subscription,
            cursor,
            ..
        }: Here<'_>,
    ) -> Result<Option<(Duration, Timestamp)>, ServiceError> {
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

    /// The timers that a step can fire up to `until`; `None` if its version has none.
    pub(super) async fn step_timers(
        self,
        (here, memory): (Here<'s>, Option<&'s Arc<StepMemory>>),
        until: Option<Timestamp>,
        most: u32,
    ) -> Result<Option<StepTimers<'s>>, ServiceError> {
        let memory = memory.filter(|_| fires(here.catalog, &here.subscription.settings.config));
        let Some((memory, until)) = memory.zip(until) else {
            return Ok(None);
        };
        Ok(Some(StepTimers {
            jobs: self,
            here,
            memory,
            due: memory.due_timers(until, most).await.map_err(moved)?,
            most,
        }))
    }
}

/// A replay is at the time of its events. On hold, a restored cluster may yet get the events that
/// would cancel its timers.
fn follows_clock(catalog: &Catalog, cursor: &Cursor) -> bool {
    cursor.replay.is_none() && !catalog.recovery.is_held()
}

impl StepTimers<'_> {
    /// Adds the timers that are due before the event `sequence`, which was accepted at `at`.
    /// Returns whether the step can go on with that event.
    pub(super) async fn fire(
        &mut self,
        (sequence, at): (u64, Timestamp),
        tried: &mut Tried,
        step: &mut Step,
    ) -> Result<bool, ServiceError> {
        loop {
            let first = match self.due.next(at) {
                Next::Event => return Ok(true),
                Next::Timer(timer) if step.fired < self.most => timer,
                Next::Timer(_) | Next::Unknown => return Ok(false),
            };
            let counted = tried.counted_timer.clone();
            let counted = counted.filter(|_| self.here.cursor.replay.is_none());
            let is_repeat = |timer: &Timer| Some(&timer.id) <= counted.as_ref();
            let (repeats, position) = (is_repeat(&first), step.position(sequence));
            let has_copy = self.memory.copy_changes().map(|mut it| it.save(position));
            let left = (self.most - step.fired) as usize;
            let most = has_copy.map_or(left.min(SLICE_EVENTS), |()| 1);
            let timers = self.take_simultaneous(first, most, |it| is_repeat(it) == repeats);
            let planned = self.plan((timers, sequence), repeats, step).await?;
            let decided = planned.iter().rfind(|it| it.plan.is_some());
            if let Some((id, _)) = decided
                .and_then(|it| it.timer.as_ref())
                .filter(|_| !repeats)
            {
                tried.counted_timer = Some(id.clone());
            }
            let has_failed = planned.iter().any(|it| it.is_last);
            if let Some(mut copy) = self.memory.copy_changes().filter(|_| has_failed) {
                copy.undo_failed();
            }
            let mut planned = planned.into_iter();
            if !planned.all(|planned| step.add(self.here, planned, tried)) || step.is_full() {
                return Ok(false);
            }
        }
    }

    /// Removes `first` and the next timers of the same due time, which can be planned together.
    fn take_simultaneous(
        &mut self,
        first: Timer,
        most: usize,
        fits: impl Fn(&Timer) -> bool,
    ) -> Vec<Timer> {
        self.memory.remove_timer(&first.id.key);
        let (due, mut timers) = (first.id.due, vec![first]);
        while timers.len() < most
            && let Next::Timer(next) = self.due.next(due)
            && fits(&next)
        {
            self.memory.remove_timer(&next.id.key);
            timers.push(next);
        }
        timers
    }

    async fn plan(
        &self,
        (timers, sequence): (Vec<Timer>, u64),
        repeats: bool,
        step: &mut Step,
    ) -> Result<Vec<Planned>, ServiceError> {
        let (here, subscription) = (self.here, self.here.subscription);
        let events: Vec<_> = timers.iter().map(|it| here.timer_event(it)).collect();
        let slice = Slice {
            events: events[..].into(),
            accepted_at: timers[0].id.due,
            are_timers: true,
        };
        let scope = match repeats {
            true => Scope::Repeat(Arc::clone(subscription)),
            false => Scope::Follow(Arc::clone(subscription)),
        };
        let (place, memory) = ((here.catalog, here.route), Some(self.memory.lend()));
        let plans = self.jobs.messaging().replan(place, scope, slice, memory);
        let (plans, now) = (plans.await?, self.jobs.context.clock().now());
        let mut all = Vec::new();
        for (at, (mut plan, event)) in plans.into_iter().zip(events).enumerate() {
            step.since = step.since.max(plan.since);
            delay_until((&**here.catalog, subscription.id), &mut plan, None, now);
            // A later timer that this one has moved or cancelled must not fire.
            let is_later = |key: &String| timers[at + 1..].iter().any(|it| it.id.key == *key);
            let supersedes = plan.writes.timers.iter().any(|it| is_later(&it.key));
            all.push(Planned {
                sequence,
                timer: Some((timers[at].id.clone(), event)),
                is_last: supersedes || failed(&plan),
                plan: replanned(sequence, plan, subscription.id),
            });
        }
        Ok(all)
    }
}

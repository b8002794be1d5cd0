//! [`SideBySide`]: a trial in which the version that runs only for comparison is stateful.
//!
//! That version cannot run in the background, since it needs the state as each event found it. Only
//! the version that decides an event changes the stored state.

use std::slice;
use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::Memory;
use millrace_model::messaging::timer::{Timer, TimerId};
use millrace_model::router::PlanError;

use crate::call::binding::{StateAt, Verdict};
use crate::call::plan_budget::PlanBudget;
use crate::output::check::OutputCheck;
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::Comparison;
use crate::plan::ready_route::Ready;
use crate::runtime::instance::Decision;

/// Most timers of the compared version that fire before one event. It must not hold up the
/// subscription.
const OWN_TIMERS_MAX: usize = 256;

/// Both versions, and the state of their subscription.
pub(crate) struct SideBySide<'r> {
    ready: &'r Ready,
    pub(crate) present: &'r Chain,
    new: &'r Chain,
    comparison: &'r Comparison,
    state: StateAt<'r>,
    /// The overlay of the compared version, if it decides no events.
    copy: Option<Arc<dyn Memory>>,
    /// `None` if the events do not count in the score.
    check: Option<OutputCheck>,
}

impl<'r> SideBySide<'r> {
    /// The versions of a subscription, if it has such a trial.
    pub(crate) fn of(
        ready: &'r Ready,
        run: Run<'r>,
        check: impl FnOnce() -> Option<OutputCheck>,
    ) -> Option<Self> {
        let (memory, comparison) = (run.memory?, ready.comparison.as_deref());
        Some(Self {
            ready,
            comparison: comparison.filter(|it| it.other().is_stateful())?,
            present: ready.chain.as_ref()?,
            new: ready.canary.as_ref()?,
            state: StateAt::new(memory, run.accepted_at).for_timers(run.are_timers),
            copy: memory.beside(),
            check: check(),
        })
    }

    /// Handles events up to the first one on which the deciding version fails. Later events get
    /// [`Decision::NoRoom`].
    ///
    /// # Errors
    /// As [`Chain::handle`].
    pub(crate) async fn handle(
        &self,
        events: &[&Event],
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<Verdict>, PlanError> {
        let mut verdicts = Vec::with_capacity(events.len());
        for event in events {
            let verdict = self.handle_one(event, budget).await?;
            let stops = matches!(verdict.said, Ok(Decision::NoRoom) | Err(_));
            verdicts.push(verdict);
            if stops {
                break;
            }
        }
        verdicts.resize_with(events.len(), Verdict::over_budget);
        Ok(verdicts)
    }

    async fn handle_one(
        &self,
        event: &Event,
        budget: &PlanBudget<'_>,
    ) -> Result<Verdict, PlanError> {
        let is_for_new = self.ready.is_for_canary(event);
        let decider = if is_for_new { self.new } else { self.present };
        let is_compared = is_for_new || self.comparison.is_shadow();
        let check = self.check.as_ref().filter(|_| is_compared);
        let mut compared = None;
        // The overlay needs the writes of an event that is not scored, too.
        if let Some(copy) = &self.copy {
            compared = self.run_on_copy(copy, event).await;
        } else if check.is_some() {
            self.state.memory.save();
            compared = self.run_other(event, self.state).await;
            self.state.memory.undo();
        }
        let decided = decider.handle(slice::from_ref(&event), self.state, budget);
        let decided = decided.await?.swap_remove(0);
        if let Some(check) = check {
            self.comparison
                .count_both(event, &decided, compared.as_ref(), check);
        }
        Ok(decided)
    }

    /// Runs the compared version on its overlay, where it has timers of its own. Those that are due
    /// before `event` fire first. A timer that only one version has delivers nothing in the other.
    async fn run_on_copy(&self, copy: &Arc<dyn Memory>, event: &Event) -> Option<Verdict> {
        let StateAt { at, are_timers, .. } = self.state;
        let key = event.subject.clone().filter(|_| are_timers);
        let fired = key.map(|key| TimerId { due: at, key });
        let is_earlier = |it: &Timer| fired.as_ref().map_or(it.id.due <= at, |id| it.id < *id);
        for _ in 0..OWN_TIMERS_MAX {
            let Some(timer) = copy.next_timer().filter(is_earlier) else {
                break;
            };
            let (own, verdict) = self.fire_other(copy, &timer).await;
            if let Some(check) = &self.check {
                let decided = Verdict::not_fired();
                self.comparison
                    .count_both(&own, &decided, verdict.as_ref(), check);
            }
        }
        // If a failure undid these firings, they would be repeated and scored again.
        copy.keep();
        let Some(id) = fired else {
            return self.run_other(event, StateAt::new(copy, at)).await;
        };
        match copy.timer(id.key.clone()).await.ok()? {
            Some(timer) if timer.id == id && self.comparison.other().has_timers() => {
                let is_own = copy.next_timer().is_some_and(|it| it.id == id);
                if !is_own && self.check.is_some() {
                    self.comparison.count_inherited_timer();
                }
                self.fire_other(copy, &timer).await.1
            }
            _ => Some(Verdict::not_fired()),
        }
    }

    async fn fire_other(&self, copy: &Arc<dyn Memory>, timer: &Timer) -> (Event, Option<Verdict>) {
        copy.remove_timer(&timer.id.key);
        copy.keep();
        let event = self.comparison.other().timer_event(timer);
        let state = StateAt::new(copy, timer.id.due).for_timers(true);
        let verdict = self.run_other(&event, state).await;
        (event, verdict)
    }

    /// Runs the version that does not decide. Returns `None` if it cannot run now: it must not hold
    /// up the subscription.
    async fn run_other(&self, event: &Event, state: StateAt<'_>) -> Option<Verdict> {
        let other = self.comparison.other();
        let budget = other.shared.plan_budget();
        other.handle(&[event], state, &budget).await.ok()?.pop()
    }
}

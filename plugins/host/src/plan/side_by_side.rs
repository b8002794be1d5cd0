//! [`SideBySide`]: a trial in which the version that runs only for comparison is stateful.
//!
//! That version cannot run in the background, since it needs the state as each event found it. Only
//! the version that decides an event changes the stored state.

use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::Memory;
use millrace_model::messaging::timer::{Timer, TimerId};

use crate::call::binding::{StateAt, Verdict};
use crate::output::check::OutputCheck;
use crate::pipeline::comparison::Comparison;
use crate::plan::shares::Shares;

/// Most timers of the compared version that fire before one event. It must not hold up the
/// subscription.
const OWN_TIMERS_MAX: usize = 256;

/// The compared version, and the state of its subscription.
pub(crate) struct SideBySide<'r> {
    comparison: &'r Comparison,
    state: StateAt<'r>,
    /// The overlay of the compared version, if it decides no events.
    copy: Option<Arc<dyn Memory>>,
    /// `None` if the events do not count in the score.
    check: Option<OutputCheck>,
}

impl<'r> SideBySide<'r> {
    /// The compared version of a subscription, if it has such a trial.
    pub(crate) fn of(shares: &Shares<'r>) -> Option<Self> {
        let (run, comparison) = (shares.run, shares.ready.comparison.as_deref());
        let memory = run.memory?;
        Some(Self {
            comparison: comparison.filter(|it| it.other().is_stateful())?,
            state: StateAt::new(memory, run.accepted_at).for_timers(run.are_timers),
            copy: memory.beside(),
            check: shares.is_scored.then(|| shares.check()),
        })
    }

    /// Runs it on an event, before the deciding version changes the state.
    pub(crate) async fn run(&self, event: &Event, is_compared: bool) -> Option<Verdict> {
        // The overlay needs the writes of an event that is not scored, too.
        if let Some(copy) = &self.copy {
            return self.run_on_copy(copy, event).await;
        }
        if !is_compared {
            return None;
        }
        self.state.memory.save();
        let verdict = self.run_other(event, self.state).await;
        self.state.memory.undo();
        verdict
    }

    /// Adds the verdicts of both versions to the score.
    pub(crate) fn count(&self, event: &Event, decided: &Verdict, other: Option<&Verdict>) {
        if let Some(check) = &self.check {
            self.comparison.count_both(event, decided, other, check);
        }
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
            self.count(&own, &Verdict::not_fired(), verdict.as_ref());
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

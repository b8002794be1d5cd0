//! [`SideBySide`]: a trial in which the version that runs only for comparison is stateful.
//!
//! That version cannot run in the background, since it needs the state as each event found it. Only
//! the version that decides an event changes the stored state.

use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::timer::{Timer, TimerId};

use crate::call::binding::{PluginResult, StateAt};
use crate::output::check::OutputCheck;
use crate::pipeline::comparison::Comparison;
use crate::plan::shares::SubscriptionBatch;

/// Most timers of the compared version that fire before one event. It must not hold up the
/// subscription.
const OWN_TIMERS_MAX: usize = 256;

/// The compared version, and the state of its subscription.
pub(crate) struct SideBySide<'r> {
    comparison: &'r Comparison,
    state: StateAt<'r>,
    /// The overlay of the compared version, if it decides no events.
    overlay: Option<Arc<dyn PluginStateAccess>>,
    /// `None` if the events do not count in the score.
    check: Option<OutputCheck>,
}

impl<'r> SideBySide<'r> {
    /// The compared version of a subscription, if it has such a trial.
    pub(crate) fn of(shares: &SubscriptionBatch<'r>) -> Option<Self> {
        let run = shares.run;
        let memory = run.memory?;
        let comparison = shares.ready.comparison.as_deref()?;
        if !comparison.other().is_stateful() {
            return None;
        }

        Some(Self {
            comparison,
            state: StateAt::new(memory, run.accepted_at).for_timers(run.are_timers),
            overlay: memory.beside(),
            check: shares.is_scored.then(|| shares.check()),
        })
    }

    /// Runs it on an event, before the deciding version changes the state.
    pub(crate) async fn run(&self, event: &Event, is_compared: bool) -> Option<PluginResult> {
        // The overlay needs the writes of an event that is not scored, too.
        if let Some(overlay) = &self.overlay {
            return self.run_on_overlay(overlay, event).await;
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
    pub(crate) fn count(
        &self,
        event: &Event,
        decided: &PluginResult,
        other: Option<&PluginResult>,
    ) {
        if let Some(check) = &self.check {
            self.comparison.count_both(event, decided, other, check);
        }
    }

    /// Runs the compared version on its overlay, where it has timers of its own. Those that are due
    /// before `event` fire first. A timer that only one version has delivers nothing in the other.
    async fn run_on_overlay(
        &self,
        overlay: &Arc<dyn PluginStateAccess>,
        event: &Event,
    ) -> Option<PluginResult> {
        let StateAt { at, are_timers, .. } = self.state;
        let fired_id = if are_timers {
            event.subject.clone().map(|key| TimerId { due: at, key })
        } else {
            None
        };

        let is_earlier = |timer: &Timer| match &fired_id {
            Some(fired_id) => timer.id < *fired_id,
            None => timer.id.due <= at,
        };
        for _ in 0..OWN_TIMERS_MAX {
            let Some(timer) = overlay.next_timer().filter(is_earlier) else {
                break;
            };
            let (timer_event, verdict) = self.fire_other(overlay, &timer).await;
            self.count(&timer_event, &PluginResult::not_fired(), verdict.as_ref());
        }
        // If a failure undid these firings, they would be repeated and scored again.
        overlay.keep();

        let Some(id) = fired_id else {
            return self.run_other(event, StateAt::new(overlay, at)).await;
        };

        // The event is a timer of the deciding version. It fires here only if the overlay has it
        // too.
        match overlay.timer(id.key.clone()).await.ok()? {
            Some(timer) if timer.id == id && self.comparison.other().has_timers() => {
                let is_set_in_overlay = overlay.next_timer().is_some_and(|next| next.id == id);
                if !is_set_in_overlay && self.check.is_some() {
                    self.comparison.count_inherited_timer();
                }
                self.fire_other(overlay, &timer).await.1
            }
            _ => Some(PluginResult::not_fired()),
        }
    }

    async fn fire_other(
        &self,
        overlay: &Arc<dyn PluginStateAccess>,
        timer: &Timer,
    ) -> (Event, Option<PluginResult>) {
        overlay.remove_timer(&timer.id.key);
        overlay.keep();
        let event = self.comparison.other().timer_event(timer);
        let state = StateAt::new(overlay, timer.id.due).for_timers(true);
        let verdict = self.run_other(&event, state).await;
        (event, verdict)
    }

    /// Runs the version that does not decide. Returns `None` if it cannot run now: it must not hold
    /// up the subscription.
    async fn run_other(&self, event: &Event, state: StateAt<'_>) -> Option<PluginResult> {
        let other = self.comparison.other();
        let budget = other.shared.plan_budget();
        other.handle(&[event], state, &budget).await.ok()?.pop()
    }
}

//! [`SideBySide`]: a trial in which the version that runs only for comparison is stateful.
//!
//! That version cannot run in the background, since it needs the state as each event found it. Only
//! the version that decides an event changes the stored state.

use std::slice;
use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::Memory;
use millrace_model::router::PlanError;
use millrace_model::time::Timestamp;

use crate::call::binding::{StateAt, Verdict};
use crate::call::plan_budget::PlanBudget;
use crate::output::check::OutputCheck;
use crate::pipeline::chain::Chain;
use crate::pipeline::comparison::Comparison;
use crate::plan::ready_route::Ready;
use crate::runtime::instance::Decision;

/// Both versions, and the state of their subscription.
pub(crate) struct SideBySide<'r> {
    ready: &'r Ready,
    pub(crate) present: &'r Chain,
    new: &'r Chain,
    comparison: &'r Comparison,
    memory: &'r Arc<dyn Memory>,
    /// The overlay of the compared version, if it decides no events.
    copy: Option<Arc<dyn Memory>>,
    /// `None` if the events do not count in the score.
    check: Option<OutputCheck>,
}

impl<'r> SideBySide<'r> {
    /// The versions of a subscription, if it has such a trial.
    pub(crate) fn of(
        ready: &'r Ready,
        memory: Option<&'r Arc<dyn Memory>>,
        check: impl FnOnce() -> Option<OutputCheck>,
    ) -> Option<Self> {
        let (memory, comparison) = (memory?, ready.comparison.as_deref());
        Some(Self {
            ready,
            comparison: comparison.filter(|it| it.other().is_stateful())?,
            present: ready.chain.as_ref()?,
            new: ready.canary.as_ref()?,
            memory,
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
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<Verdict>, PlanError> {
        let mut verdicts = Vec::with_capacity(events.len());
        for event in events {
            let verdict = self.handle_one(event, accepted_at, budget).await?;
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
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
    ) -> Result<Verdict, PlanError> {
        let is_for_new = self.ready.is_for_canary(event);
        let decider = if is_for_new { self.new } else { self.present };
        let is_compared = is_for_new || self.comparison.is_shadow();
        let check = self.check.as_ref().filter(|_| is_compared);
        let mut compared = None;
        // The overlay needs the writes of an event that is not scored, too.
        if check.is_some() || self.copy.is_some() {
            compared = self.run_other(event, accepted_at).await;
        }
        let state = StateAt::new(self.memory, accepted_at);
        let decided = decider.handle(slice::from_ref(&event), state, budget);
        let decided = decided.await?.swap_remove(0);
        if let Some(check) = check {
            self.comparison
                .count_both(event, &decided, compared.as_ref(), check);
        }
        Ok(decided)
    }

    /// Runs the version that does not decide. Returns `None` if it cannot run now: it must not hold
    /// up the subscription.
    async fn run_other(&self, event: &Event, accepted_at: Timestamp) -> Option<Verdict> {
        let (other, events) = (self.comparison.other(), [event]);
        let budget = other.shared.plan_budget();
        let verdicts = if let Some(copy) = &self.copy {
            let state = StateAt::new(copy, accepted_at);
            other.handle(&events, state, &budget).await
        } else {
            self.memory.save();
            let state = StateAt::new(self.memory, accepted_at);
            let verdicts = other.handle(&events, state, &budget).await;
            self.memory.undo();
            verdicts
        };
        verdicts.ok()?.pop()
    }
}

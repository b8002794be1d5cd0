//! Compares the timers of two versions by key and due time.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::output::{Original, Output};
use millrace_model::messaging::timer::Timer;
use millrace_model::rollout::score::Both;
use millrace_model::router::{Compared, Plan, PlanError, PlanRequest};
use millrace_model::{Event, Timestamp};

use super::{Versions, costs, outputs};
use crate::call::binding::{PluginResult, StateAt};
use crate::plan::planner::Planner;
use crate::runtime::instance::Decision;

/// The next timer, as each version has it.
pub(super) struct Due {
    timers: [Timer; 2],
    /// Whether it fires in each version. If not, `timers` has a copy of the other one.
    fires: [bool; 2],
    /// Whether the timers that it sets are dropped, so that a backtest ends.
    pub(super) is_last: bool,
}

/// The next timer of either version, if it is due by `until`.
pub(super) fn due(
    scratch: &[Arc<dyn PluginStateAccess>; 2],
    until: Option<Timestamp>,
) -> Option<Due> {
    let next = scratch.each_ref().map(|state| state.next_timer());
    let first = next.iter().flatten().min_by_key(|timer| &timer.id)?.clone();
    let next = next.map(|timer| timer.filter(|timer| timer.id == first.id));
    (first.id.due <= until?).then(|| Due {
        is_last: false,
        fires: next.each_ref().map(Option::is_some),
        timers: next.map(|timer| timer.unwrap_or_else(|| first.clone())),
    })
}

impl Versions<'_> {
    pub(super) async fn compare_timers(
        &mut self,
        due: Due,
        scratch: &[Arc<dyn PluginStateAccess>; 2],
        written: &mut usize,
    ) -> Result<Compared, PlanError> {
        let Due {
            timers,
            fires,
            is_last,
        } = due;
        let id = &timers[0].id;
        let budget = self.shared.plan_budget();
        let topic = &self.checks[0].topic;
        let subscription = &self.checks[0].subscription.name;
        let events = timers
            .each_ref()
            .map(|timer| timer.event(topic, subscription));

        // Fire the timer in each version that has it.
        let mut verdicts = [PluginResult::not_fired(), PluginResult::not_fired()];
        for side in (0..2).filter(|side| fires[*side]) {
            scratch[side].remove_timer(&id.key);
            let state = StateAt::new(&scratch[side], id.due).for_timers(true);
            verdicts[side] = self
                .handle(side, (&events[side], state), &budget, written)
                .await?;
            if is_last && let Ok(Decision::Handled(_, writes)) = &verdicts[side].result {
                for timer in &writes.timers {
                    scratch[side].remove_timer(&timer.key);
                }
            }
        }

        let [from, to] = fires.map(u64::from);
        let mut compared = Compared {
            fired: Some(Both { from, to }),
            timer_key: Some(id.key.clone()),
            ..costs(&verdicts[0], &verdicts[1])
        };

        let current_outputs = self.resolved(0, &events[0], &verdicts[0]);
        let new_outputs = self.resolved(1, &events[1], &verdicts[1]);
        let is_alike = match (current_outputs, new_outputs) {
            (Some(current), Some(new)) => Original::new(&events[0]).is_same(&current, &new),
            (current, new) => current.is_none() && new.is_none(),
        };
        if !is_alike {
            let plans = self.plans(events, id.due, verdicts)?;
            let bodies = plans.iter().flat_map(|plan| &plan.bodies);
            *written += bodies.map(Bytes::len).sum::<usize>();
            compared.plans = Some(Box::new(plans));
        }
        Ok(compared)
    }

    /// The outputs of a version, independent of its event: the two timers may have different data.
    fn resolved(&self, side: usize, event: &Event, verdict: &PluginResult) -> Option<Vec<Output>> {
        let mut outputs = outputs(&self.checks[side], event, verdict)?;
        let original = Original::new(event);
        for output in &mut outputs {
            output.content = original.resolve(output.content);
        }
        Some(outputs)
    }

    /// The plans of both versions. Each has its timer's event as a body, since no topic stores it.
    fn plans(
        &self,
        events: [Event; 2],
        accepted_at: Timestamp,
        [current, new]: [PluginResult; 2],
    ) -> Result<[Plan; 2], PlanError> {
        let request = PlanRequest {
            events: Arc::new(events),
            accepted_at,
            are_timers: true,
            ..self.planner.request.clone()
        };
        let mut planner = Planner::new(self.shared, self.all_routes, &request);

        let mut plan = |side: usize, verdict| {
            let mut plan = planner.rehearse(self.routes[side], side, verdict)?;
            // The event becomes the first body, which shifts the payload numbers by one.
            plan.bodies.insert(0, request.events[side].stored());
            let forms = plan
                .explained
                .iter_mut()
                .flat_map(|explained| &mut explained.forms);
            forms.for_each(|(payload, _)| *payload += 1);
            Ok::<_, PlanError>(plan)
        };
        Ok([plan(0, current)?, plan(1, new)?])
    }
}

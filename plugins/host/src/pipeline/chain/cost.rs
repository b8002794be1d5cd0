//! The budget of one event over all stages of a pipeline. Without it, the limits of stages, outputs
//! and calls would multiply to minutes.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::event::Event;
use millrace_model::limit::{self, PIPELINE_FUEL_MAX, PIPELINE_MS_MAX};
use millrace_model::router::PlanError;

use super::Run;
use crate::call::binding::{Binding, PluginResult};
use crate::call::plan_budget::PlanBudget;
use crate::runtime::failure::Failure;

/// The number of a stage's inputs after which the budget is checked.
const SLICE_INPUTS: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct Cost {
    fuel: u64,
    ran: Duration,
    fuel_max: u64,
    ms_max: u64,
}

impl Cost {
    pub(super) fn of(original: &Event, verdict: &PluginResult) -> Self {
        let PluginResult { fuel, ran, .. } = *verdict;
        let two_calls = 2 * u64::from(limit::plugin_call_units(original.data.bytes().len()));
        Self {
            fuel,
            ran,
            fuel_max: PIPELINE_FUEL_MAX.max(two_calls * limit::PLUGIN_CALL_FUEL_MAX),
            ms_max: PIPELINE_MS_MAX.max(two_calls * limit::PLUGIN_CALL_MS_MAX),
        }
    }

    fn add(&mut self, verdict: &PluginResult) {
        self.fuel += verdict.fuel;
        self.ran += verdict.ran;
    }

    fn is_spent(self) -> bool {
        self.fuel > self.fuel_max || self.ran > Duration::from_millis(self.ms_max)
    }
}

/// Runs a stage on `inputs`. `costs` has each event's cost so far and its number of inputs, in
/// order. An event that has failed or spent its budget gets a failure for its remaining inputs.
pub(super) async fn run_within(
    run: Run<'_>,
    stage: &Arc<Binding>,
    inputs: &[&Event],
    costs: &[(Cost, usize)],
    budget: &PlanBudget<'_>,
) -> Result<Vec<PluginResult>, PlanError> {
    let is_cheap = |(cost, count): &(Cost, usize)| *count <= SLICE_INPUTS && !cost.is_spent();
    let is_stateful = stage.is_stateful() && run.memory.is_some();
    let mut verdicts = Vec::with_capacity(inputs.len());
    let mut remaining = inputs;

    // A group is either a series of cheap events, which run in one call, or one expensive event,
    // which runs in slices.
    for group in costs.chunk_by(|cost, next| is_cheap(cost) && is_cheap(next)) {
        let input_count = group.iter().map(|(_, count)| count).sum();
        let (group_inputs, later_inputs) = remaining.split_at(input_count);
        remaining = later_inputs;
        let group_end = verdicts.len() + input_count;
        let slice_len = if is_cheap(&group[0]) {
            input_count.max(1)
        } else {
            SLICE_INPUTS
        };

        let (mut cost, _) = group[0];
        let mut has_failed = false;
        for slice in group_inputs.chunks(slice_len) {
            if cost.is_spent() || has_failed {
                has_failed = true;
                break;
            }
            let results = run.stage(stage, slice, budget).await?;
            results.iter().for_each(|verdict| cost.add(verdict));
            has_failed = results.iter().any(|verdict| verdict.result.is_err());
            verdicts.extend(results);
        }
        verdicts.resize_with(group_end, || PluginResult::of(Err(budget_spent(cost))));

        // The state of later events must not depend on writes that are dropped.
        if is_stateful && has_failed {
            verdicts.resize_with(inputs.len(), PluginResult::over_budget);
            break;
        }
    }
    Ok(verdicts)
}

fn budget_spent(cost: Cost) -> Failure {
    let Cost {
        fuel_max, ms_max, ..
    } = cost;
    let detail = format!(
        "the event has used the pipeline's budget of {ms_max} ms or {fuel_max} \
         instructions over all stages"
    );
    Failure::new("plugin_timeout", detail)
}

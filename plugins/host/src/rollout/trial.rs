//! Trials: a plugin runs on events, and its results are reported but not applied.

use std::sync::Arc;

use millrace_model::Event;
use millrace_model::limit::EVENT_EDITS_BYTES_MAX;
use millrace_model::rollout::trial::{
    CallCost, OutputData, PluginAnswer, PluginOutput, PluginReason, SetupCost, TrialOutcome,
    TrialRequest, TrialRun,
};
use millrace_model::router::PlanError;

use crate::call::binding::{Binding, PluginResult, StateAt};
use crate::call::meter::{Meter, Reading};
use crate::call::setups::Setups;
use crate::call::shared::Shared;
use crate::observe::owner::Purpose;
use crate::output::check::{self, Position};
use crate::output::edit;
use crate::runtime::contract::{Output, Payload};
use crate::runtime::failure::{Failure, is_limit};
use crate::runtime::instance::Decision;

/// Runs a plugin on the events of a trial, and measures what each costs.
///
/// # Errors
/// [`PlanError`] when no instance or component is available.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    request: &TrialRequest,
) -> Result<TrialRun, PlanError> {
    let mut binding = Binding::new(
        shared,
        Arc::clone(&request.version),
        request.config.0.to_string(),
        request.lookups.clone(),
        request.destinations.clone(),
        Purpose::Looking(request.printout.clone()),
    );
    let Some(memory) = &request.memory else {
        return run_stateless(&binding, request).await;
    };

    measure(&mut binding);
    let state = StateAt::new(memory, request.accepted_at);
    Ok(TrialRun {
        outcomes: run_stateful(&binding, request, state).await?,
        setup: binding.meter.as_ref().and_then(Meter::setup),
    })
}

/// Runs all events at once, and then each alone. The second pass is in reverse order, since a
/// plugin that keeps state between events would otherwise return the same results.
async fn run_stateless(together: &Binding, request: &TrialRequest) -> Result<TrialRun, PlanError> {
    let at = request.accepted_at;
    let budget = together.shared.plan_budget();
    let events: Vec<&Event> = request.events.iter().collect();
    let verdicts = together.run(&events, at, &budget).await?;

    let mut single = together.silent_copy();
    measure(&mut single);
    let mut outcomes = Vec::with_capacity(verdicts.len());
    let mut first_calls = Vec::new();
    for (index, verdict) in verdicts.into_iter().enumerate().rev() {
        let event = events[index];
        let alone = single.run(&[event], at, &budget).await?.swap_remove(0);
        let verdict = match &verdict.result {
            Err(failure) if failure.is_in_doubt() => alone.clone(),
            _ => verdict,
        };
        let answer = answer(event, verdict, &request.destinations);
        let reading = last_call(&single);
        let has_returned = alone.result.as_ref().err().is_none_or(|it| it.is_reported);
        if has_returned && reading.is_some_and(|reading| reading.is_first) {
            first_calls.push(index);
        }

        let alone = self::answer(event, alone, &request.destinations);
        outcomes.push(TrialOutcome {
            alone: Some(alone).filter(|alone| !is_same(alone, &answer)),
            answer,
            cost: reading.map(|reading| reading.cost),
        });
    }
    outcomes.reverse();

    // A first call may include the setup of libraries. The event's own cost shows in a second one.
    let first_call = first_calls.first().and_then(|index| outcomes[*index].cost);
    for index in first_calls {
        single.run(&[events[index]], at, &budget).await?;
        match last_call(&single) {
            Some(reading) if !reading.is_first => outcomes[index].cost = Some(reading.cost),
            // Each event gets a new instance, so the setup is part of its cost.
            _ => break,
        }
    }

    let setup = single.meter.as_ref().and_then(Meter::setup);
    let setup = setup.map(|setup| SetupCost {
        first_call: first_call.map(|cost| with_setup_limits(cost, &setup)),
        ..setup
    });
    Ok(TrialRun { outcomes, setup })
}

/// Migrates the old state, and then runs the events in order.
async fn run_stateful(
    binding: &Binding,
    request: &TrialRequest,
    state: StateAt<'_>,
) -> Result<Vec<TrialOutcome>, PlanError> {
    if let Some(failure) = migrate(binding, request, state).await? {
        let outcome = TrialOutcome {
            answer: failed(failure),
            alone: None,
            cost: None,
        };
        return Ok(vec![outcome; request.events.len()]);
    }

    // A case may have the type of a timer, to test what the plugin does when one fires.
    let state = state.for_timers(true);
    let budget = binding.shared.plan_budget();
    let mut outcomes = Vec::with_capacity(request.events.len());
    for event in &request.events {
        let verdict = binding
            .handle(&[event], state, &budget)
            .await?
            .swap_remove(0);
        outcomes.push(TrialOutcome {
            answer: answer(event, verdict, &request.destinations),
            alone: None,
            cost: last_call(binding).map(|reading| reading.cost),
        });
    }
    Ok(outcomes)
}

/// Lets a binding measure its calls, each of which can have the whole allowance for setup.
fn measure(binding: &mut Binding) {
    binding.meter = Some(Meter::default());
    binding.setups = Arc::new(Setups::unrationed());
}

fn last_call(binding: &Binding) -> Option<Reading> {
    binding.meter.as_ref()?.take()
}

/// Adds the setup allowance to a first call's limits, unless they already include it.
fn with_setup_limits(cost: CallCost, setup: &SetupCost) -> CallCost {
    let extra = setup.configure;
    if cost.fuel_max > extra.fuel_max {
        return cost;
    }
    CallCost {
        fuel_max: cost.fuel_max + extra.fuel_max,
        micros_max: cost.micros_max + extra.micros_max,
        ..cost
    }
}

/// Compares two results. Limit errors are compared by code, since their backtraces vary.
fn is_same(one: &PluginAnswer, other: &PluginAnswer) -> bool {
    match (one, other) {
        (PluginAnswer::Reject(one), PluginAnswer::Reject(other)) if is_limit(&one.code) => {
            one.code == other.code
        }
        _ => one == other,
    }
}

/// Lets the plugin migrate the state of another version. Returns the failure, if there is one.
async fn migrate(
    binding: &Binding,
    request: &TrialRequest,
    state: StateAt<'_>,
) -> Result<Option<Failure>, PlanError> {
    let mut old = &request.old_state[..];
    while !old.is_empty() {
        match binding.migrate(old, state).await? {
            Ok(migrated) => old = &old[migrated.keys..],
            Err(failure) => return Ok(Some(failure)),
        }
    }
    Ok(None)
}

fn answer(event: &Event, verdict: PluginResult, destinations: &[String]) -> PluginAnswer {
    let answer = match verdict.result {
        Ok(Decision::Keep(keeps)) => PluginAnswer::Keep(keeps),
        Ok(Decision::To(names)) => PluginAnswer::To(names),
        Ok(Decision::Outputs(outputs) | Decision::Handled(outputs, _)) => {
            match check(event, &outputs) {
                Ok(()) => PluginAnswer::Outputs(outputs.into_iter().map(output).collect()),
                Err(failure) => failed(failure),
            }
        }
        Ok(Decision::Refuse(why)) => PluginAnswer::Reject(PluginReason {
            code: why.code,
            detail: why.detail,
            pointer: Some(why.pointer).filter(|pointer| !pointer.is_empty()),
        }),
        Ok(Decision::OverBudget) => failed(Failure::new(
            "plans_too_large",
            "the plugin's results exceed the memory limit: use fewer events",
        )),
        Err(failure) => failed(failure),
    };

    let named = match &answer {
        PluginAnswer::To(names) => names.iter().collect(),
        PluginAnswer::Outputs(outputs) => outputs.iter().flat_map(|output| &output.to).collect(),
        PluginAnswer::Keep(_) | PluginAnswer::Reject(_) => Vec::new(),
    };
    let is_known = |name: &&&String| destinations.is_empty() || destinations.contains(name);
    match named.iter().find(|name| !is_known(name)) {
        None => answer,
        Some(name) => {
            let detail = format!("{name} is none of the destinations");
            failed(Failure::new("unknown_destination", detail))
        }
    }
}

/// Makes the checks that a subscription makes, as far as they do not depend on its destinations.
fn check(event: &Event, all: &[Output]) -> Result<(), Failure> {
    let mut bytes = 0;
    for (place, output) in (1..).zip(all) {
        let position = Position { place, id: None };
        let changed = check::changed(event, output.clone(), position)?;
        bytes += changed.map_or(0, |(_, stored)| stored.len());
        if bytes > EVENT_EDITS_BYTES_MAX {
            return Err(edit::forms_too_large());
        }
    }
    Ok(())
}

fn failed(failure: Failure) -> PluginAnswer {
    PluginAnswer::Reject(PluginReason {
        code: failure.code,
        detail: failure.detail,
        pointer: None,
    })
}

fn output(output: Output) -> PluginOutput {
    let edits = output.attributes.into_iter();
    PluginOutput {
        to: output.to,
        attributes: edits.map(|edit| (edit.name, edit.value)).collect(),
        data: match output.payload {
            Payload::Same => None,
            Payload::Replaced(bytes) => Some(OutputData::new(&bytes)),
        },
        delay_ms: output.delay_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_failure_of_a_limit_may_differ_in_its_detail() {
        let rejected = |code, detail| failed(Failure::new(code, detail));
        let agree = |code| is_same(&rejected(code, "in parse"), &rejected(code, "in spin"));

        assert!(agree("plugin_timeout"));
        assert!(!agree("bad_order"));
        assert!(!is_same(
            &rejected("plugin_timeout", ""),
            &PluginAnswer::Keep(true)
        ));
    }
}

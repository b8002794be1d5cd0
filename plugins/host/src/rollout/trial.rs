//! Trials: a plugin runs on events, and its results are reported but not applied.

use std::sync::Arc;

use millrace_model::Event;
use millrace_model::limit::EVENT_FORMS_BYTES_MAX;
use millrace_model::observe::printout::Printout;
use millrace_model::rollout::trial::{
    OutputData, PluginAnswer, PluginOutput, PluginReason, TrialOutcome, TrialRequest,
};
use millrace_model::router::PlanError;

use crate::call::binding::{Binding, PluginResult, StateAt};
use crate::call::shared::Shared;
use crate::observe::owner::Purpose;
use crate::output::check::{self, Position};
use crate::output::edit;
use crate::runtime::contract::{Output, Payload};
use crate::runtime::failure::Failure;
use crate::runtime::instance::Decision;

/// Runs a plugin on all events at once, and then on each alone. The second pass is in reverse
/// order, since a plugin that keeps state between events would otherwise return the same results.
///
/// # Errors
/// [`PlanError`] when no instance or component is available.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    request: &TrialRequest,
) -> Result<Vec<TrialOutcome>, PlanError> {
    let together = binding(shared, request, request.printout.clone());
    let single = binding(shared, request, None);
    let budget = shared.plan_budget();
    let events: Vec<&Event> = request.events.iter().collect();

    if let Some(memory) = &request.memory {
        let state = StateAt::new(memory, request.accepted_at);
        if let Some(failure) = migrate(&together, request, state).await? {
            let outcome = TrialOutcome {
                answer: failed(failure),
                alone: None,
                fuel: 0,
            };
            return Ok(vec![outcome; events.len()]);
        }

        // A case may have the type of a timer, to test what the plugin does when one fires.
        let verdicts = together.handle(&events, state.for_timers(true), &budget);
        let verdicts = verdicts.await?.into_iter().zip(&events);
        let outcomes = verdicts.map(|(verdict, event)| TrialOutcome {
            fuel: verdict.fuel,
            answer: answer(event, verdict, &request.destinations),
            alone: None,
        });
        return Ok(outcomes.collect());
    }

    let verdicts = together.run(&events, request.accepted_at, &budget).await?;
    let mut outcomes = Vec::with_capacity(verdicts.len());
    for (event, verdict) in events.chunks(1).zip(verdicts).rev() {
        let fuel = verdict.fuel;
        let answer = answer(event[0], verdict, &request.destinations);
        let mut verdicts = single.run(event, request.accepted_at, &budget).await?;
        let alone = verdicts.pop().expect("one verdict for each event");
        let alone = self::answer(event[0], alone, &request.destinations);
        outcomes.push(TrialOutcome {
            alone: Some(alone).filter(|alone| *alone != answer),
            answer,
            fuel,
        });
    }
    outcomes.reverse();
    Ok(outcomes)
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

fn binding(shared: &Arc<Shared>, request: &TrialRequest, printout: Option<Printout>) -> Binding {
    Binding::new(
        shared,
        Arc::clone(&request.version),
        request.config.0.to_string(),
        request.lookups.clone(),
        request.destinations.clone(),
        Purpose::Looking(printout),
    )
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
        if bytes > EVENT_FORMS_BYTES_MAX {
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

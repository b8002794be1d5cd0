//! Admission: a plugin changes or refuses events before their topic accepts them.
//!
//! A topic's admission has a current version, and during a deployment also a version on trial. That
//! one is either a canary, which decides a share of the events, or a shadow, which decides none.
//! The other version then runs on the same events in the background, to score the trial.

use std::iter;
use std::sync::Arc;

use millrace_model::messaging::decision::Verdict as Outcome;
use millrace_model::router::{Admitted, Cost, PlanError, PlanRequest, Rejection, TopicRules};
use millrace_model::{Event, Timestamp};

use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::observe::owner::Purpose;
use crate::pipeline::admitted::{AdmissionCheck, apply_decision};
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::{Check, Comparison};
use crate::plan::ready_admission::{ReadyAdmission, bind};
use crate::plan::ready_route::Routes;
use crate::plan::shares::decide;
use crate::runtime::failure::Failure;

/// Admits the events of a request. Returns one result for each, in order: `Ok(None)` accepts the
/// event as it is, `Ok(Some(_))` accepts it in a changed form, and `Err` refuses it.
///
/// # Errors
/// [`PlanError`] when no instance or component is available. No event is admitted then.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    request: &PlanRequest,
    rules: Option<Arc<dyn TopicRules>>,
) -> Result<Vec<Admitted>, PlanError> {
    let route = routes.get(shared, &request.route, &request.catalog).await?;
    let route = route.on_side(request.side);
    let events: Vec<&Event> = request.events.iter().collect();
    let Some(admission) = &route.admission else {
        return Ok(iter::repeat_n(Ok(None), events.len()).collect());
    };

    let accepted_at = request.accepted_at;
    let admitter = Admitter {
        accepted_at,
        budget: shared.plan_budget(),
        audits: !routes.is_isolated(),
        check: rules.map(|rules| AdmissionCheck { rules, accepted_at }),
    };
    let Some((trial, comparison)) = &admission.trial else {
        return admitter.admit(&admission.current, &events, None).await;
    };

    // The events of a repeated request have been scored already.
    let scoring = if request.is_repeat {
        None
    } else {
        Some(comparison)
    };
    if comparison.is_shadow() {
        admitter.admit(&admission.current, &events, scoring).await
    } else {
        admitter
            .admit_with_canary(admission, trial, &events, scoring)
            .await
    }
}

/// Runs versions of a topic's admission on the events of one request.
struct Admitter<'a> {
    accepted_at: Timestamp,
    /// The memory budget for the plugins' results.
    budget: PlanBudget<'a>,
    /// Whether a run is now and then repeated in the background, as an audit of the plugin.
    audits: bool,
    /// The topic's rules, without which a trial cannot be scored.
    check: Option<AdmissionCheck>,
}

impl Admitter<'_> {
    /// Has one version decide all `events`. With `scoring`, the other version runs on them in the
    /// background, and the results of the two are compared.
    async fn admit(
        &self,
        version: &Arc<Chain>,
        events: &[&Event],
        scoring: Option<&Comparison>,
    ) -> Result<Vec<Admitted>, PlanError> {
        if events.is_empty() {
            return Ok(Vec::new());
        }

        let run = Run {
            accepted_at: self.accepted_at,
            memory: None,
            audits: self.audits,
            are_timers: false,
        };
        let verdicts = decide(version, events, run, &self.budget).await?;

        if let Some(comparison) = scoring
            && let Some(check) = &self.check
        {
            comparison.add(version, events, &verdicts, Check::Admission(check.clone()));
        }

        // Apply each verdict to its event, and count the outcome in the plugins' stats.
        let results = events.iter().zip(verdicts).map(|(event, verdict)| {
            let redact = |failure| failure_for_publisher(version, verdict.stage, failure);
            let result = apply_decision(event, verdict.result, redact);
            let outcome = match result {
                Ok(_) => Outcome::Delivered,
                Err(_) => Outcome::Rejected,
            };
            version.count(verdict.stage, outcome, false);
            result
        });
        Ok(results.collect())
    }

    /// Has the canary decide its share of the events, and the current version the rest. Only the
    /// canary's share is scored.
    async fn admit_with_canary(
        &self,
        admission: &ReadyAdmission,
        canary: &Arc<Chain>,
        events: &[&Event],
        scoring: Option<&Comparison>,
    ) -> Result<Vec<Admitted>, PlanError> {
        let mut current_events = Vec::new();
        let mut canary_events = Vec::new();
        let mut went_to_canary = Vec::with_capacity(events.len());
        for &event in events {
            let is_for_canary = admission.is_for_canary(event);
            went_to_canary.push(is_for_canary);
            if is_for_canary {
                canary_events.push(event);
            } else {
                current_events.push(event);
            }
        }

        let current = &admission.current;
        let current_results = self.admit(current, &current_events, None).await?;
        let mut canary_results = self.admit(canary, &canary_events, scoring).await?;
        if admission.has_fallback() {
            self.retry_failures(current, &canary_events, &mut canary_results)
                .await?;
        }

        // Merge the results back into the order of the request.
        let mut current_results = current_results.into_iter();
        let mut canary_results = canary_results.into_iter();
        let merged = went_to_canary.into_iter().filter_map(|is_for_canary| {
            if is_for_canary {
                canary_results.next()
            } else {
                current_results.next()
            }
        });
        Ok(merged.collect())
    }

    /// Runs `fallback` on the events on which a plugin failed, and replaces their results. An event
    /// that a plugin refused on purpose stays refused.
    async fn retry_failures(
        &self,
        fallback: &Arc<Chain>,
        events: &[&Event],
        results: &mut [Admitted],
    ) -> Result<(), PlanError> {
        let mut failed_events = Vec::new();
        let mut failed_results = Vec::new();
        for (&event, result) in events.iter().zip(results) {
            if matches!(result, Err(Rejection::AdmissionFailed { .. })) {
                failed_events.push(event);
                failed_results.push(result);
            }
        }

        let retried = self.admit(fallback, &failed_events, None).await?;
        for (result, retry_result) in failed_results.into_iter().zip(retried) {
            *result = retry_result;
        }
        Ok(())
    }
}

/// Removes from a stage's failure the text that a publisher may not see, and names the stage.
fn failure_for_publisher(chain: &Chain, stage_index: usize, mut failure: Failure) -> Failure {
    if let Some(stage) = chain.stage(stage_index) {
        stage.withhold(&mut failure);
    }
    chain.blame(stage_index, failure)
}

/// Runs one side's admission in instances of its own, so that publishes, logs and metrics are not
/// affected. Returns the result and the cost for each event.
///
/// # Errors
/// As [`run`].
pub(crate) async fn measure(
    shared: &Arc<Shared>,
    routes: &Routes,
    request: &PlanRequest,
) -> Result<Vec<(Admitted, Cost)>, PlanError> {
    let topic = request.route.topic.on_side(request.side.other_side_of);
    let purpose = match &routes.isolation {
        Some(printouts) => Purpose::looking_at(topic.admission_id(), printouts),
        None => Purpose::Looking(None),
    };
    let stages = topic.settings.config.stages();
    let version = bind(shared, &topic, &request.catalog, stages, &purpose)?;

    let mut results = Vec::with_capacity(request.events.len());
    for batch in request
        .events
        .chunks(shared.sandbox.limits.batch_events_max)
    {
        let events = Vec::from_iter(batch);
        let budget = shared.plan_budget();
        let verdicts = version.run(&events, request.accepted_at, &budget).await?;

        for (event, verdict) in batch.iter().zip(verdicts) {
            let cost = Cost {
                fuel: verdict.fuel,
                time: verdict.time,
            };
            results.push((
                apply_decision(event, verdict.result, |failure| failure),
                cost,
            ));
            tokio::task::coop::consume_budget().await;
        }
    }
    Ok(results)
}

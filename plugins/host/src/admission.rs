//! Admission: a plugin changes or refuses events before their topic accepts them.

use std::iter;
use std::sync::Arc;

use millrace_model::messaging::decision::Verdict as Word;
use millrace_model::router::{
    AdmissionBacktest, Admitted, Compared, Explained, Plan, PlanError, PlanRequest, Rejection,
    TopicRules,
};
use millrace_model::{Event, Name};

use crate::call::shared::Shared;
use crate::pipeline::admitted::{AdmissionCheck, follow, is_same_form};
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::{Check, Comparison};
use crate::plan::ready_admission::bind;
use crate::plan::ready_route::Routes;
use crate::plan::shares::decide;
use crate::rollout::backtest::costs;
use crate::runtime::failure::Failure;

/// Runs the topic's admission plugin, or the version on trial, on each event.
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
    let (budget, accepted_at) = (shared.plan_budget(), request.accepted_at);
    let check = rules.map(|rules| AdmissionCheck { rules, accepted_at });
    let admit = async |chain: &Arc<Chain>, events: &[&Event], compared: Option<&Comparison>| {
        if events.is_empty() {
            return Ok(Vec::new());
        }
        let run = Run {
            accepted_at,
            memory: None,
            audits: !routes.is_isolated,
            are_timers: false,
        };
        let verdicts = decide(chain, events, run, &budget).await?;
        if let Some((comparison, check)) = compared.zip(check.clone()) {
            comparison.add(chain, events, &verdicts, Check::Admission(check));
        }
        let admitted = events.iter().zip(verdicts).map(|(event, verdict)| {
            let shown = |failure| withheld(chain, verdict.stage, failure);
            let admitted = follow(event, verdict.said, shown);
            let outcome = match admitted {
                Ok(_) => Word::Delivered,
                Err(_) => Word::Rejected,
            };
            chain.count(verdict.stage, outcome, false);
            admitted
        });
        Ok::<Vec<_>, PlanError>(admitted.collect())
    };
    let Some((canary, comparison)) = &admission.trial else {
        return admit(&admission.present, &events, None).await;
    };
    let scored = Some(comparison).filter(|_| !request.is_repeat);
    if comparison.is_shadow() {
        return admit(&admission.present, &events, scored).await;
    }
    let sides = Vec::from_iter(events.iter().map(|event| admission.is_for_canary(event)));
    let share = |side: bool| {
        let own = events.iter().zip(&sides).filter(|(_, it)| **it == side);
        Vec::from_iter(own.map(|(event, _)| *event))
    };
    let shares = [share(false), share(true)];
    let present = admit(&admission.present, &shares[0], None).await?;
    let mut new = admit(canary, &shares[1], scored).await?;
    if admission.has_fallback() {
        let results = new.iter_mut().zip(&shares[1]);
        let (failed, events): (Vec<_>, Vec<&Event>) = results
            .filter(|(it, _)| matches!(it, Err(Rejection::AdmissionFailed { .. })))
            .map(|(result, event)| (result, *event))
            .unzip();
        let again = admit(&admission.present, &events, None).await?;
        for (result, second) in failed.into_iter().zip(again) {
            *result = second;
        }
    }
    let mut results = [present.into_iter(), new.into_iter()];
    let merged = sides.iter().map(|side| results[usize::from(*side)].next());
    Ok(merged.flatten().collect())
}

/// The failure of a stage as a publisher may see it.
fn withheld(chain: &Chain, index: usize, mut failure: Failure) -> Failure {
    if let Some(stage) = chain.stage(index) {
        stage.withhold(&mut failure);
    }
    chain.blame(index, failure)
}

/// Runs two versions on retained events, in separate instances.
///
/// # Errors
/// As [`run`].
pub(crate) async fn backtest(
    shared: &Arc<Shared>,
    request: AdmissionBacktest,
) -> Result<Vec<Compared>, PlanError> {
    let (topic, accepted_at) = (&request.route.topic, request.accepted_at);
    let bound = |at: usize| bind(shared, topic, &request.catalog, &request.versions[at], None);
    let (present, new) = (bound(0)?, bound(1)?);
    let checks = request.rules.clone();
    let checks = checks.map(|rules| AdmissionCheck { rules, accepted_at });
    let mut all = Vec::with_capacity(request.events.len());
    for batch in request
        .events
        .chunks(shared.sandbox.limits.batch_events_max)
    {
        let (events, budget) = (Vec::from_iter(batch), shared.plan_budget());
        let before = present.run(&events, accepted_at, &budget).await?;
        let after = new.run(&events, accepted_at, &budget).await?;
        for ((event, one), other) in batch.iter().zip(before).zip(after) {
            let results = [
                checks[0].result(event, &one).await,
                checks[1].result(event, &other).await,
            ];
            let differs = differ(event, &results);
            let is_planned = differs || request.plans_all;
            let plans = is_planned.then(|| results.map(|it| plan(&topic.name, it)));
            all.push(Compared {
                are_plans_alike: is_planned && !differs,
                plans: plans.map(Box::new),
                ..costs(&one, &other)
            });
            tokio::task::coop::consume_budget().await;
        }
    }
    Ok(all)
}

/// Whether two results differ. A result over the memory budget counts as different: it is run
/// again.
fn differ(event: &Event, results: &[Admitted; 2]) -> bool {
    match results {
        [Ok(one), Ok(other)] => !is_same_form(event, one.as_ref(), other.as_ref()),
        [Err(one), Err(other)] => [one, other].contains(&&Rejection::PlansTooLarge),
        _ => true,
    }
}

/// Converts a result to a subscription's plan, with the topic as the destination.
fn plan(topic: &Name, admitted: Admitted) -> Plan {
    let changed = match admitted {
        Ok(changed) => changed,
        Err(rejection) => {
            return Plan {
                rejection: Some(rejection),
                ..Plan::default()
            };
        }
    };
    let (_, name) = millrace_model::Account::split(topic.as_str());
    let explained = Explained {
        topic: None,
        name: name.to_owned(),
        outcome: Word::Delivered,
        to: vec![name.to_owned()],
        forms: vec![(u32::from(changed.is_some()), None)],
        fuel: 0,
        plugin: None,
        config_digest: None,
        lookups: Vec::new(),
        reason: None,
    };
    Plan {
        bodies: Vec::from_iter(changed.as_ref().map(Event::stored)),
        explained: vec![explained],
        ..Plan::default()
    }
}

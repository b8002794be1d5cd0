//! Applies the result of an admission plugin to an event, and compares those of two versions.

use std::sync::Arc;

use millrace_model::messaging::output::content;
use millrace_model::rollout::score::Score;
use millrace_model::router::{Admitted, Rejection, TopicRules};
use millrace_model::{Event, Problem, SubscriptionId, Timestamp};

use crate::call::binding::PluginResult;
use crate::output::edit;
use crate::pipeline::versions::PerVersion;
use crate::runtime::failure::Failure;
use crate::runtime::instance::Decision;

const FILTERED: &str = "a plugin has no output for the event";

/// Applies the result of an admission's plugins to an event. Anything but one output refuses it.
/// `redact` is applied to the failures whose text comes from a plugin.
pub(crate) fn apply_decision(
    event: &Event,
    decision: Result<Decision, Failure>,
    redact: impl Fn(Failure) -> Failure,
) -> Admitted {
    let refused =
        |code: &str, detail: &str| Err(Rejection::ByAdmission(Problem::new("", code, detail)));
    let changed = match decision.map_err(&redact) {
        Ok(Decision::Keep(true)) => return Ok(None),
        Ok(Decision::Refuse(why)) => return Err(Rejection::ByAdmission(why)),
        Ok(Decision::OverBudget) => return Err(Rejection::PlansTooLarge),
        Ok(Decision::Keep(false)) => return refused("filtered", FILTERED),
        Ok(Decision::Outputs(outputs)) => match <[_; 1]>::try_from(outputs) {
            Ok([output]) if !output.to.is_empty() || output.delay_ms.is_some() => Err(
                Failure::contract("at admission, an output cannot have a destination or a delay"),
            ),
            Ok([output]) if edit::is_untouched(&output) => return Ok(None),
            Ok([output]) => edit::edited(event, output, None).map_err(redact),
            Err(outputs) if outputs.is_empty() => return refused("filtered", FILTERED),
            Err(_) => Err(Failure::contract(
                "at admission, an event cannot have several outputs",
            )),
        },
        Ok(Decision::To(_) | Decision::Handled(..)) => {
            Err(Failure::contract("the plugin cannot run at admission"))
        }
        Err(failure) if failure.is_reported && !failure.may_succeed => {
            return refused(&failure.code, &failure.detail);
        }
        Err(failure) => Err(failure),
    };

    changed.map(Some).map_err(|failure| {
        let Failure { code, detail, .. } = failure;
        Rejection::AdmissionFailed { code, detail }
    })
}

/// Computes what a topic would do with the decision of an admission plugin.
#[derive(Clone)]
pub(crate) struct AdmissionCheck {
    pub(crate) rules: Arc<dyn TopicRules>,
    pub(crate) accepted_at: Timestamp,
}

impl AdmissionCheck {
    /// As [`apply_decision`], but an event that the topic's rules then refuse counts as refused.
    async fn result(&self, event: &Event, verdict: &PluginResult) -> Admitted {
        let changed = apply_decision(event, verdict.result.clone(), |failure| failure)?;
        let accepted = changed.as_ref().unwrap_or(event).clone();
        match self.rules.refusal(accepted).await {
            Some(problem) => Err(Rejection::ByAdmission(problem)),
            None => Ok(changed),
        }
    }

    /// Adds one event to a score. Refusing is a plugin's job, so a refusal is a failure only if the
    /// current version accepts the event. Otherwise a version could offset the good events that it
    /// refuses by accepting bad ones.
    pub(crate) async fn compare(
        &self,
        score: &mut Score,
        id: SubscriptionId,
        event: &Event,
        PerVersion { current, new }: PerVersion<&PluginResult>,
    ) {
        // A result that did not fit into memory says nothing about its version.
        if [current, new]
            .iter()
            .any(|verdict| matches!(verdict.result, Ok(Decision::OverBudget)))
        {
            score.skipped += 1;
            return;
        }

        let from = self.result(event, current).await;
        let to = self.result(event, new).await;
        let has_failed =
            |result: &Admitted| matches!(result, Err(Rejection::AdmissionFailed { .. }));
        let is_refused = |result: &Admitted| matches!(result, Err(Rejection::ByAdmission(_)));
        let drifts = match (&from, &to) {
            (Ok(from), Ok(to)) => !is_same_form(event, from.as_ref(), to.as_ref()),
            _ => is_refused(&from) && to.is_ok(),
        };

        score.events += 1;
        score.drifted += u64::from(drifts);
        score.from.failed += u64::from(has_failed(&from));
        let new_fails = has_failed(&to) || (from.is_ok() && is_refused(&to));
        score.to.failed += u64::from(new_fails);
        score.newly_failed += u64::from(new_fails && !has_failed(&from));

        // Refusing all events of a type can be the purpose of a version.
        let path = [(id, has_failed(&to) && !has_failed(&from))];
        score.hazards.count_type(&event.kind, path.into_iter());

        for (counters, fuel) in [(&mut score.from, current.fuel), (&mut score.to, new.fuel)] {
            if fuel > 0 {
                counters.fuel.count(fuel);
            }
        }
    }
}

/// Whether two versions accept an event in the same form. `None` is the unchanged event.
fn is_same_form(event: &Event, one: Option<&Event>, other: Option<&Event>) -> bool {
    (one.is_none() && other.is_none())
        || content(one.unwrap_or(event)) == content(other.unwrap_or(event))
}

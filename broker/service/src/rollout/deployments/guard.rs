//! Raises, promotes or rolls back deployments automatically, according to their guards.
//!
//! This runs on the leader of the catalog, using the scores that all nodes have counted since they
//! started. The command names the version of the subscription or topic, so a deployment ends only
//! once.

use std::time::Duration;

use millrace_model::config::guard::SECONDS_MAX;
use millrace_model::config::subscription::Canary;
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails, OldState};
use millrace_model::rollout::score::{Figures, Score};
use millrace_model::{Catalog, Timestamp};

use crate::catalog::deployable::DeploymentTarget;
use crate::context::part::OwnedPart;
use crate::messaging::plugin_state::has_timers;
use crate::rollout::RolloutState;
use crate::{Leadership, PluginTarget, Principal, Rollout, ServiceError, Supervisor, Task};

/// How often the guards are evaluated.
const GUARD_INTERVAL: Duration = Duration::from_secs(1);

/// The decision of a guard, with the reason for the history.
#[derive(Debug, PartialEq)]
pub(crate) enum GuardDecision {
    /// The version takes its next step, or takes over.
    Promote(String),
    /// The version is rolled back.
    RollBack(String),
}

impl Rollout<'_> {
    /// Enforces the guards of deployments while this node leads the catalog.
    pub fn run_guards(self, supervisor: &Supervisor) {
        supervisor.spawn_while("deployments", Leadership::leads_catalog, self.owned(), run);
    }

    async fn enforce_guard(self, open: &DeploymentTarget) {
        let Some(score) = self.catalog().score(open.on_trial()).await else {
            return;
        };

        let now = self.context.clock().now();
        let catalog = self.context.log().catalog();
        let has_timers = open
            .canary()
            .is_some_and(|canary| has_timers(&catalog, canary.stages()));
        drop(catalog);
        let Some(decision) = open
            .history()
            .last()
            .and_then(|deployment| decide(deployment, has_timers, &score, now))
        else {
            return;
        };

        let ended = self.end_deployment(open, decision, Some(score.figures()));
        if let Err(error) = ended.await {
            // Another change came first, or there is no majority and the next round retries.
            let (topic, subscription) = log_names(open.target());
            tracing::debug!(%topic, %subscription, %error, "cannot end deployment");
        }
    }

    /// Ends the open deployment of a subscription or admission.
    ///
    /// # Errors
    /// `precondition_failed` when its configuration has changed, or an availability error.
    pub(crate) async fn end_deployment(
        self,
        open: &DeploymentTarget,
        decision: GuardDecision,
        score: Option<Figures>,
    ) -> Result<(), ServiceError> {
        let (promoted, reason) = match &decision {
            GuardDecision::Promote(reason) => (open.canary(), reason),
            GuardDecision::RollBack(reason) => (None, reason),
        };
        let cause = DeploymentDetails {
            reason: Some(reason.clone()),
            score,
            old_state: match promoted {
                Some(canary) if canary.migrates => OldState::Migrate,
                _ => OldState::Keep,
            },
            ..DeploymentDetails::default()
        };

        // A version that has a further step gets a larger share, instead of taking over.
        let raised = promoted.and_then(|canary| {
            Some(Canary {
                share_percent: canary.next_step()?,
                ..canary.clone()
            })
        });
        let share = raised.as_ref().map(|canary| canary.share_percent);
        let takes_over = promoted.is_some() && raised.is_none();
        let next = if takes_over && let Some(trial) = open.trial_routing() {
            open.with(trial, None)
        } else {
            open.with(open.routing(), raised)
        };
        self.catalog()
            .store_deployable(Principal::BROKER, &next, cause)
            .await?;

        let (topic, subscription) = log_names(open.target());
        if let Some(share) = share {
            tracing::info!(%topic, %subscription, reason, share, "a canary took its next step");
        } else if promoted.is_some() {
            tracing::info!(%topic, %subscription, reason, "a deployment was promoted");
        } else {
            tracing::warn!(%topic, %subscription, reason, "a deployment was rolled back");
        }
        Ok(())
    }
}

/// Returns the topic and subscription as the logs and metrics of plugins name them.
fn log_names(target: PluginTarget<'_>) -> (&str, &str) {
    (target.topic, target.subscription.unwrap_or("(admission)"))
}

async fn run(rollout: OwnedPart<RolloutState>, task: Task) {
    let rollout = rollout.part();
    let mut open = Vec::new();
    let mut last_seen = None;
    while task.pause(GUARD_INTERVAL).await {
        let leadership = rollout.context.leadership();
        if leadership.has_changed(&mut last_seen) {
            open = all_open(&leadership.catalog);
        }
        for target in &open {
            rollout.enforce_guard(target).await;
        }
    }
}

/// Returns the subscriptions and admissions that have a version on trial.
fn all_open(catalog: &Catalog) -> Vec<DeploymentTarget> {
    let mut open = Vec::new();
    for route in catalog.topics.values() {
        if route.topic.settings.config.admission_canary.is_some() {
            open.push(DeploymentTarget::new(&route.topic, None));
        }
        for subscription in route.subscriptions.values() {
            if subscription.settings.config.canary.is_some() {
                open.push(DeploymentTarget::new(&route.topic, Some(subscription)));
            }
        }
    }
    // A change has one guard for all of its members.
    open.retain(|target| !target.is_tried_in_change());
    open
}

/// Evaluates a deployment's guard; `None` means to keep waiting. `has_timers` refers to the new
/// version.
fn decide(
    deployment: &Deployment,
    has_timers: bool,
    score: &Score,
    now: Timestamp,
) -> Option<GuardDecision> {
    let guard = &deployment.canary.as_ref()?.guard;
    if let Some(reason) = guard.broken_by(score) {
        return Some(GuardDecision::RollBack(reason));
    }

    let seconds = now.0.saturating_sub(deployment.at.0) / 1_000;
    if let Some(max) = guard.seconds
        && seconds >= max.into()
        && guard.is_proven_by(score)
        && (!has_timers || guard.is_proven_by_timers(score.timers))
    {
        let events = score.events;
        let reason = format!("the guard held for {max} seconds and {events} events");
        return Some(GuardDecision::Promote(reason));
    }

    (seconds >= SECONDS_MAX.into())
        .then(|| GuardDecision::RollBack("it was not promoted within a week".to_owned()))
}

#[cfg(test)]
mod tests {
    use millrace_model::rollout::score::TimerScore;
    use serde_json::json;

    use super::*;

    fn deployment(guard: &serde_json::Value) -> Deployment {
        let plugin = |version: &str| json!({"name": "r", "version": version});
        let canary = json!({"plugin": plugin("2"), "share_percent": 5, "guard": guard});
        let deployment = json!({"number": 1, "revision": 1, "at": 0, "plugin": plugin("1"),
            "canary": canary, "old_state": "keep"});
        serde_json::from_str(&deployment.to_string()).expect("a deployment")
    }

    fn judged(guard: &serde_json::Value, events: u64, failed: u64, seconds: u64) -> Option<char> {
        let mut score = Score {
            events,
            ..Score::default()
        };
        (score.to.failed, score.newly_failed) = (failed, failed);
        let now = Timestamp(seconds * 1_000);
        decide(&deployment(guard), false, &score, now).map(|decision| match decision {
            GuardDecision::Promote(_) => 'p',
            GuardDecision::RollBack(_) => 'r',
        })
    }

    #[test]
    fn events_on_which_both_versions_fail_promote_nothing() {
        let mut score = Score {
            events: 100,
            ..Score::default()
        };
        (score.from.failed, score.to.failed) = (81, 81);
        let open = deployment(&json!({"seconds": 1}));
        assert_eq!(decide(&open, false, &score, Timestamp(9_000)), None);
        score.events += 1;
        assert!(decide(&open, false, &score, Timestamp(9_000)).is_some());
    }

    #[test]
    fn timers_are_judged_apart_from_the_events() {
        let open = deployment(&json!({"seconds": 1, "drift_percent": 10}));
        // `Some(true)` is a promotion, `Some(false)` a rollback, and `None` no decision yet.
        for ([fired, inherited, newly_failed, drifted], promotes) in [
            ([0, 0, 0, 0], None),
            ([50, 50, 0, 0], None),
            ([19, 0, 1, 0], None),
            ([19, 0, 0, 1], None),
            ([1, 0, 0, 0], Some(true)),
            ([100, 99, 1, 10], Some(true)),
            ([20, 20, 1, 0], Some(false)),
            ([20, 0, 0, 3], Some(false)),
        ] {
            let timers = TimerScore {
                fired,
                inherited,
                drifted,
                newly_failed,
            };
            let score = Score {
                events: 100_000,
                timers,
                ..Score::default()
            };
            let decision = decide(&open, true, &score, Timestamp(9_000));
            let decision = decision.map(|it| matches!(it, GuardDecision::Promote(_)));
            assert_eq!(decision, promotes, "{timers:?}");
        }
    }

    #[test]
    fn a_guard_rolls_back_promotes_or_waits() {
        assert_eq!(judged(&json!({}), 1_000, 0, 3_600), None);
        assert_eq!(judged(&json!({}), 1_000, 11, 1), Some('r'));
        assert_eq!(judged(&json!({"seconds": 60}), 1_000, 0, 59), None);
        assert_eq!(judged(&json!({"seconds": 60}), 1_000, 0, 60), Some('p'));
        let never = json!({"seconds": 60, "min_events": 2_000});
        assert_eq!(judged(&never, 1_000, 900, 3_600), None);
        assert_eq!(
            judged(&never, 1_000, 900, u64::from(SECONDS_MAX)),
            Some('r')
        );
    }
}

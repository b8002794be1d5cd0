//! Applies the decisions of the guard to deployments: the next canary step, a promotion or a
//! rollback.
//!
//! This runs on the leader of the catalog, using the scores that all nodes have counted since they
//! started. The command names the version of the subscription or topic, so a deployment ends only
//! once.

use std::time::Duration;

use millrace_model::Catalog;
use millrace_model::config::subscription::Canary;
use millrace_model::rollout::deployment::{DeploymentDetails, OldState};
use millrace_model::rollout::score::Figures;

use super::GuardDecision;
use crate::catalog::deployable::DeploymentTarget;
use crate::context::part::OwnedPart;
use crate::rollout::RolloutState;
use crate::{Leadership, PluginTarget, Principal, Rollout, ServiceError, Supervisor, Task};

/// How often the guards are evaluated.
const GUARD_INTERVAL: Duration = Duration::from_secs(1);

impl Rollout<'_> {
    /// Enforces the guards of deployments while this node leads the catalog.
    pub fn run_guards(self, supervisor: &Supervisor) {
        supervisor.spawn_while("deployments", Leadership::leads_catalog, self.owned(), run);
    }

    async fn enforce_guard(self, open: &DeploymentTarget) {
        let Some(evidence) = self.deployment_evidence(open).await else {
            return;
        };
        let (topic, subscription) = log_names(open.target());
        let trial = format!("{topic}/{subscription}");
        let Some(decision) = evidence.decide(&trial, &self.context.full_catalog()) else {
            return;
        };

        let figures = evidence.score.overall().figures();
        let ended = self.end_deployment(open, decision, Some(figures));
        if let Err(error) = ended.await {
            // Another change came first, or there is no majority and the next round retries.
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

//! Promotes or rolls back deployments automatically, according to their guards.
//!
//! This runs on the leader of the catalog, using the scores that all nodes have counted since they
//! started. The command names the subscription's version, so a deployment ends only once.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Subscription;
use millrace_model::command::{CatalogCommand, Expect};
use millrace_model::deployment::{Cause, OldState};
use millrace_model::score::{Figures, SECONDS_MAX, Score};
use millrace_model::{Catalog, Name, SubscriptionConfig, Timestamp};

use crate::context::part::OwnedPart;
use crate::rollout::RolloutState;
use crate::{Leadership, Principal, Put, Rollout, ServiceError, Supervisor, Task};

/// How often scores are judged.
const JUDGE_EVERY: Duration = Duration::from_secs(1);

/// A subscription that tries a version.
type Open = (Name, Arc<Subscription>);

/// What is to become of a deployment, and why.
#[derive(Debug, PartialEq)]
pub(crate) enum GuardDecision {
    /// The version takes over.
    Promote(String),
    /// The version is rolled back.
    RollBack(String),
}

impl Rollout<'_> {
    /// Enforces the guards of deployments while this node leads the catalog.
    pub fn run_guards(self, supervisor: &Supervisor) {
        supervisor.spawn_while("deployments", Leadership::leads_catalog, self.owned(), run);
    }

    async fn judge(self, (topic, subscription): &Open) {
        let Some(score) = self.catalog().score(subscription).await else {
            return;
        };
        let Some(sentence) = sentence(subscription, &score, self.context.clock().now()) else {
            return;
        };
        let ended = self.end_deployment((topic, subscription), sentence, Some(score.figures()));
        if let Err(error) = ended.await {
            // Another change came first, or there is no majority and the next round retries.
            let subscription = &subscription.name;
            tracing::debug!(%topic, %subscription, %error, "cannot end deployment");
        }
    }

    /// Ends the open deployment of a subscription.
    ///
    /// # Errors
    /// `precondition_failed` when the subscription has changed, or an availability error.
    pub(crate) async fn end_deployment(
        self,
        (topic, subscription): (&Name, &Subscription),
        sentence: GuardDecision,
        score: Option<Figures>,
    ) -> Result<(), ServiceError> {
        let command = carry_out(topic, subscription, &sentence, score);
        let _: Put<Subscription> = self.auth().put(Principal::BROKER, command).await?;
        let name = &subscription.name;
        match sentence {
            GuardDecision::RollBack(reason) => {
                tracing::warn!(%topic, subscription = %name, reason, "a deployment was rolled back");
            }
            GuardDecision::Promote(reason) => {
                tracing::info!(%topic, subscription = %name, reason, "a deployment was promoted");
            }
        }
        Ok(())
    }
}

async fn run(rollout: OwnedPart<RolloutState>, task: Task) {
    let (rollout, mut open, mut seen) = (rollout.part(), Vec::new(), None);
    while task.pause(JUDGE_EVERY).await {
        let leadership = rollout.context.leadership();
        if leadership.has_changed(&mut seen) {
            open = all_open(&leadership.catalog);
        }
        for one in &open {
            rollout.judge(one).await;
        }
    }
}

fn all_open(catalog: &Catalog) -> Vec<Open> {
    let mut open = Vec::new();
    for (topic, route) in &catalog.topics {
        let tries = |one: &&Arc<Subscription>| one.settings.config.canary.is_some();
        let found = route.subscriptions.values().filter(tries);
        open.extend(found.map(|one| (topic.clone(), Arc::clone(one))));
    }
    open
}

/// What the guard says now.
fn sentence(subscription: &Subscription, score: &Score, now: Timestamp) -> Option<GuardDecision> {
    let guard = &subscription.settings.config.canary.as_ref()?.guard;
    if let Some(reason) = guard.broken_by(score) {
        return Some(GuardDecision::RollBack(reason));
    }
    let seconds = now.0.saturating_sub(subscription.deployments.last()?.at.0) / 1_000;
    if let Some(most) = guard.seconds
        && seconds >= most.into()
        && guard.has_enough(score)
    {
        let events = score.events;
        let reason = format!("the guard held for {most} seconds and {events} events");
        return Some(GuardDecision::Promote(reason));
    }
    (seconds >= SECONDS_MAX.into())
        .then(|| GuardDecision::RollBack("it was not promoted within a week".to_owned()))
}

/// The command that ends a deployment.
fn carry_out(
    topic: &Name,
    present: &Subscription,
    sentence: &GuardDecision,
    score: Option<Figures>,
) -> CatalogCommand {
    let mut config: SubscriptionConfig = present.settings.config.clone();
    let mut old_state = OldState::Keep;
    let canary = config.canary.take();
    let reason = match sentence {
        GuardDecision::RollBack(reason) => reason,
        GuardDecision::Promote(reason) => {
            if canary.as_ref().is_some_and(|canary| canary.migrates) {
                old_state = OldState::Migrate;
            }
            if let Some(canary) = canary {
                config.set_pipeline(canary.stages().into());
            }
            reason
        }
    };
    CatalogCommand::PutSubscription {
        topic: topic.clone(),
        name: present.name.clone(),
        config,
        cause: Cause {
            reason: Some(reason.clone()),
            score,
            old_state,
        },
        expect: Expect::Version(present.settings.version),
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::deployment::Deployment;
    use millrace_model::{Revision, SubscriptionId, Versioned};
    use serde_json::json;

    use super::*;

    fn subscription(guard: &serde_json::Value) -> Subscription {
        let plugin = |version: &str| json!({"name": "r", "version": version});
        let canary = json!({"plugin": plugin("2"), "share_percent": 5, "guard": guard});
        let config = json!({"to": {"queue": "q"}, "plugin": plugin("1"), "canary": canary});
        let config: SubscriptionConfig = serde_json::from_value(config).expect("a subscription");
        let deployment = Deployment {
            number: 1,
            revision: Revision(1),
            at: Timestamp(0),
            by: None,
            pipeline: config.stages().into(),
            canary: config.canary.clone(),
            reason: None,
            score: None,
            old_state: OldState::Keep,
            follows_no_plugin: false,
        };
        Subscription {
            id: SubscriptionId(1),
            name: "s".parse().expect("a name"),
            settings: Versioned {
                version: Revision(1),
                created_at: Timestamp(0),
                updated_at: Timestamp(0),
                config,
            },
            deployments: vec![deployment],
        }
    }

    fn judged(guard: &serde_json::Value, events: u64, failed: u64, seconds: u64) -> Option<char> {
        let mut score = Score {
            events,
            ..Score::default()
        };
        score.to.failed = failed;
        let now = Timestamp(seconds * 1_000);
        sentence(&subscription(guard), &score, now).map(|sentence| match sentence {
            GuardDecision::Promote(_) => 'p',
            GuardDecision::RollBack(_) => 'r',
        })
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

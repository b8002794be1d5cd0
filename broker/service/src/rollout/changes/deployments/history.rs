//! The deployment history of a subscription or admission: the outcome and first event of each
//! deployment.

use std::time::Duration;

use futures::future::join_all;
use millrace_model::auth::audit::Actor;
use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::deployment::{Deployment, State};
use millrace_model::rollout::score::Figures;
use millrace_model::{Pipeline, Revision, Timestamp};
use tokio::time::Instant;

use super::DeploymentRef;
use crate::catalog::deployable::DeploymentTarget;
use crate::messaging::retained::Side;
use crate::{PluginTarget, Principal, Rollout, ServiceError};

/// How often a deployment is polled for a client that follows it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often a following client gets an update, even if nothing has changed.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// A deployment with its outcome.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentStatus {
    /// The entry of the history.
    pub deployment: Deployment,
    /// The previous version; empty if it had no plugin, or is unknown.
    pub before: Pipeline,
    /// The outcome so far.
    pub state: State,
    /// How it ended, if it did.
    pub ended: Option<DeploymentEnd>,
    /// The first event that the deployment applied to; `None` if the topic no longer retains that
    /// event, or the subscription runs from events.
    pub from_sequence: Option<u64>,
    /// The last event that it applied to, once it has ended.
    pub to_sequence: Option<u64>,
    /// The comparison of the new version with the previous one; `None` if there was no trial.
    pub score: Option<Figures>,
    /// While the trial runs, the events on which only the new version has failed.
    pub newly_failed: Option<u64>,
}

/// The end of a deployment.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentEnd {
    /// When the deployment ended.
    pub at: Timestamp,
    /// Who ended it; `None` for the broker.
    pub by: Option<Actor>,
    /// The reason that was recorded in the history.
    pub reason: Option<String>,
}

impl Rollout<'_> {
    /// Lists the deployments in the history, newest first.
    ///
    /// # Errors
    /// As [`crate::CatalogApi::subscription`].
    pub async fn deployments(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Vec<DeploymentStatus>, ServiceError> {
        let deployable = self.catalog().deployable(principal, target).await?;
        let indexes = (0..deployable.history().len()).rev();
        let statuses = indexes.map(|index| self.deployment_status(&deployable, index));
        Ok(join_all(statuses).await)
    }

    /// Returns one deployment.
    ///
    /// # Errors
    /// As [`crate::CatalogApi::subscription`], and `deployment_not_found`.
    pub async fn deployment(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        which: DeploymentRef,
    ) -> Result<DeploymentStatus, ServiceError> {
        let deployable = self.catalog().deployable(principal, target).await?;
        let index = place(&deployable.history(), which)?;
        Ok(self.deployment_status(&deployable, index).await)
    }

    /// Waits up to 15 seconds until a deployment differs from `last_seen`. Returns `None` if the
    /// node stops.
    ///
    /// # Errors
    /// As [`Self::deployment`].
    pub async fn deployment_after(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        last_seen: &DeploymentStatus,
    ) -> Result<Option<DeploymentStatus>, ServiceError> {
        let until = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = self.context.stopped() => return Ok(None),
            }
            let which = DeploymentRef::Number(last_seen.deployment.number);
            let latest = self.deployment(principal, target, which).await?;
            if latest != *last_seen || Instant::now() >= until {
                return Ok(Some(latest));
            }
        }
    }

    async fn deployment_status(self, target: &DeploymentTarget, index: usize) -> DeploymentStatus {
        let topic = &*target.topic;
        let history = target.history();
        let deployment = history[index].clone();
        let (state, end) = Deployment::state_at(&history, index);
        let (score, newly_failed) = match state {
            State::Running => {
                let score = self.trial_score(target).await;
                score
                    .map(|score| (score.figures(), score.newly_failed))
                    .unzip()
            }
            _ => (deployment.score, None),
        };

        // A subscription that runs from events changes its plugin at its cursor, which can move
        // back. So its deployments have no range of sequences.
        let subscription = target.subscription.as_ref();
        let has_sequences = subscription.is_none_or(|subscription| !subscription.is_asynchronous());
        let mut end_sequence = None;
        let mut from_sequence = None;
        if has_sequences {
            if let Some(end) = end {
                end_sequence = self.first_event(topic, end.revision).await;
            }
            from_sequence = self.first_event(topic, deployment.revision).await;
        }

        DeploymentStatus {
            before: Deployment::previous(&history, index)
                .unwrap_or_default()
                .into(),
            state,
            ended: end.map(|end| DeploymentEnd {
                at: end.at,
                by: end.by.clone(),
                reason: end.reason.clone(),
            }),
            from_sequence,
            to_sequence: end_sequence.map(|first| first - 1),
            score,
            newly_failed,
            deployment,
        }
    }

    /// Returns the first sequence after the topic's group adopted this revision; `None` if that is
    /// no longer known, or the group does not respond.
    async fn first_event(self, topic: &Topic, revision: Revision) -> Option<u64> {
        let request = EventsWanted::Following(revision);
        // During a move, only the old group may have the event before it.
        for side in [Side::New, Side::Old] {
            let page = self.messaging().page_from_side(topic, request, 1, side);
            let (_, page) = page.await.ok()?;
            let first = page.events.first().map(|event| event.sequence);
            let sequence = first.unwrap_or(page.last + 1);

            // This is certainly the first event only if its predecessor is retained too.
            if page.first == 1 || sequence > page.first {
                return Some(sequence);
            }
            topic.moving?;
        }
        None
    }
}

/// Returns the index of a deployment in the history.
pub(super) fn place(history: &[Deployment], which: DeploymentRef) -> Result<usize, ServiceError> {
    let (index, detail) = match which {
        DeploymentRef::Latest => (
            history.len().checked_sub(1),
            "no plugin has been deployed".to_owned(),
        ),
        DeploymentRef::Number(number) => (
            history
                .iter()
                .position(|deployment| deployment.number == number),
            format!("deployment {number} is not in the history"),
        ),
    };
    index.ok_or_else(|| ServiceError::problem("/deployment", "deployment_not_found", detail))
}

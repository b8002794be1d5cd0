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
use crate::catalog::deployable::Deployable;
use crate::messaging::retained::Side;
use crate::{PluginTarget, Principal, Rollout, ServiceError};

/// How often the score of a deployment is looked at for whoever follows it.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often whoever follows a deployment hears of it, even if nothing happens.
const TOLD_EVERY: Duration = Duration::from_secs(15);

/// A deployment with what became of it.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentStatus {
    /// The deployment.
    pub deployment: Deployment,
    /// The version from before; empty if it had no plugin, or is not known.
    pub before: Pipeline,
    /// What became of it.
    pub state: State,
    /// How it ended, if it did.
    pub ended: Option<DeploymentEnd>,
    /// The first event that it held for; `None` when the topic does not keep that event any more,
    /// or the subscription runs from events.
    pub from_sequence: Option<u64>,
    /// The last one.
    pub to_sequence: Option<u64>,
    /// How the new version did beside the present one; `None` when they were never compared.
    pub score: Option<Figures>,
}

/// The end of a deployment.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentEnd {
    /// When.
    pub at: Timestamp,
    /// Who ended it; `None` for the broker.
    pub by: Option<Actor>,
    /// Why.
    pub reason: Option<String>,
}

impl Rollout<'_> {
    /// The deployments that are remembered, newest first.
    ///
    /// # Errors
    /// As [`crate::CatalogApi::subscription`].
    pub async fn deployments(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Vec<DeploymentStatus>, ServiceError> {
        let found = self.catalog().deployable(principal, target).await?;
        let places = (0..found.history().len()).rev();
        let all = places.map(|place| self.tell_deployment(&found, place));
        Ok(join_all(all).await)
    }

    /// One deployment.
    ///
    /// # Errors
    /// As [`crate::CatalogApi::subscription`], and `deployment_not_found`.
    pub async fn deployment(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        which: DeploymentRef,
    ) -> Result<DeploymentStatus, ServiceError> {
        let found = self.catalog().deployable(principal, target).await?;
        let place = place(&found.history(), which)?;
        Ok(self.tell_deployment(&found, place).await)
    }

    /// Waits until a deployment is another than `known`, or 15 seconds are over. `None` when the
    /// node stops.
    ///
    /// # Errors
    /// As [`Self::deployment`].
    pub async fn deployment_after(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        known: &DeploymentStatus,
    ) -> Result<Option<DeploymentStatus>, ServiceError> {
        let until = Instant::now() + TOLD_EVERY;
        loop {
            tokio::select! {
                () = tokio::time::sleep(LOOK_EVERY) => {}
                () = self.context.stopped() => return Ok(None),
            }
            let which = DeploymentRef::Number(known.deployment.number);
            let now = self.deployment(principal, target, which).await?;
            if now != *known || Instant::now() >= until {
                return Ok(Some(now));
            }
        }
    }

    async fn tell_deployment(self, found: &Deployable, place: usize) -> DeploymentStatus {
        let (topic, history) = (&*found.topic, found.history());
        let all = &history[..];
        let deployment = all[place].clone();
        let (state, end) = Deployment::fate(all, place);
        let score = match state {
            State::Running => {
                let score = self.catalog().score(found.on_trial()).await;
                score.map(|score| score.figures())
            }
            _ => deployment.score,
        };
        // A subscription that runs from events changes its plugin at its own position, and can go
        // back.
        let subscription = found.subscription.as_ref();
        let is_told = subscription.is_none_or(|it| !it.is_follower());
        let end_sequence = match end.filter(|_| is_told) {
            Some(end) => self.first_event(topic, end.revision).await,
            None => None,
        };
        let from_sequence = match is_told {
            true => self.first_event(topic, deployment.revision).await,
            false => None,
        };
        DeploymentStatus {
            before: Deployment::previous(all, place).unwrap_or_default().into(),
            state,
            ended: end.map(|end| DeploymentEnd {
                at: end.at,
                by: end.by.clone(),
                reason: end.reason.clone(),
            }),
            from_sequence,
            to_sequence: end_sequence.map(|first| first - 1),
            score,
            deployment,
        }
    }

    /// The first event that was accepted when the topic's group had adopted this revision, or the
    /// next one; `None` when that is not known any more, or the group does not answer.
    async fn first_event(self, topic: &Topic, revision: Revision) -> Option<u64> {
        let wanted = EventsWanted::Following(revision);
        // During a move, only the old group may have the event before it.
        for side in [Side::New, Side::Old] {
            let page = self.messaging().page_so_far(topic, wanted, 1, side);
            let (_, page) = page.await.ok()?;
            let first = page.events.first().map(|event| event.sequence);
            let sequence = first.unwrap_or(page.last + 1);
            // The event before it tells that this one is the first.
            if page.first == 1 || sequence > page.first {
                return Some(sequence);
            }
            topic.moving?;
        }
        None
    }
}

/// The place of a deployment in the history.
pub(super) fn place(all: &[Deployment], which: DeploymentRef) -> Result<usize, ServiceError> {
    let (found, detail) = match which {
        DeploymentRef::Latest => (
            all.len().checked_sub(1),
            "no plugin has been deployed".to_owned(),
        ),
        DeploymentRef::Number(number) => (
            all.iter().position(|one| one.number == number),
            format!("deployment {number} is not in the history"),
        ),
    };
    found.ok_or_else(|| ServiceError::problem("/deployment", "deployment_not_found", detail))
}

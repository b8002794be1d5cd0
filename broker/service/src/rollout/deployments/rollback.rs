//! Restores an earlier version.

use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Destination, DestinationRef, Destinations};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::{Cause, Deployment};
use millrace_model::{Pipeline, Problem};

use super::{Deployed, DeploymentRef, Ending, history};
use crate::catalog::deployable::Deployable;
use crate::{PluginTarget, Precondition, Principal, Rollout, ServiceError};

impl Rollout<'_> {
    /// Restores the version with this `number`, or else the one from before a deployment. Ends any
    /// open trial.
    ///
    /// # Errors
    /// As [`Self::deploy`], and `deployment_not_found`.
    pub async fn roll_back(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        mut ending: Ending,
        number: Option<u64>,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let current = self.changeable(principal, target).await?;
        let (all, which) = (current.history(), ending.deployment);
        let next = match (number, which) {
            // A member whose version stays has no deployment for the trial that is to end.
            (None, DeploymentRef::Latest) if current.is_tried_in_change() && !all.is_empty() => {
                current.with(current.routing(), None)
            }
            (None, _) => self.undo(principal, &current, which).await?,
            (Some(number), DeploymentRef::Latest) => current.with(
                current.version(&self.context.log().catalog(), number)?,
                None,
            ),
            (Some(_), DeploymentRef::Number(_)) => {
                let detail = "name either a deployment or a version: use the deployment `latest`";
                let problem = Problem::new("/use_version", "conflicting_settings", detail);
                return Err(ServiceError::Problems(vec![problem]));
            }
        };
        ending.reason.get_or_insert_with(|| "rollback".to_owned());
        let cause = Cause {
            deploys_routing: current.has_other_filter_or_destinations(&next.routing()),
            ..ending.cause()
        };
        let mut done = self
            .change_plugins(principal, &next, cause, precondition)
            .await?;
        // After a trial was rolled back, the latest deployment has nothing to undo. After an update
        // of the destinations, a repeated request must be reported as unchanged too.
        let is_updated = all
            .last()
            .is_some_and(|it| it.to.is_some() && it.to.as_ref() != current.destinations());
        done.is_unchanged |= done.version == current.revision()
            && (matches!(which, DeploymentRef::Latest) || is_updated);
        Ok(done)
    }

    /// Returns the target with a deployment and all later ones undone. Plain updates are kept.
    async fn undo(
        self,
        principal: Principal,
        current: &Deployable,
        which: DeploymentRef,
    ) -> Result<Deployable, ServiceError> {
        let all = current.history();
        let (stages, to) = before(&all, which)?;
        let since = &all[history::place(&all, which)?..];
        let (now, filter) = (
            undeployed(since).or(current.destinations()),
            filter(current, since),
        );
        let with = |to: Option<Destinations>| {
            let (filter, stages) = (filter.clone(), stages.clone());
            current.with(Routing { filter, stages, to }, None)
        };
        let mut next = with(to.cloned());
        // A destination that an update removed stays removed, unless the restored version needs it.
        for keeps_removed in [false, true] {
            let Some(to) = updated(to, now, keeps_removed) else {
                continue;
            };
            next = with(Some(to));
            let checked = self.catalog().check_deployable(principal, &next);
            if checked.await.is_ok() {
                break;
            }
        }
        Ok(next)
    }
}

/// Returns the filter from before these deployments, unless an update has set another one since.
fn filter(current: &Deployable, since: &[Deployment]) -> Option<FilterConfig> {
    let own = current.subscription.as_ref()?;
    let of = |number: Option<u64>| Some(&own.versions.get(number?)?.routing.filter);
    let switches = since.iter().filter(|it| it.canary.is_none());
    let changes = switches.filter_map(|it| of(it.previous_version).zip(of(it.version)));
    let changes = Vec::from_iter(changes.filter(|(from, to)| from != to));
    let now = &own.settings.config.filter;
    match changes.first().zip(changes.last()) {
        Some(((first, _), (_, last))) if *last == now => (*first).clone(),
        _ => now.clone(),
    }
}

/// Returns the destinations from before these deployments changed them. A change and its rollback
/// cancel out; `None` if no change remains.
fn undeployed(since: &[Deployment]) -> Option<&Destinations> {
    let mut in_force: Vec<&Deployment> = Vec::new();
    for next in since.iter().filter(|it| it.to.is_some()) {
        match in_force.iter().position(|it| it.previous_to == next.to) {
            Some(undone) => in_force.truncate(undone),
            None => in_force.push(next),
        }
    }
    in_force.first()?.previous_to.as_ref()
}

/// Returns destinations with the `previous` names, each leading to its queue or topic of `now`.
fn updated(
    previous: Option<&Destinations>,
    now: Option<&Destinations>,
    keeps_removed: bool,
) -> Option<Destinations> {
    let (previous, now) = (previous?, now?);
    if let ([(name, _)], [(_, place)]) = (
        &Vec::from_iter(previous.iter())[..],
        &Vec::from_iter(now.iter())[..],
    ) {
        let (named, unnamed) = match *place {
            DestinationRef::Queue(it) => (
                Destination::Queue(it.clone()),
                Destinations::Queue(it.clone()),
            ),
            DestinationRef::Topic(it) => (
                Destination::Topic(it.clone()),
                Destinations::Topic(it.clone()),
            ),
        };
        return Some(name.map_or(unnamed, |it| {
            Destinations::Destinations([(it.clone(), named)].into())
        }));
    }
    let (Destinations::Destinations(previous), Destinations::Destinations(now)) = (previous, now)
    else {
        return None;
    };
    let kept = previous.iter().filter_map(|(name, before)| {
        let place = now.get(name).or(keeps_removed.then_some(before))?;
        Some((name.clone(), place.clone()))
    });
    Some(Destinations::Destinations(kept.collect()))
}

/// Returns the version from before a deployment. Fails for the first deployment of a subscription
/// that was created with a plugin, since running without it could leak the data that it redacts.
fn before(
    all: &[Deployment],
    which: DeploymentRef,
) -> Result<(Pipeline, Option<&Destinations>), ServiceError> {
    let place = history::place(all, which)?;
    let before = Deployment::previous(all, place).map(Pipeline::from);
    let before = before.map(|it| (it, Deployment::previous_destinations(all, place)));
    before.ok_or_else(|| {
        let number = all[place].number;
        let detail = format!(
            "the history has no version from before deployment {number}: deploy the version that \
             you want, or `plugins: []` for no plugin"
        );
        ServiceError::problem("/deployment", "deployment_not_found", detail)
    })
}

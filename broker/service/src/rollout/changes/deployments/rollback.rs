//! Restores an earlier version.

use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Destination, DestinationRef, Destinations};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails};
use millrace_model::{Name, Pipeline, Problem};

use super::{Deployed, DeploymentRef, EndDeploymentRequest, history};
use crate::catalog::deployable::DeploymentTarget;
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
        mut ending: EndDeploymentRequest,
        number: Option<u64>,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let current = self.authorize_and_load(principal, target).await?;
        let deployments = current.history();
        let which = ending.deployment;
        let next = match (number, which) {
            // A member whose version stays has no deployment for the trial that is to end.
            (None, DeploymentRef::Latest)
                if current.is_tried_in_change() && !deployments.is_empty() =>
            {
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
        let cause = DeploymentDetails {
            deploys_routing: current.has_other_filter_or_destinations(&next.routing()),
            ..ending.cause()
        };
        let mut result = self
            .change_plugins(principal, &next, cause, precondition)
            .await?;

        // After a trial was rolled back, the latest deployment has nothing to undo. After an update
        // of the destinations, a repeated request must be reported as unchanged too.
        let deployed_to = deployments.last().and_then(|last| last.to.as_ref());
        let has_updated_destinations =
            deployed_to.is_some() && deployed_to != current.destinations();
        let has_same_revision = result.version == current.revision();
        if has_same_revision && (matches!(which, DeploymentRef::Latest) || has_updated_destinations)
        {
            result.is_unchanged = true;
        }
        Ok(result)
    }

    /// Returns the target with a deployment and all later ones undone. Plain updates are kept.
    async fn undo(
        self,
        principal: Principal,
        current: &DeploymentTarget,
        which: DeploymentRef,
    ) -> Result<DeploymentTarget, ServiceError> {
        let deployments = current.history();
        let (stages, previous_to) = version_before(&deployments, which)?;
        let undone = &deployments[history::place(&deployments, which)?..];
        let updated_to = destinations_without(undone).or(current.destinations());
        let filter = filter_without(current, undone);

        let restore_with = |to: Option<Destinations>| {
            let routing = Routing {
                filter: filter.clone(),
                stages: stages.clone(),
                to,
            };
            current.with(routing, None)
        };
        let mut next = restore_with(previous_to.cloned());

        // A destination that an update removed stays removed, unless the restored version needs it.
        for keeps_removed in [false, true] {
            let Some(to) = apply_updates(previous_to, updated_to, keeps_removed) else {
                continue;
            };
            next = restore_with(Some(to));
            let checked = self.catalog().check_deployable(principal, &next);
            if checked.await.is_ok() {
                break;
            }
        }
        Ok(next)
    }
}

/// Returns the filter from before the `undone` deployments, unless an update has set another one
/// since.
fn filter_without(current: &DeploymentTarget, undone: &[Deployment]) -> Option<FilterConfig> {
    let subscription = current.subscription.as_ref()?;
    let filter_of = |number: Option<u64>| Some(&subscription.versions.get(number?)?.routing.filter);

    // A trial leaves the filter as it is until its promotion, which is a deployment of its own.
    let changes: Vec<_> = undone
        .iter()
        .filter(|deployment| deployment.canary.is_none())
        .filter_map(|deployment| {
            filter_of(deployment.previous_version).zip(filter_of(deployment.version))
        })
        .filter(|(from, to)| from != to)
        .collect();

    let current_filter = &subscription.settings.config.filter;
    if let Some((original, _)) = changes.first()
        && let Some((_, last_deployed)) = changes.last()
        && *last_deployed == current_filter
    {
        return (*original).clone();
    }
    current_filter.clone()
}

/// Returns the destinations from before the `undone` deployments changed them. A change and its
/// rollback cancel out; `None` if no change remains.
fn destinations_without(undone: &[Deployment]) -> Option<&Destinations> {
    let mut changes: Vec<&Deployment> = Vec::new();
    for deployment in undone.iter().filter(|deployment| deployment.to.is_some()) {
        match changes
            .iter()
            .position(|earlier| earlier.previous_to == deployment.to)
        {
            Some(reverted) => changes.truncate(reverted),
            None => changes.push(deployment),
        }
    }
    changes.first()?.previous_to.as_ref()
}

/// Returns destinations with the `previous` names, each leading to its queue or topic in `updated`.
/// Returns `None` if the two cannot be matched.
fn apply_updates(
    previous: Option<&Destinations>,
    updated: Option<&Destinations>,
    keeps_removed: bool,
) -> Option<Destinations> {
    let previous = previous?;
    let updated = updated?;

    // Single destinations match, whatever their names.
    if let [(name, _)] = Vec::from_iter(previous.iter())[..]
        && let [(_, target)] = Vec::from_iter(updated.iter())[..]
    {
        return Some(single_destination(name, target));
    }

    let (Destinations::Destinations(previous), Destinations::Destinations(updated)) =
        (previous, updated)
    else {
        return None;
    };
    let restored = previous.iter().filter_map(|(name, previous_target)| {
        let target = updated
            .get(name)
            .or(keeps_removed.then_some(previous_target))?;
        Some((name.clone(), target.clone()))
    });
    Some(Destinations::Destinations(restored.collect()))
}

fn single_destination(name: Option<&Name>, target: DestinationRef<'_>) -> Destinations {
    let named = |name: &Name, target| Destinations::Destinations([(name.clone(), target)].into());
    match (name, target) {
        (None, DestinationRef::Queue(queue)) => Destinations::Queue(queue.clone()),
        (None, DestinationRef::Topic(topic)) => Destinations::Topic(topic.clone()),
        (Some(name), DestinationRef::Queue(queue)) => {
            named(name, Destination::Queue(queue.clone()))
        }
        (Some(name), DestinationRef::Topic(topic)) => {
            named(name, Destination::Topic(topic.clone()))
        }
    }
}

/// Returns the version from before a deployment. Fails for the first deployment of a subscription
/// that was created with a plugin, since running without it could leak the data that it redacts.
fn version_before(
    deployments: &[Deployment],
    which: DeploymentRef,
) -> Result<(Pipeline, Option<&Destinations>), ServiceError> {
    let index = history::place(deployments, which)?;
    let Some(stages) = Deployment::previous(deployments, index) else {
        let number = deployments[index].number;
        let detail = format!(
            "the history has no version from before deployment {number}: deploy the version that \
             you want, or `plugins: []` for no plugin"
        );
        return Err(ServiceError::problem(
            "/deployment",
            "deployment_not_found",
            detail,
        ));
    };

    let destinations = Deployment::previous_destinations(deployments, index);
    Ok((Pipeline::from(stages), destinations))
}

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
    /// Restores the version with this `number`, or else the one from before a deployment. A canary
    /// ends.
    ///
    /// # Errors
    /// As [`Self::deploy`], and `deployment_not_found`.
    pub async fn roll_back(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        (mut ending, number): (Ending, Option<u64>),
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let present = self.changeable(principal, target).await?;
        let (all, which) = (present.history(), ending.deployment);
        let next = match (number, which) {
            (None, _) => self.undo(principal, &present, which).await?,
            (Some(number), DeploymentRef::Latest) => present.with(
                present.version(&self.context.log().catalog(), number)?,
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
            deploys_routing: present.has_other_ends(&next.routing()),
            ..ending.cause()
        };
        let mut done = self
            .change_plugins(principal, &next, cause, precondition)
            .await?;
        // After a trial was rolled back, the latest deployment has nothing to undo. After an update
        // of destinations, a repeat must not pass for the first request.
        let is_updated = all
            .last()
            .is_some_and(|it| it.to.is_some() && it.to.as_ref() != present.destinations());
        done.is_unchanged |= done.version == present.revision()
            && (matches!(which, DeploymentRef::Latest) || is_updated);
        Ok(done)
    }

    /// The target without a deployment and those after it. Later updates stay.
    async fn undo(
        self,
        principal: Principal,
        present: &Deployable,
        which: DeploymentRef,
    ) -> Result<Deployable, ServiceError> {
        let all = present.history();
        let (stages, to) = before(&all, which)?;
        let since = &all[history::place(&all, which)?..];
        let (now, filter) = (
            undeployed(since).or(present.destinations()),
            filter(present, since),
        );
        let with = |to: Option<Destinations>| {
            let (filter, stages) = (filter.clone(), stages.clone());
            present.with(Routing { filter, stages, to }, None)
        };
        let mut next = with(to.cloned());
        // What an update removed stays removed, unless the restored version needs it.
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

/// The filter from before these deployments, unless an update has set another one after them.
fn filter(present: &Deployable, since: &[Deployment]) -> Option<FilterConfig> {
    let own = present.subscription.as_ref()?;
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

/// The destinations from before those of these deployments that changed them. Changes and their
/// rollback cancel out; `None` if all do, so that only updates remain.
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

/// The destinations with the `previous` names, and the queues that these names have `now`.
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

/// The version from before a deployment. A subscription that was created with a plugin never ran
/// without one, so its first deployment has none: removing the plugin could leak what it redacts.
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

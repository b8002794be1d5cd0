//! The version of a running redo, and the ways in which it can be withdrawn.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::rollout::deployment::{Deployment, State};
use millrace_model::rollout::redo::{RedoTask, RedoVersion};

use super::block_reason;
use crate::ServiceError;
use crate::catalog::deployable::DeploymentTarget;
use crate::catalog::phase::Phase;
use crate::rollout::rehearse::backtest::check_exist;
use crate::rollout::rehearse::backtest::versions::{unfiltered, with_routing};

/// Returns the subscription with the version of a redo. It has no filter, because the record
/// already says which events matched.
///
/// # Errors
/// A numbered version, or one of its destinations, no longer exists.
pub(super) fn redo_subscription(
    catalog: &Catalog,
    route: &TopicRoute,
    current: &Arc<Subscription>,
    task: &RedoTask,
) -> Result<Arc<Subscription>, ServiceError> {
    let routing = if let RedoVersion::Named(number) = task.mode.options().version {
        let routing =
            DeploymentTarget::new(&route.topic, Some(current)).version(catalog, number)?;
        if let Some(to) = &routing.to {
            check_exist(catalog, to)?;
        }
        routing
    } else {
        Phase::of(catalog, current).routing_for(&task.pipeline)
    };

    Ok(unfiltered(with_routing(current, routing)))
}

/// Returns the failure of a redo whose plugin or lookup was deleted.
pub(super) fn missing_plugin(catalog: &Catalog, task: &RedoTask) -> Option<BlockReason> {
    let mut stages = task.pipeline.iter();
    let missing = stages.find_map(|stage| catalog.check_stage_exists(stage).err())?;
    Some(block_reason(&missing.into()))
}

/// Returns the failure of a redo that a later deployment has made obsolete. It would otherwise keep
/// replacing good messages with the output of a withdrawn version, or send to another version's
/// queues.
pub(super) fn check_overtaken(subscription: &Subscription, task: &RedoTask) -> Option<BlockReason> {
    if task.mode.is_dry() {
        return None;
    }

    let detail = match rolled_back(&subscription.deployments, task) {
        Some(number) => format!(
            "deployment {number} of this version was rolled back: redo the events again to \
             restore their messages"
        ),
        None if matches!(task.mode.options().version, RedoVersion::Named(_)) => return None,
        None => format!(
            "deployment {} changed the destinations: redo the events again with a version that \
             may send to them",
            redirected(subscription, task)?
        ),
    };
    let failure = ServiceError::problem("", "deployment_ended", detail);
    Some(block_reason(&failure))
}

/// If the redo's version was rolled back after the redo began, returns its deployment number.
fn rolled_back(history: &[Deployment], task: &RedoTask) -> Option<u64> {
    let mut of_version = (0..history.len()).filter(|index| deploys_version(&history[*index], task));
    let newest = of_version.clone().next_back()?;

    let ended_by_rollback = of_version.rfind(|index| {
        let (state, end) = Deployment::state_at(history, *index);
        state == State::RolledBack && end.is_some_and(|end| end.at > task.started_at)
    });
    if let Some(index) = ended_by_rollback {
        return Some(history[index].number);
    }

    // A rollback can also undo several deployments at once. The last deployment then restores
    // plugins that ran before the redo's version.
    let last = history.last()?;
    let has_switched_away =
        last.at > task.started_at && last.canary.is_none() && last.pipeline != task.pipeline;
    let restores_earlier = (0..=newest)
        .filter_map(|index| Deployment::previous(history, index))
        .any(|stages| *stages == *last.pipeline);
    (has_switched_away && restores_earlier).then_some(history[newest].number)
}

/// Returns whether a deployment introduced the plugins of a redo. A trial of other destinations
/// alone did not: these plugins still run after it has been rolled back.
fn deploys_version(deployment: &Deployment, task: &RedoTask) -> bool {
    let tries_same_plugins = deployment.canary.is_some() && deployment.pipeline == task.pipeline;
    *deployment.deployed() == *task.pipeline && !tries_same_plugins
}

/// Returns the number of the last deployment, if those since the redo began have changed the
/// destinations of its version.
pub(super) fn redirected(subscription: &Subscription, task: &RedoTask) -> Option<u64> {
    let history = &subscription.deployments;
    let first_later = history.partition_point(|deployment| deployment.at <= task.started_at);
    let (earlier, later) = history.split_at(first_later);
    let last_number = later.last()?.number;

    // Reconstruct the configuration from when the redo began.
    let current = &subscription.settings.config;
    let mut original = current.clone();
    let at_start = earlier.last();
    original.set_pipeline(
        at_start
            .map(|deployment| deployment.pipeline.clone())
            .unwrap_or_default(),
    );
    original.canary = at_start.and_then(|deployment| deployment.canary.clone());
    if let Some(first_change) = later.iter().find(|deployment| deployment.to.is_some())
        && let Some(to) = &first_change.previous_to
    {
        original.to = to.clone();
    }

    let destinations = |config| Phase::of_config(config).routing_for(&task.pipeline).to;
    (destinations(&original) != destinations(current)).then_some(last_number)
}

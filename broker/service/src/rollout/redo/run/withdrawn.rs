//! The version of a running redo, and the ways in which it can be withdrawn.

use std::sync::Arc;

use millrace_model::Revision;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::rollout::deployment::{Deployment, State};
use millrace_model::rollout::redo::{RedoTask, RedoVersion};

use super::obstacle;
use crate::ServiceError;
use crate::catalog::deployable::Deployable;
use crate::catalog::phase::routing_of;
use crate::rollout::backtest::{check_exist, with_routing};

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
    let mut routing = routing_of(&current.settings.config, &task.pipeline);
    if let RedoVersion::Named(number) = task.mode.options().version {
        routing = Deployable::new(&route.topic, Some(current)).version(catalog, number)?;
        routing
            .to
            .iter()
            .try_for_each(|to| check_exist(catalog, to))?;
    }
    let mut one = with_routing(current, routing);
    let changed = Arc::make_mut(&mut one);
    // Use a revision that no stored version has, so that nodes do not reuse the plugins that they
    // have prepared for the stored subscription.
    changed.settings.version = Revision(0);
    let config = &mut changed.settings.config;
    (config.filter, config.unmatched, config.fuel_per_second) = (None, false, None);
    Ok(one)
}

/// Returns the failure of a redo whose plugin or lookup was deleted.
pub(super) fn missing_plugin(catalog: &Catalog, task: &RedoTask) -> Option<Obstacle> {
    let mut stages = task.pipeline.iter();
    let missing = stages.find_map(|stage| catalog.check_stage_exists(stage).err())?;
    Some(obstacle(&missing.into()))
}

/// Returns the failure of a redo that a later deployment has made obsolete. It would otherwise keep
/// replacing good messages with the output of a withdrawn version, or send to another version's
/// queues.
pub(super) fn check_overtaken(subscription: &Subscription, task: &RedoTask) -> Option<Obstacle> {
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
    Some(obstacle(&failure))
}

/// If the redo's version was rolled back after the redo began, returns its deployment number.
fn rolled_back(all: &[Deployment], task: &RedoTask) -> Option<u64> {
    let is_withdrawn = |index: &usize| {
        let (state, end) = Deployment::fate(all, *index);
        state == State::RolledBack && end.is_some_and(|it| it.at > task.started_at)
    };
    // A trial of other destinations alone leaves these plugins in force when it ends.
    let is_own = |it: &Deployment| {
        *it.deployed() == *task.pipeline && (it.canary.is_none() || it.pipeline != task.pipeline)
    };
    let mut own = (0..all.len()).filter(|index| is_own(&all[*index]));
    // A rollback can also undo several deployments at once.
    let is_passed = |index: &usize| {
        let last = &all[all.len() - 1];
        let mut earlier = (0..=*index).filter_map(|it| Deployment::previous(all, it));
        last.at > task.started_at
            && last.canary.is_none()
            && last.pipeline != task.pipeline
            && earlier.any(|it| *it == *last.pipeline)
    };
    let newest = own.clone().next_back().filter(is_passed);
    Some(all[own.rfind(is_withdrawn).or(newest)?].number)
}

/// Returns the number of the last deployment, if those since the redo began have changed the
/// destinations of its version.
pub(super) fn redirected(subscription: &Subscription, task: &RedoTask) -> Option<u64> {
    let (all, now) = (&subscription.deployments, &subscription.settings.config);
    let (earlier, later) = all.split_at(all.partition_point(|it| it.at <= task.started_at));
    let number = later.last()?.number;
    let mut then = now.clone();
    then.set_pipeline(
        earlier
            .last()
            .map(|it| it.pipeline.clone())
            .unwrap_or_default(),
    );
    then.canary = earlier.last().and_then(|it| it.canary.clone());
    let moved = later.iter().find(|it| it.to.is_some());
    if let Some(to) = moved.and_then(|it| it.previous_to.as_ref()) {
        then.to = to.clone();
    }
    let [then, now] = [&then, now].map(|it| routing_of(it, &task.pipeline).to);
    (then != now).then_some(number)
}

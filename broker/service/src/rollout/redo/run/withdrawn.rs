//! Ends a redo whose version was withdrawn while it ran.

use millrace_model::Refusal;
use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::cursor::Obstacle;
use millrace_model::deployment::{Deployment, State};
use millrace_model::redo::RedoTask;

use super::obstacle;
use crate::ServiceError;

/// Why a redo cannot go on whose plugin was deleted.
pub(super) fn missing_plugin(catalog: &Catalog, task: &RedoTask) -> Option<Obstacle> {
    let mut stages = task.pipeline.iter();
    let missing = stages.find(|it| catalog.plugin(&it.name, &it.version).is_none())?;
    let missing = Refusal::PluginNotFound(missing.to_string());
    Some(obstacle(&missing.into()))
}

/// The failure of a redo whose version has been rolled back since it began. It would otherwise go
/// on replacing good messages with the output of that version.
pub(super) fn rolled_back(subscription: &Subscription, task: &RedoTask) -> Option<Obstacle> {
    let all = &subscription.deployments;
    let is_withdrawn = |place: &usize| {
        let (state, end) = Deployment::fate(all, *place);
        state == State::RolledBack && end.is_some_and(|it| it.at > task.started_at)
    };
    let places = (0..all.len()).filter(|_| !task.mode.is_dry());
    let mut own = places.filter(|place| *all[*place].deployed() == *task.pipeline);
    let place = own.rfind(is_withdrawn)?;
    let detail = format!(
        "deployment {} of this version was rolled back: redo the events again to restore their \
         messages",
        all[place].number
    );
    Some(obstacle(&ServiceError::problem(
        "",
        "deployment_ended",
        detail,
    )))
}

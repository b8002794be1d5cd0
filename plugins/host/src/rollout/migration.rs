//! The next plugin of a subscription builds its state from the state of the present one.

use std::sync::Arc;

use millrace_model::jobs::cursor::Obstacle;
use millrace_model::router::{MigrateRequest, Migrated, PlanError};

use crate::call::shared::Shared;
use crate::plan::ready_route::Routes;

/// Hands the keys to the plugin that is to take over, in calls of bounded size. The inner error is
/// why it failed.
///
/// # Errors
/// [`PlanError`] when there is no turn, no instance or no component now.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    request: &MigrateRequest,
) -> Result<Result<Migrated, Obstacle>, PlanError> {
    let route = routes.get(shared, &request.route, &request.catalog).await?;
    let route = route.with_only(shared, &request.subscription, &request.catalog)?;
    let canary = route.subscriptions[0].canary.as_ref();
    let binding = canary.and_then(|chain| chain.stateful());
    let nobody = || PlanError::Unavailable("there is no plugin version to migrate to".to_owned());
    let binding = binding.ok_or_else(nobody)?;
    let migrated = binding.migrate(&request.old, (request.at, &request.memory));
    Ok(migrated.await?.map_err(|failure| Obstacle {
        code: failure.code,
        detail: failure.detail,
        plugin: Some(binding.plugin.clone()),
    }))
}

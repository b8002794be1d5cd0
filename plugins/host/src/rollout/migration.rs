//! State migration: a subscription's next plugin builds its state from that of the current one.

use std::sync::Arc;

use millrace_model::jobs::cursor::BlockReason;
use millrace_model::router::{MigrateRequest, Migrated, PlanError};

use crate::call::binding::StateAt;
use crate::call::shared::Shared;
use crate::plan::ready_route::Routes;

/// Passes the old entries to the next plugin, in calls of bounded size. The inner error is the
/// plugin's failure.
///
/// # Errors
/// [`PlanError`] when no turn, instance or component is available.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    request: &MigrateRequest,
) -> Result<Result<Migrated, BlockReason>, PlanError> {
    let route = routes.get(shared, &request.route, &request.catalog).await?;
    let route = route.with_only(shared, &request.subscription, &request.catalog)?;
    let canary = route.subscriptions[0].canary.as_ref();
    let binding = canary.and_then(|chain| chain.stateful());
    let missing = || PlanError::Unavailable("there is no plugin version to migrate to".to_owned());
    let binding = binding.ok_or_else(missing)?;
    let migrated = binding.migrate(&request.old, StateAt::new(&request.memory, request.at));
    Ok(migrated.await?.map_err(|failure| BlockReason {
        code: failure.code,
        detail: failure.detail,
        plugin: Some(binding.plugin.clone()),
    }))
}

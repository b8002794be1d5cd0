//! `/v1/changes`: routing writes that take effect together.

pub(crate) mod open;
mod queues;
pub(crate) mod view;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{LIMIT, Param};
use millrace_gateway::http::{json, page};
use millrace_gateway::problem::Failure;
use millrace_model::Name;
use millrace_model::catalog::RoutingChange;
use millrace_model::log::command::ChangeAction;
use millrace_model::rollout::change::ChangeRedo;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::api::param;
use crate::api::reply::{Reply, ok};
use view::ChangeView;

/// The most members that a change has in a list.
const LISTED_MEMBERS_MAX: usize = 10;

/// The parameters of the list.
pub(crate) const LIST: &[Param] = &[
    param::text("project", "Only the changes of this project."),
    LIMIT,
    param::sequence(
        "after",
        "Only smaller numbers; use `next` from the previous page.",
    ),
];

/// The parameters of one change.
pub(crate) const SHOW: &[Param] = &[param::flag(
    "rules",
    "Include the old and the new rules of each member.",
)];

/// The body of a promotion or rollback of a change.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ChangeReason {
    /// The reason, recorded with the change. At most 1,024 bytes.
    reason: Option<String>,
    /// For a rollback, the objections to override, as its refusal names them.
    accept: Vec<String>,
}

/// Lists the changes that are kept, newest first.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let below = query.number("after").unwrap_or(u64::MAX);
    let project = query.get("project");
    let is_wanted = |change: &RoutingChange| {
        change.number < below
            && (project.is_none() || project == change.project.as_ref().map(Name::as_str))
    };

    let rollout = call.service().rollout();
    let changes = rollout
        .changes(call.principal, is_wanted, query.limit() as usize + 1)
        .await?;
    Ok(ok(&page::by_name(
        &changes,
        query.limit(),
        |status| status.change.number,
        |status| ChangeView::new(&call, status, LISTED_MEMBERS_MAX),
    )))
}

pub(crate) async fn show(call: Call) -> Reply {
    let status = call
        .service()
        .rollout()
        .change(call.principal, number(&call)?)
        .await?;
    let mut view = ChangeView::new(&call, &status, usize::MAX);
    if call.query()?.flag("rules") {
        view.add_rules(&status.change);
    }
    Ok(ok(&view))
}

pub(crate) async fn promote(mut call: Call) -> Reply {
    let body: ChangeReason = json::body(&mut call).await?;
    if !body.accept.is_empty() {
        let detail = "a promotion has no objections to accept";
        return Err(Failure::new("conflicting_settings", detail).at("/accept"));
    }
    update(&call, ChangeAction::Promote, body).await
}

pub(crate) async fn roll_back(mut call: Call) -> Reply {
    let body: ChangeReason = json::body(&mut call).await?;
    update(&call, ChangeAction::RollBack, body).await
}

pub(crate) async fn close(call: Call) -> Reply {
    update(&call, ChangeAction::Close, ChangeReason::default()).await
}

pub(crate) async fn impact(call: Call) -> Reply {
    let rollout = call.service().rollout();
    Ok(ok(&rollout
        .change_impact(call.principal, number(&call)?)
        .await?))
}

pub(crate) async fn redo(mut call: Call) -> Reply {
    let request: ChangeRedo = json::body(&mut call).await?;
    let rollout = call.service().rollout();
    Ok(ok(&rollout
        .redo_change(call.principal, number(&call)?, request)
        .await?))
}

pub(crate) async fn redo_subscription(mut call: Call) -> Reply {
    let request: ChangeRedo = json::body(&mut call).await?;
    let rollout = call.service().rollout();
    Ok(ok(&rollout
        .redo_subscription(call.principal, call.subscription(), request)
        .await?))
}

async fn update(call: &Call, action: ChangeAction, body: ChangeReason) -> Reply {
    let rollout = call.service().rollout();
    let status = rollout
        .update_change(
            call.principal,
            number(call)?,
            action,
            body.reason,
            &body.accept,
        )
        .await?;
    Ok(ok(&ChangeView::new(call, &status, usize::MAX)))
}

/// The change that the path names.
fn number(call: &Call) -> Result<u64, Failure> {
    call.param("change").parse().map_err(|_| {
        let detail = "the change must be a number from the list of changes";
        Failure::new("invalid_sequence", detail).at("change")
    })
}

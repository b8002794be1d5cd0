//! `/v1/teams`: users who may do the same.

use http::StatusCode;
use millrace_model::user::TeamConfig;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// A team as answers show it.
pub(crate) type TeamView<'a> = View<'a, TeamConfig>;

/// Lists teams.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let teams = call
        .service()
        .auth()
        .teams(call.principal, query.span())
        .await?;
    Ok(named::list(&teams, query.limit()))
}

/// Shows a team.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let team = call
        .service()
        .auth()
        .team(call.principal, call.param("team"));
    named::show(&call, &*team.await?)
}

/// Creates, changes or confirms a team.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("team")?;
    let config: TeamConfig = json::config(&mut call, &name, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .auth()
        .put_team(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes a team.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("team")?;
    let deleted = call
        .service()
        .auth()
        .delete_team(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

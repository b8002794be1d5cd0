//! `/v1/collaborators`: users of other accounts who may do something in this one.

use http::StatusCode;
use millrace_model::user::CollaboratorConfig;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// A collaborator as answers show it.
pub(crate) type CollaboratorView<'a> = View<'a, CollaboratorConfig>;

/// Lists collaborators.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let found = call
        .service()
        .auth()
        .collaborators(call.principal, query.span())
        .await?;
    Ok(named::list(&found, query.limit()))
}

/// Shows a collaborator.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let found = call
        .service()
        .auth()
        .collaborator(call.principal, call.param("collaborator"));
    named::show(&call, &*found.await?)
}

/// Creates, changes or confirms a collaborator.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let user = call.name("collaborator")?;
    let config: CollaboratorConfig = json::config(&mut call, &user, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .auth()
        .put_collaborator(call.principal, user, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes a collaborator.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let user = call.name("collaborator")?;
    let deleted = call
        .service()
        .auth()
        .delete_collaborator(call.principal, user, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

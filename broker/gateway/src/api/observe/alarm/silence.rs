//! `PUT|GET|DELETE /v1/silences/{silence}` and `GET /v1/silences`.

use http::StatusCode;
use millrace_model::alarm::SilenceConfig;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// A silence as answers show it.
pub(crate) type SilenceView<'a> = View<'a, SilenceConfig>;

/// Lists silences.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let silences = call
        .service()
        .observe()
        .silences(call.principal, query.span());
    let silences = silences.await?;
    Ok(named::list(&silences, query.limit()))
}

/// Shows a silence.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let silence = call
        .service()
        .observe()
        .silence(call.principal, call.param("silence"));
    let silence = silence.await?;
    named::show(&call, &*silence)
}

/// Creates, changes or confirms a silence.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("silence")?;
    let config: SilenceConfig = json::config(&mut call, &name, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .observe()
        .put_silence(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes a silence.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("silence")?;
    let deleted = call
        .service()
        .observe()
        .delete_silence(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

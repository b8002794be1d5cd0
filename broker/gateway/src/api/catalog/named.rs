//! Answers about things of the catalog that have a name and a configuration, and no other parts.

use std::sync::Arc;

use http::StatusCode;
use millrace_model::catalog::Named;
use millrace_service::Put;
use serde::Serialize;

use crate::api::catalog::view::{Kind, View};
use crate::http::call::Call;
use crate::http::{etag, json, page};
use crate::problem::Failure;
use crate::response::Response;

/// A page of a list.
pub(crate) fn list<C: Kind + Serialize>(things: &[Arc<Named<C>>], limit: u32) -> Response {
    let page = page::by_name(
        things,
        limit,
        |it| &it.name,
        |it| View::new(&it.name, &it.settings),
    );
    json::answer(StatusCode::OK, &page)
}

/// The answer to a `GET` of one thing: 304 if the client knows its version.
///
/// # Errors
/// 400 `invalid_header`.
pub(crate) fn show<C: Kind + Serialize>(
    call: &Call,
    thing: &Named<C>,
) -> Result<Response, Failure> {
    if etag::is_known(&call.head.headers, thing.settings.version)? {
        return Ok(json::not_modified(thing.settings.version));
    }
    Ok(one(StatusCode::OK, thing))
}

/// One thing.
fn one<C: Kind + Serialize>(status: StatusCode, thing: &Named<C>) -> Response {
    let view = View::new(&thing.name, &thing.settings);
    json::versioned(status, thing.settings.version, &view)
}

/// A thing that was created, changed or confirmed.
pub(crate) fn put<C: Kind + Serialize>(put: &Put<Named<C>>) -> Response {
    one(json::put_status(put.is_new), &put.thing)
}

//! `POST /v1/erase`.

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::problem::Failure;
use millrace_model::limit;
use millrace_model::messaging::erasure::ErasureRequest;

use crate::api::reply::Reply;

/// Advances an erasure. Repeat it with `after` until the response has no `next`.
pub(crate) async fn step(mut call: Call) -> Reply {
    // The position lists the selected events, and so can be larger than a configuration.
    let body = json::read_up_to(&mut call, limit::REQUEST_BYTES_MAX).await?;
    let request: ErasureRequest = json::parse(&body).map_err(|failure| unquoted(&failure))?;

    let messaging = call.service().messaging();
    let step = messaging.erase(call.principal, request).await?;
    Ok(json::response(StatusCode::OK, &step))
}

/// Keeps only the code of an error in the body. Its text could quote the selection.
fn unquoted(failure: &Failure) -> Failure {
    let detail = "the body is not a valid erasure; to keep its selection out of logs, this error \
                  does not quote it";
    Failure::new(failure.code().to_owned(), detail)
}

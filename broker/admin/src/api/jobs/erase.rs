//! `POST /v1/erase`.

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::problem::Failure;
use millrace_model::limit;
use millrace_model::messaging::erasure::ErasureRequest;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::api::reply::Reply;

/// The text of a request's filter.
#[derive(Deserialize)]
struct UnparsedFilter<'a> {
    #[serde(borrow)]
    filter: Option<&'a RawValue>,
}

/// Advances an erasure. Repeat it with `after` until the response has no `next`.
pub(crate) async fn step(mut call: Call) -> Reply {
    // The position lists the selected events, and so can be larger than a configuration.
    let body = json::read_document_up_to(&mut call, limit::REQUEST_BYTES_MAX).await?;
    check_filter_size(&body)?;
    let request: ErasureRequest = json::parse(&body).map_err(|failure| unquoted(&failure))?;

    let messaging = call.service().messaging();
    let step = messaging.erase(call.principal, request).await?;
    Ok(json::response(StatusCode::OK, &step))
}

/// Rejects an oversized filter before it is parsed, which takes far more memory than its text.
fn check_filter_size(body: &[u8]) -> Result<(), Failure> {
    let UnparsedFilter { filter } = json::parse(body).map_err(|failure| unquoted(&failure))?;

    if filter.is_some_and(|filter| filter.get().len() > limit::CONFIG_BYTES_MAX) {
        let detail = format!("the filter exceeds {} bytes", limit::CONFIG_BYTES_MAX);
        return Err(Failure::new("body_too_large", detail));
    }
    Ok(())
}

/// Keeps only the code of an error in the body. Its text could quote the selection.
fn unquoted(failure: &Failure) -> Failure {
    let detail = "the body is not a valid erasure; to keep its selection out of logs, this error \
                  does not quote it";
    Failure::new(failure.code().to_owned(), detail)
}

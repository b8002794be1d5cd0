//! `POST /v1/queues/{queue}/retry`: ends the delays of messages that wait for a retry.

use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// Selects the waiting retries to send now.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RetryBody {
    /// Only the message with this sequence. Default: all.
    #[schema(minimum = 0)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    sequence: Option<u64>,
}

/// The response to a retry.
#[derive(Serialize, ToSchema)]
pub(crate) struct RetryAnswer {
    /// Number of messages whose delay has ended.
    retried: u64,
}

pub(crate) async fn retry_now(mut call: Call) -> Result<Response, Failure> {
    let body: RetryBody = json::body(&mut call).await?;
    let retried = call
        .messaging()
        .retry_now(call.principal, call.param("queue"), body.sequence)
        .await?;
    Ok(json::response(StatusCode::OK, &RetryAnswer { retried }))
}

//! Queue maintenance: redriving dead letters, purging a queue, and deleting one message.

use http::StatusCode;
use millrace_model::{Name, limit};
use millrace_service::RedriveRequest;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// The body of a redrive.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RedriveBody {
    /// The target queue; by default, each dead letter returns to its source queue.
    to: Option<Name>,
    /// Maximum number of messages.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    max: u32,
}

impl Default for RedriveBody {
    fn default() -> Self {
        Self {
            to: None,
            max: limit::REDRIVE_MESSAGES_MAX,
        }
    }
}

/// A body without fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoFields {}

/// The response to a redrive.
#[derive(Serialize, ToSchema)]
pub(crate) struct MovedAnswer {
    /// Number of messages moved.
    moved: u64,
}

/// The response to a purge.
#[derive(Serialize, ToSchema)]
pub(crate) struct PurgedAnswer {
    /// Number of messages or parked events deleted.
    pub(crate) purged: u64,
}

/// Moves dead letters to their source queues, or to the queue in `to`.
pub(crate) async fn redrive(mut call: Call) -> Result<Response, Failure> {
    let (RedriveBody { to, max }, key) = json::keyed_body(&mut call).await?;
    let request = RedriveRequest { to, max };
    let moved = call
        .messaging()
        .redrive(call.principal, call.param("queue"), &request, key)
        .await?;
    Ok(json::response(StatusCode::OK, &MovedAnswer { moved }))
}

/// Deletes all messages of a queue.
pub(crate) async fn purge(mut call: Call) -> Result<Response, Failure> {
    let (NoFields {}, key) = json::keyed_body(&mut call).await?;
    let queue = call.param("queue");
    let purged = call.messaging().purge(call.principal, queue, key).await?;
    Ok(json::response(StatusCode::OK, &PurgedAnswer { purged }))
}

/// Deletes one message that is not leased.
pub(crate) async fn cancel(call: Call) -> Result<Response, Failure> {
    let sequence = call.sequence()?;
    call.messaging()
        .cancel(call.principal, call.param("queue"), sequence)
        .await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

/// Deletes one acknowledged message that its queue keeps for a rewind.
pub(crate) async fn purge_rewindable(call: Call) -> Result<Response, Failure> {
    let sequence = call.sequence()?;
    call.messaging()
        .purge_rewindable(call.principal, call.param("queue"), sequence)
        .await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

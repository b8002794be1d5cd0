//! `POST /v1/queues/{queue}/rewind`: restores acknowledged messages.

use http::StatusCode;
use millrace_model::Timestamp;
use millrace_service::RewindTo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// Selects the acked messages to restore. Set exactly one field.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RewindBody {
    /// Restore messages accepted at or after this time (RFC 3339).
    #[schema(format = DateTime)]
    to: Option<String>,
    /// Restore messages with this sequence or a larger one.
    #[schema(minimum = 0)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    sequence: Option<u64>,
}

/// The response to a rewind.
#[derive(Serialize, ToSchema)]
pub(crate) struct RewindAnswer {
    /// Number of messages restored.
    rewound: u64,
}

pub(crate) async fn rewind(mut call: Call) -> Result<Response, Failure> {
    let (body, key) = json::keyed_body::<RewindBody>(&mut call).await?;
    let invalid_time =
        || Failure::new("out_of_range", "must be a time as in 2030-01-31T08:00:00Z").at("/to");
    let to = match (&body.to, body.sequence) {
        (Some(to), None) => RewindTo::Time(Timestamp::read(to).ok_or_else(invalid_time)?),
        (None, Some(sequence)) => RewindTo::Sequence(sequence),
        _ => {
            let detail = "set either `to` (a time) or `sequence`";
            return Err(Failure::new("out_of_range", detail).at(""));
        }
    };

    let rewound = call
        .messaging()
        .rewind(call.principal, call.param("queue"), to, key)
        .await?;
    Ok(json::response(StatusCode::OK, &RewindAnswer { rewound }))
}

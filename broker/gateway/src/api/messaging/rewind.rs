//! `POST /v1/queues/{queue}/rewind`: restores acknowledged messages.

use http::StatusCode;
use millrace_model::Timestamp;
use millrace_service::{RewindRequest, RewindTo};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// Selects the acked messages to restore. Set exactly one of `to` and `sequence`.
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
    /// Restore only messages accepted before this time (RFC 3339).
    #[schema(format = DateTime)]
    until: Option<String>,
    /// Only count the messages.
    dry_run: bool,
}

/// The response to a rewind.
#[derive(Serialize, ToSchema)]
pub(crate) struct RewindAnswer {
    /// Number of messages restored, or that a dry run has counted.
    rewound: u64,
}

pub(crate) async fn rewind(mut call: Call) -> Result<Response, Failure> {
    let (body, key) = json::keyed_body::<RewindBody>(&mut call).await?;
    let to = match (&body.to, body.sequence) {
        (Some(to), None) => RewindTo::Time(time(to, "/to")?),
        (None, Some(sequence)) => RewindTo::Sequence(sequence),
        _ => {
            let detail = "set either `to` (a time) or `sequence`";
            return Err(Failure::new("out_of_range", detail).at(""));
        }
    };

    let until = body.until.map(|until| time(&until, "/until"));
    let request = RewindRequest {
        to,
        until: until.transpose()?,
        dry_run: body.dry_run,
    };

    let rewound = call
        .messaging()
        .rewind(call.principal, call.param("queue"), request, key)
        .await?;
    Ok(json::response(StatusCode::OK, &RewindAnswer { rewound }))
}

fn time(text: &str, pointer: &str) -> Result<Timestamp, Failure> {
    let detail = "must be a time as in 2030-01-31T08:00:00Z";
    Timestamp::read(text).ok_or_else(|| Failure::new("out_of_range", detail).at(pointer))
}

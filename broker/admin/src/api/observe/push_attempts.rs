//! `GET /v1/queues/{queue}/attempts`

use std::cmp::Reverse;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::rfc3339;
use millrace_model::observe::push_status::PushAttempt;
use millrace_service::MergedPushHistory;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

/// The recent attempts of a push queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct PushAttempts {
    /// The last 10 failures and the last 10 successes, newest first.
    items: Vec<AttemptView>,
    /// Since when all attempts have failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failing_since: Option<String>,
    /// The nodes whose attempts are missing, because they did not respond.
    missing_nodes: Vec<u64>,
}

/// One request to a push endpoint.
#[derive(Serialize, ToSchema)]
pub(crate) struct AttemptView {
    /// When it ended.
    #[schema(format = DateTime)]
    at: String,
    /// Whether the endpoint accepted it.
    ok: bool,
    duration_ms: u64,
    /// The sequence of its first message; absent for a handshake or missing keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    /// The `id` of that message's event.
    #[serde(skip_serializing_if = "Option::is_none")]
    event_id: Option<String>,
    /// Which attempt it was for that message.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempt: Option<u32>,
    /// The HTTP status of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    /// Why there is no status.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The first 256 bytes of an error response, unless the queue has custom headers.
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<String>,
}

impl From<PushAttempt> for AttemptView {
    fn from(push: PushAttempt) -> Self {
        let ok = push.is_success();
        let (sequence, attempt) = push.message.unzip();

        // The text is the endpoint's response, or the reason why there was none.
        let text = Some(push.text).filter(|text| !text.is_empty());
        let (response, error) = if push.status.is_some() {
            (text, None)
        } else {
            (None, text)
        };

        Self {
            at: rfc3339::text(push.at),
            ok,
            duration_ms: push.micros.div_ceil(1_000),
            sequence,
            event_id: push.event_id,
            attempt,
            status: push.status,
            error,
            response,
        }
    }
}

pub(crate) async fn list(call: Call) -> Reply {
    let MergedPushHistory {
        history,
        missing: missing_nodes,
    } = call
        .service()
        .observe()
        .push_attempts(call.principal, call.param("queue"))
        .await?;

    let mut attempts = Vec::from_iter(history.successes.into_iter().chain(history.failures));
    attempts.sort_by_key(|attempt| Reverse(attempt.at));
    Ok(ok(&PushAttempts {
        items: attempts.into_iter().map(Into::into).collect(),
        failing_since: history.failing_since.map(rfc3339::text),
        missing_nodes,
    }))
}

//! `POST /v1/queues/{queue}/resend`.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::rollout::resend::ResendRequest;

use crate::api::reply::{Reply, ok};

/// Takes one step of a resend.
pub(crate) async fn step(mut call: Call) -> Reply {
    let request: ResendRequest = json::body(&mut call).await?;
    let rollout = call.service().rollout();
    let results = rollout
        .resend(call.principal, call.param("queue"), request)
        .await?;
    Ok(ok(&results))
}

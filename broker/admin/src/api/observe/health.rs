//! `GET /livez`, `/readyz` and `/metrics`.

use millrace_gateway::http::accept;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::metrics::FORMATS;
use millrace_model::Problem;
use millrace_service::ServiceError;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

/// Health.
#[derive(Serialize, ToSchema)]
pub(crate) struct Health {
    /// `ok`.
    status: &'static str,
}

/// Says that the process lives.
pub(crate) async fn live(_: Call) -> Reply {
    Ok(ok(&Health { status: "ok" }))
}

/// Says whether the node can serve, and if not, why.
pub(crate) async fn ready(call: Call) -> Reply {
    let mut reasons = call.service().admin().unready();
    if reasons.is_empty() {
        reasons.extend(call.service().catalog().lacking_shared_secret().await);
    }
    if reasons.is_empty() {
        return Ok(ok(&Health { status: "ok" }));
    }
    let problem = |reason: String| Problem::new("", "not_ready", reason);
    Err(ServiceError::Problems(reasons.into_iter().map(problem).collect()).into())
}

/// Gives the metrics of the process, in the format that the client likes best.
pub(crate) async fn metrics(call: Call) -> Reply {
    call.service().auth().may_measure(call.principal).await?;
    let format = accept::choose(&call.head.headers, FORMATS);
    let text = call.gateway.metrics().text(format)?;
    Ok(accept::response(text, FORMATS[format]))
}

//! `GET /v1/topics/{topic}/webhook/refusals`

use std::cmp::Reverse;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::rfc3339;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

/// The deliveries that a topic's webhook has refused in the last day.
#[derive(Serialize, ToSchema)]
pub(crate) struct WebhookRefusals {
    /// One item for each cause, the most recent first.
    items: Vec<WebhookRefusal>,
    /// The nodes whose refusals are missing, because they did not respond.
    missing_nodes: Vec<u64>,
}

/// The refusals with one cause.
#[derive(Serialize, ToSchema)]
struct WebhookRefusal {
    /// The error code, or `missing_signature` if the scheme's headers were missing or malformed.
    cause: String,
    /// Their number.
    count: u64,
    /// The time of the last one.
    #[schema(format = DateTime)]
    last_at: String,
}

pub(crate) async fn list(call: Call) -> Reply {
    let observe = call.service().observe();
    let refusals = observe.webhook_refusals(call.principal, call.param("topic"));
    let refusals = refusals.await?;

    let mut counts = Vec::from_iter(refusals.counts);
    counts.sort_by_key(|(_, counter)| Reverse(counter.last_at));
    let items = counts.into_iter().map(|(cause, counter)| WebhookRefusal {
        cause,
        count: counter.count,
        last_at: rfc3339::text(counter.last_at),
    });
    Ok(ok(&WebhookRefusals {
        items: items.collect(),
        missing_nodes: refusals.missing,
    }))
}

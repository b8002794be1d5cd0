//! `POST …/link` of a topic or queue: accepts batches from another cluster's outbound link.

use http::StatusCode;
use millrace_model::config::link::BatchHead;
use millrace_model::config::subscription::Destination;
use millrace_model::limit;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::sync::Arc;
use utoipa::ToSchema;

use super::decode::batch;
use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// The next events of a link.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LinkBatch<'a> {
    head: BatchHead,
    /// The events. Omit them to read the position.
    #[schema(value_type = Option<Vec<crate::http::shape::CloudEvent>>, min_items = 1)]
    #[serde(borrow)]
    events: Option<&'a RawValue>,
}

pub(crate) async fn accept(mut call: Call) -> Result<Response, Failure> {
    let to = match call.optional_param("topic") {
        Some(_) => Destination::Topic(call.name("topic")?),
        None => Destination::Queue(call.name("queue")?),
    };
    let service = call.service().clone();
    let messaging = service.messaging();
    messaging
        .may_accept_batch(call.principal, to.as_ref())
        .await?;
    let text = json::read_up_to(&mut call, limit::REQUEST_BYTES_MAX).await?;
    let LinkBatch { head, events } = json::parse(&text)?;
    let events = match events {
        Some(events) => {
            let json = text.slice_ref(events.get().as_bytes());
            batch::read(&json, limit::REQUEST_EVENTS_MAX)?
        }
        None => Vec::new(),
    };
    let exchange = Arc::clone(&call.exchange);
    let is_closed = || exchange.is_closed();
    let receipt = messaging
        .accept_batch(to.as_ref(), head, events, &mut call.permit, &is_closed)
        .await?;
    Ok(json::response(StatusCode::OK, &receipt))
}

//! `POST /v1/queues/{queue}/transactions`, `…/commit` and `…/rollback`: transactional sends.

use bytes::Bytes;
use http::StatusCode;
use millrace_model::config::subscription::Destination;
use millrace_model::limit;
use millrace_service::Incoming;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::messaging::decode;
use crate::http::call::Call;
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

/// The events of a transaction.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrepareBody<'a> {
    /// The events, at most 100.
    #[schema(min_items = 1, max_items = 100)]
    #[serde(borrow)]
    messages: Vec<PreparedEvent<'a>>,
}

/// One event of a transaction.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PreparedEvent<'a> {
    /// Where the event goes when the transaction is committed.
    to: Destination,
    /// The event.
    #[schema(value_type = crate::http::shape::CloudEvent)]
    #[serde(borrow)]
    event: &'a RawValue,
}

/// A transaction that waits for a decision.
#[derive(Serialize, ToSchema)]
pub(crate) struct PrepareAnswer {
    /// The id used to commit or roll back the transaction: its sequence in the queue.
    id: u64,
    /// When the transaction becomes available to consumers if it is still undecided.
    #[schema(format = DateTime)]
    first_query_at: String,
}

/// The result of a commit.
#[derive(Serialize, ToSchema)]
pub(crate) struct CommitAnswer {
    /// One result per event, in order.
    messages: Vec<CommittedEvent>,
}

/// An event that was accepted.
#[derive(Serialize, ToSchema)]
pub(crate) struct CommittedEvent {
    /// Its sequence in the topic or queue; 0 if the queue is in another data group.
    sequence: u64,
    /// Number of messages created.
    deliveries: u32,
}

/// Stores the events of a transaction without delivering them.
pub(crate) async fn prepare(mut call: Call) -> Result<Response, Failure> {
    let max = call.gateway.config().request_bytes_max;
    let text = json::read_up_to(&mut call, max).await?;
    let body: PrepareBody<'_> = json::parse(&text)?;

    // One event over the limit is enough for the service to refuse the request.
    let max = limit::TRANSACTION_EVENTS_MAX + 1;
    let mut messages = Vec::with_capacity(body.messages.len().min(max));
    for (index, PreparedEvent { to, event }) in body.messages.into_iter().take(max).enumerate() {
        let text = Bytes::copy_from_slice(event.get().as_bytes());
        let pointer = format!("/messages/{index}/event");
        let event = decode::structured(text).map_err(|refused| refused.error.below(&pointer))?;
        messages.push((to, Incoming::new(event)));
    }

    let key = json::idempotency_key(&call, &text);
    let prepared = call
        .messaging()
        .prepare_transaction(call.principal, call.param("queue"), messages, key)
        .await?;
    let response = PrepareAnswer {
        id: prepared.sequence,
        first_query_at: rfc3339::text(prepared.first_query_at),
    };
    Ok(json::response(StatusCode::CREATED, &response))
}

/// Delivers the events of a prepared transaction.
pub(crate) async fn commit(call: Call) -> Result<Response, Failure> {
    let queue = call.param("queue");
    let sequence = call.sequence()?;
    let messaging = call.messaging();
    let accepted = messaging.commit_transaction(call.principal, queue, sequence);
    let messages = accepted.await?.into_iter().map(|accepted| CommittedEvent {
        sequence: accepted.sequence,
        deliveries: accepted.deliveries,
    });
    let messages = messages.collect();
    Ok(json::response(StatusCode::OK, &CommitAnswer { messages }))
}

/// Discards the events of a prepared transaction.
pub(crate) async fn roll_back(call: Call) -> Result<Response, Failure> {
    let queue = call.param("queue");
    let sequence = call.sequence()?;
    call.messaging()
        .roll_back_transaction(call.principal, queue, sequence)
        .await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

//! `POST /v1/queues/{queue}/transactions`, and the two ends of a transaction.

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

/// Takes a transaction in.
pub(crate) async fn prepare(mut call: Call) -> Result<Response, Failure> {
    let most = call.gateway.config().request_bytes_max;
    let text = json::read_up_to(&mut call, most).await?;
    let body: PrepareBody<'_> = json::parse(&text)?;
    // One more than allowed tells that there are too many.
    let most = limit::TRANSACTION_EVENTS_MAX + 1;
    let mut messages = Vec::with_capacity(body.messages.len().min(most));
    for (at, PreparedEvent { to, event }) in body.messages.into_iter().take(most).enumerate() {
        let text = Bytes::copy_from_slice(event.get().as_bytes());
        let place = format!("/messages/{at}/event");
        let event = decode::structured(text).map_err(|refused| refused.denied.below(&place))?;
        messages.push((to, Incoming::new(event)));
    }
    let (service, queue) = (call.service(), call.param("queue"));
    let key = json::idempotency_key(&call, &text);
    let prepared = service
        .messaging()
        .prepare_transaction(call.principal, queue, messages, key);
    let prepared = prepared.await?;
    let answer = PrepareAnswer {
        id: prepared.sequence,
        first_query_at: rfc3339::text(prepared.first_query_at),
    };
    Ok(json::answer(StatusCode::CREATED, &answer))
}

/// Accepts the events of a transaction.
pub(crate) async fn commit(call: Call) -> Result<Response, Failure> {
    let (service, sequence) = (call.service(), call.sequence()?);
    let accepted =
        service
            .messaging()
            .commit_transaction(call.principal, call.param("queue"), sequence);
    let messages = accepted.await?.into_iter().map(|accepted| CommittedEvent {
        sequence: accepted.sequence,
        deliveries: accepted.deliveries,
    });
    let messages = messages.collect();
    Ok(json::answer(StatusCode::OK, &CommitAnswer { messages }))
}

/// Drops the events of a transaction.
pub(crate) async fn roll_back(call: Call) -> Result<Response, Failure> {
    let (service, sequence) = (call.service(), call.sequence()?);
    let ended =
        service
            .messaging()
            .roll_back_transaction(call.principal, call.param("queue"), sequence);
    ended.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

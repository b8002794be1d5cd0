//! The responses that handlers share.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::exchange::Serving;
use millrace_gateway::http::json;
use millrace_gateway::http::page::Page;
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{Body, Response};
use serde::Serialize;

/// The result of a handler.
pub(crate) type Reply = Result<Response, Failure>;

/// 200 with a JSON body.
pub(crate) fn ok(body: &impl Serialize) -> Response {
    json::response(StatusCode::OK, body)
}

/// 202 with a job that has started.
pub(crate) fn accepted(job: &impl Serialize) -> Response {
    json::response(StatusCode::ACCEPTED, job)
}

pub(crate) fn no_content() -> Response {
    json::empty(StatusCode::NO_CONTENT)
}

/// A list that is complete on its first page.
pub(crate) fn single_page<T>(items: impl Iterator<Item = T>) -> Page<T> {
    let items = items.collect();
    Page { items, next: None }
}

/// Produces a streamed body.
pub(crate) trait Source: Send + 'static {
    /// The next piece; `None` at the end.
    fn next(&mut self) -> impl Future<Output = Option<Bytes>> + Send;
}

/// A streamed body. From its first piece to its end, the connection counts as serving a request.
pub(crate) fn streamed(call: &Call, source: impl Source) -> Body {
    let state = (source, Arc::clone(&call.exchange), None);
    let pieces = stream::unfold(state, |(mut source, exchange, mut serving)| async move {
        serving.get_or_insert_with(|| Serving::begin(&exchange));
        Some((source.next().await?, (source, exchange, serving)))
    });
    Body::Stream(Box::pin(pieces))
}

//! The action type and the HTTP response builder that all protocol adapters share.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use millrace_gateway::AdapterResponse;
use millrace_model::BoxFuture;

/// An action of an API, which turns a call `C` into a result `R`.
pub(crate) struct Action<C, R> {
    /// The service and action, as labelled in metrics: `sqs:SendMessage`.
    pub(crate) name: &'static str,
    pub(crate) run: for<'a> fn(&'a C) -> BoxFuture<'a, R>,
}

impl<C, R> Action<C, R> {
    /// Returns the name without the service prefix.
    pub(crate) fn short_name(&self) -> &'static str {
        self.name
            .split_once(':')
            .map_or(self.name, |(_, short)| short)
    }
}

/// Builds a table of a service's actions from pairs of name and handler.
macro_rules! table {
    ($service:literal: $($name:literal => $run:path,)*) => {
        &[$(Action { name: concat!($service, ":", $name), run: |call| Box::pin($run(call)) }),*]
    };
}
pub(crate) use table;

/// Builds an HTTP response. `action` and `problem` label the request in metrics.
pub(crate) fn response(
    action: Option<&'static str>,
    problem: Option<String>,
    status: StatusCode,
    media_type: &'static str,
    body: Bytes,
) -> AdapterResponse {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let media_type = HeaderValue::from_static(media_type);
    response.headers_mut().insert(CONTENT_TYPE, media_type);
    AdapterResponse {
        action,
        problem,
        response,
    }
}

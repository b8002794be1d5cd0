//! The tracing span of a request, which is exported under
//! [`millrace_model::observe::trace::SPANS`].

use http::request::Parts;
use http::{HeaderValue, StatusCode};
use millrace_model::observe::trace::{REQUEST, SPANS};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use crate::http::route::{HandlerFuture, Route};

/// Creates the span of a request. `route` is `None` for the requests of protocol adapters.
pub(crate) fn begin(head: &Parts, id: &HeaderValue, route: Option<&Route>) -> Span {
    let header = |name| head.headers.get(name)?.to_str().ok();
    tracing::info_span!(
        target: SPANS,
        REQUEST,
        "otel.name" = route.map(|route| format!("{} {}", route.method, route.path)),
        "otel.kind" = "server",
        traceparent = header("traceparent"),
        tracestate = header("tracestate"),
        request_id = id.to_str().ok(),
        "messaging.system" = "millrace",
        "http.request.method" = head.method.as_str(),
        "http.route" = route.map(|route| route.path),
        "url.path" = head.uri.path(),
        "http.response.status_code" = Empty,
        "error.type" = Empty,
    )
}

/// Runs a handler in `span`, and records its result. A disabled span costs no allocation.
pub(crate) fn instrument(span: Span, handler: HandlerFuture) -> HandlerFuture {
    if span.is_disabled() {
        return handler;
    }
    Box::pin(async move {
        let result = handler.instrument(span.clone()).await;
        match &result {
            Ok(response) => end(&span, response.status(), None),
            Err(failure) => end(&span, failure.status(), Some(failure.code())),
        }
        result
    })
}

/// Records the status and the error code of a response.
pub(crate) fn end(span: &Span, status: StatusCode, code: Option<&str>) {
    span.record("http.response.status_code", status.as_u16());
    if let Some(code) = code {
        span.record("error.type", code);
    }
}

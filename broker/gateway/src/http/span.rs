//! The span of a request: see [`millrace_model::observe::trace::SPANS`].

use http::request::Parts;
use http::{HeaderValue, StatusCode};
use millrace_model::observe::trace::{REQUEST, SPANS};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use crate::http::route::{Handled, Route};

/// Begins the span of a request, which has a route if it is one of ours.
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

/// Handles a request within its span, if anybody listens to spans.
pub(crate) fn follow(span: Span, handled: Handled) -> Handled {
    if span.is_disabled() {
        return handled;
    }
    Box::pin(async move {
        let result = handled.instrument(span.clone()).await;
        match &result {
            Ok(response) => end(&span, response.status(), None),
            Err(failure) => end(&span, failure.status(), Some(failure.code())),
        }
        result
    })
}

/// Says how a request ended, and with which problem.
pub(crate) fn end(span: &Span, status: StatusCode, code: Option<&str>) {
    span.record("http.response.status_code", status.as_u16());
    if let Some(code) = code {
        span.record("error.type", code);
    }
}

//! Spans of requests, which collectors of traces take.

/// The target of `tracing` that spans of requests have, and the links of those. Nobody listens to
/// this target unless the operator names a collector, so they cost nothing until then.
///
/// Fields of a span are its attributes, by the names of OpenTelemetry. Some mean more:
///
/// - `otel.name`: its name, in place of the static one;
/// - `otel.kind`: `server` for a request that came from outside;
/// - `traceparent`, `tracestate`: the span that this one belongs to, as W3C Trace Context has it.
///
/// An event with the field `traceparent` links the span around it to another one.
pub const SPANS: &str = "otel";

/// The span of a whole request: there is one as soon as a collector is named, so that lines of the
/// log can name the request. Those within it are there only if the request is sampled.
pub const REQUEST: &str = "request";

//! The names of the request spans that are exported to trace collectors.

/// The `tracing` target of request spans and their links. It has no subscriber unless the operator
/// configures a collector, so the spans cost nothing until then.
///
/// A span's fields are its attributes, with OpenTelemetry names. Some are special:
///
/// - `otel.name`: its name, in place of the static one;
/// - `otel.kind`: `server` for a request that came from outside;
/// - `traceparent`, `tracestate`: the span that this one belongs to, as W3C Trace Context has it.
///
/// An event with the field `traceparent` links the span around it to another one.
pub const SPANS: &str = "otel";

/// The span of a whole request. It exists whenever a collector is configured, so that log lines can
/// identify the request. Its child spans exist only if the request is sampled.
pub const REQUEST: &str = "request";

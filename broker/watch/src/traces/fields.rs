//! Visitors that convert the fields of a `tracing` span for OpenTelemetry.

use std::collections::HashMap;
use std::fmt;

use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{Span as _, SpanKind};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::Span;
use tracing::field::{Field, Visit};

/// Collects only the fields that the sampling decision needs: the span's kind and its remote
/// parent. See [`millrace_model::observe::trace::SPANS`].
#[derive(Default)]
pub(super) struct Origin {
    pub(super) kind: Option<SpanKind>,
    /// Headers of W3C Trace Context.
    headers: HashMap<String, String>,
}

impl Origin {
    /// Returns the context of the remote span that the headers name, or an empty context.
    pub(super) fn remote(&self) -> Context {
        if self.headers.is_empty() {
            return Context::new();
        }
        TraceContextPropagator::new().extract_with_context(&Context::new(), &self.headers)
    }
}

impl Visit for Origin {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "otel.kind" => self.kind = (value == "server").then_some(SpanKind::Server),
            name if is_trace_context_header(name) => {
                self.headers.insert(name.to_owned(), value.to_owned());
            }
            _ => {}
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if is_trace_context_header(field.name()) {
            self.record_str(field, &format!("{value:?}"));
        }
    }
}

fn is_trace_context_header(name: &str) -> bool {
    matches!(name, "traceparent" | "tracestate")
}

/// Collects the name and the attributes that are exported with a span.
#[derive(Default)]
pub(super) struct Fields {
    name: Option<String>,
    pub(super) attributes: Vec<KeyValue>,
}

impl Fields {
    pub(super) fn apply_to(self, span: &mut Span) {
        if let Some(name) = self.name {
            span.update_name(name);
        }
        span.set_attributes(self.attributes);
    }

    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.attributes.push(KeyValue::new(field.name(), value));
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "otel.name" => self.name = Some(value.to_owned()),
            "otel.kind" => {}
            name if is_trace_context_header(name) => {}
            _ => self.add(field, value.to_owned()),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, i64::try_from(value).unwrap_or(i64::MAX));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

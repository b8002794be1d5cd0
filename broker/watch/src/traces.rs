//! Spans of requests for collectors that take OTLP, the protocol of OpenTelemetry, over HTTP.
//!
//! Other rooms make spans of `tracing` with the target [`millrace_model::trace::SPANS`]. [`layer`]
//! hands them to the SDK of OpenTelemetry, which samples them, and sends them away in batches from
//! a thread of its own: 2,048 may wait, and what comes on top is dropped.

mod collector;
mod counted;
mod fields;
mod layer;

use std::env;
use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{SpanExporter, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tokio::runtime::Handle;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::registry::LookupSpan;

use collector::Collector;
use counted::Counted;
pub use counted::SpanCounts;
use layer::{Sampled, SpanLayer};

/// The variables that name a collector.
const ENDPOINTS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
];

/// The variables that name the form of spans on the wire.
const PROTOCOLS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    "OTEL_EXPORTER_OTLP_PROTOCOL",
];

/// The one form that is spoken.
const PROTOCOL: &str = "http/protobuf";

/// Takes spans, and sends them to the collector that the environment names.
pub struct Traces(SdkTracerProvider);

impl Traces {
    /// What the variables `OTEL_…` ask for, for this node; `None` when they name no collector.
    /// Connections are made on `runtime`. Spans are counted in `counts`.
    ///
    /// # Errors
    /// When a variable has a value that cannot be used, in words.
    pub fn from_environment(
        node: u64,
        runtime: Handle,
        counts: &Arc<SpanCounts>,
    ) -> Result<Option<Self>, String> {
        if variable(&ENDPOINTS).is_none() {
            return Ok(None);
        }
        if let Some((name, other)) = variable(&PROTOCOLS).filter(|(_, value)| value != PROTOCOL) {
            return Err(format!("{name}: {other:?} is not spoken; give {PROTOCOL}"));
        }
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(Collector::new(runtime))
            .build();
        let exporter = exporter.map_err(|error| format!("OTEL_EXPORTER_OTLP_…: {error}"))?;
        let mut provider = SdkTracerProvider::builder()
            .with_span_processor(Counted::new(exporter, counts))
            .with_resource(resource(node));
        if variable(&["OTEL_TRACES_SAMPLER"]).is_none() {
            // A broker has too many requests to tell of each one: clients choose.
            provider = provider.with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)));
        }
        Ok(Some(Self(provider.build())))
    }

    /// The `tracing` layer that collects the spans.
    #[must_use]
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        SpanLayer::new(self.0.tracer("millrace")).with_filter(Sampled)
    }

    /// Flushes the waiting spans, for some seconds at most. Must not be called on a thread of the
    /// runtime, which does the sending.
    pub fn stop(self) {
        if let Err(error) = self.0.shutdown() {
            tracing::warn!(%error, "the last spans were not sent");
        }
    }
}

/// The first of these variables that has a value, with its name.
fn variable(names: &[&'static str]) -> Option<(&'static str, String)> {
    let mut set = names
        .iter()
        .filter_map(|name| Some((*name, env::var(name).ok()?)));
    set.find(|(_, value)| !value.is_empty())
}

/// The resource that identifies this node. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` add
/// to it.
fn resource(node: u64) -> Resource {
    let name = variable(&["OTEL_SERVICE_NAME"]).map_or_else(|| "millrace".to_owned(), |it| it.1);
    Resource::builder()
        .with_service_name(name)
        .with_attribute(KeyValue::new("service.instance.id", node.to_string()))
        .build()
}

//! Exports the spans of requests to an OpenTelemetry collector, with OTLP over HTTP.
//!
//! Other crates create `tracing` spans with the target [`millrace_model::observe::trace::SPANS`].
//! [`layer`] passes them to the OpenTelemetry SDK, which samples them and sends them in batches
//! from its own thread. Up to 2,048 spans are queued, and further ones are dropped.

mod collector;
mod counted;
mod fields;
mod layer;

use std::env;
use std::sync::Arc;

use millrace_trust::Proxy;
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{SpanExporter, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tokio::runtime::Handle;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::registry::LookupSpan;

use collector::Collector;
use counted::CountingProcessor;
pub use counted::SpanCounts;
use layer::{Sampled, SpanLayer};

/// The variables that name a collector.
const ENDPOINTS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
];

/// The variables that select the wire protocol.
const PROTOCOLS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    "OTEL_EXPORTER_OTLP_PROTOCOL",
];

/// The only supported protocol.
const PROTOCOL: &str = "http/protobuf";

/// Sends spans to the collector that the environment configures.
pub struct Traces(SdkTracerProvider);

impl Traces {
    /// Configures tracing for `node` from the `OTEL_…` variables. Returns `None` if they name no
    /// collector or disable tracing. Connections run on `runtime`, and spans are counted in
    /// `counts`.
    ///
    /// # Errors
    /// A variable has an unsupported value. OpenTelemetry recommends only a warning then, because
    /// these variables are often set for all programs of a machine.
    pub fn from_environment(
        node: u64,
        runtime: Handle,
        proxy: Proxy,
        counts: &Arc<SpanCounts>,
    ) -> Result<Option<Self>, String> {
        if variable(&ENDPOINTS).is_none() || !is_enabled()? {
            return Ok(None);
        }
        if let Some((name, protocol)) = variable(&PROTOCOLS)
            && !protocol.eq_ignore_ascii_case(PROTOCOL)
        {
            return Err(format!(
                "{name}: {protocol:?} is not supported; use {PROTOCOL}"
            ));
        }

        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(Collector::new(runtime, proxy))
            .build();
        let exporter = exporter.map_err(|error| format!("OTEL_EXPORTER_OTLP_…: {error}"))?;

        let mut provider = SdkTracerProvider::builder()
            .with_span_processor(CountingProcessor::new(exporter, counts))
            .with_resource(resource(node));
        if variable(&["OTEL_TRACES_SAMPLER"]).is_none() {
            // A broker has too many requests to trace them all, so the client's sampling decision
            // applies.
            provider = provider.with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)));
        }
        Ok(Some(Self(provider.build())))
    }

    /// Returns the `tracing` layer that collects the spans.
    #[must_use]
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        SpanLayer::new(self.0.tracer("millrace")).with_filter(Sampled)
    }

    /// Flushes the queued spans, for a few seconds at most. Must not be called on a thread of the
    /// runtime, which does the sending.
    pub fn stop(self) {
        if let Err(error) = self.0.shutdown() {
            tracing::warn!(%error, "the last spans were not sent");
        }
    }
}

/// Returns the name and value of the first of these variables that is not empty.
fn variable(names: &[&'static str]) -> Option<(&'static str, String)> {
    let mut variables = names
        .iter()
        .filter_map(|name| Some((*name, env::var(name).ok()?)));
    variables.find(|(_, value)| !value.is_empty())
}

/// Returns whether the variables leave tracing on, and include the OTLP exporter.
fn is_enabled() -> Result<bool, String> {
    let disabled = variable(&["OTEL_SDK_DISABLED"]);
    if disabled.is_some_and(|(_, value)| value.trim().eq_ignore_ascii_case("true")) {
        return Ok(false);
    }
    let Some((name, exporters)) = variable(&["OTEL_TRACES_EXPORTER"]) else {
        return Ok(true);
    };
    let lists = |exporter_name: &str| {
        let mut exporters = exporters.split(',');
        exporters.any(|exporter| exporter.trim().eq_ignore_ascii_case(exporter_name))
    };
    if lists("otlp") || lists("none") {
        return Ok(lists("otlp"));
    }
    Err(format!(
        "{name}: {exporters:?} is not supported; use otlp or none"
    ))
}

/// Builds the resource that identifies this node. `OTEL_RESOURCE_ATTRIBUTES` overrides the
/// defaults, and `OTEL_SERVICE_NAME` overrides both.
fn resource(node: u64) -> Resource {
    let mut resource = Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name("millrace")
        .with_attribute(KeyValue::new("service.instance.id", node.to_string()))
        .with_detector(Box::new(EnvResourceDetector::new()));
    if let Some((_, name)) = variable(&["OTEL_SERVICE_NAME"]) {
        resource = resource.with_service_name(name);
    }
    resource.build()
}

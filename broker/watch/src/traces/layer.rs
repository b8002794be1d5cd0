//! Hands the spans of `tracing` to the SDK of OpenTelemetry.

use millrace_model::observe::trace::SPANS;
use opentelemetry::Context;
use opentelemetry::trace::{Span as _, SpanKind, Status, TraceContextExt as _, Tracer as _};
use opentelemetry_sdk::trace::{SdkTracer, Span};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{self, Filter};
use tracing_subscriber::registry::LookupSpan;

use super::fields::{Fields, Origin};

/// The attribute that says how a request ended.
const STATUS: &str = "http.response.status_code";

/// Enables the spans and links that are meant for collectors. Within a request they are enabled
/// only if the request is sampled, so other requests cost hardly anything.
pub(super) struct Sampled;

impl<S> Filter<S> for Sampled
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    fn enabled(&self, metadata: &Metadata<'_>, all: &layer::Context<'_, S>) -> bool {
        let is_sampled = || {
            let around = all.lookup_current();
            around.map_or(metadata.is_span(), |around| {
                around.extensions().get().is_some_and(Span::is_recording)
            })
        };
        metadata.target() == SPANS && is_sampled()
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        match metadata.target() == SPANS {
            true => Interest::sometimes(),
            false => Interest::never(),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }
}

/// Keeps a span of the SDK beside each one of `tracing`.
pub(super) struct SpanLayer(SdkTracer);

impl SpanLayer {
    pub(super) fn new(tracer: SdkTracer) -> Self {
        Self(tracer)
    }
}

impl<S> Layer<S> for SpanLayer
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, all: layer::Context<'_, S>) {
        let Some(span) = all.span(id) else { return };
        let mut origin = Origin::default();
        attributes.record(&mut origin);
        let parent = span.parent().and_then(|parent| {
            let parent = parent.extensions().get::<Span>()?.span_context().clone();
            Some(Context::new().with_remote_span_context(parent))
        });
        let parent = parent.unwrap_or_else(|| origin.remote());
        let mut begun = self
            .0
            .span_builder(span.name())
            .with_kind(origin.kind.unwrap_or(SpanKind::Internal))
            .start_with_context(&self.0, &parent);
        // Most requests are not sampled: nobody reads their attributes.
        if begun.is_recording() {
            let mut fields = Fields::default();
            attributes.record(&mut fields);
            fields.tell(&mut begun);
        }
        span.extensions_mut().insert(begun);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, all: layer::Context<'_, S>) {
        let Some(span) = all.span(id) else { return };
        let mut extensions = span.extensions_mut();
        let known = extensions.get_mut::<Span>();
        let Some(span) = known.filter(|span| span.is_recording()) else {
            return;
        };
        let mut fields = Fields::default();
        values.record(&mut fields);
        // What a client did wrong is no error of the server.
        let mut all = fields.attributes.iter();
        if all.any(|it| it.key.as_str() == STATUS && it.value.as_str().starts_with('5')) {
            span.set_status(Status::error(""));
        }
        fields.tell(span);
    }

    fn on_event(&self, event: &Event<'_>, all: layer::Context<'_, S>) {
        let Some(span) = all.event_span(event) else {
            return;
        };
        let mut origin = Origin::default();
        event.record(&mut origin);
        let other = origin.remote().span().span_context().clone();
        if let Some(span) = span
            .extensions_mut()
            .get_mut::<Span>()
            .filter(|_| other.is_valid())
        {
            span.add_link(other, Vec::new());
        }
    }

    fn on_close(&self, id: Id, all: layer::Context<'_, S>) {
        let ended = all
            .span(&id)
            .and_then(|span| span.extensions_mut().remove::<Span>());
        if let Some(mut span) = ended {
            span.end();
        }
    }
}

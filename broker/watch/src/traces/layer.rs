//! Passes `tracing` spans to the OpenTelemetry SDK.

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

/// The attribute with a request's HTTP status.
const STATUS: &str = "http.response.status_code";

/// Enables the spans and links that are meant for collectors. Within a request they are enabled
/// only if the request is sampled, so other requests cost hardly anything.
pub(super) struct Sampled;

impl<S> Filter<S> for Sampled
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    fn enabled(&self, metadata: &Metadata<'_>, context: &layer::Context<'_, S>) -> bool {
        let is_sampled = || {
            match context.lookup_current() {
                Some(span) => span.extensions().get().is_some_and(Span::is_recording),
                // A request's root span is always enabled, so that the SDK can decide on sampling.
                None => metadata.is_span(),
            }
        };
        metadata.target() == SPANS && is_sampled()
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.target() == SPANS {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }
}

/// Attaches an SDK span to each `tracing` span.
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
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: layer::Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut origin = Origin::default();
        attributes.record(&mut origin);
        let local_parent = span.parent().and_then(|parent| {
            let span_context = parent.extensions().get::<Span>()?.span_context().clone();
            Some(Context::new().with_remote_span_context(span_context))
        });
        let parent = local_parent.unwrap_or_else(|| origin.remote());
        let mut sdk_span = self
            .0
            .span_builder(span.name())
            .with_kind(origin.kind.unwrap_or(SpanKind::Internal))
            .start_with_context(&self.0, &parent);
        // Most requests are not sampled, so their attributes need not be collected.
        if sdk_span.is_recording() {
            let mut fields = Fields::default();
            attributes.record(&mut fields);
            fields.apply_to(&mut sdk_span);
        }
        span.extensions_mut().insert(sdk_span);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: layer::Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut extensions = span.extensions_mut();
        let Some(sdk_span) = extensions.get_mut::<Span>() else {
            return;
        };
        if !sdk_span.is_recording() {
            return;
        }

        let mut fields = Fields::default();
        values.record(&mut fields);

        // Only a 5xx status is an error of the server.
        let mut attributes = fields.attributes.iter();
        if attributes.any(|attribute| {
            attribute.key.as_str() == STATUS && attribute.value.as_str().starts_with('5')
        }) {
            sdk_span.set_status(Status::error(""));
        }
        fields.apply_to(sdk_span);
    }

    /// Links the current span to the remote span that the event's trace headers name.
    fn on_event(&self, event: &Event<'_>, context: layer::Context<'_, S>) {
        let Some(span) = context.event_span(event) else {
            return;
        };
        let mut origin = Origin::default();
        event.record(&mut origin);
        let linked_span = origin.remote().span().span_context().clone();
        if let Some(sdk_span) = span.extensions_mut().get_mut::<Span>()
            && linked_span.is_valid()
        {
            sdk_span.add_link(linked_span, Vec::new());
        }
    }

    fn on_close(&self, id: Id, context: layer::Context<'_, S>) {
        let Some(span) = context.span(&id) else {
            return;
        };
        let sdk_span = span.extensions_mut().remove::<Span>();
        if let Some(mut sdk_span) = sdk_span {
            sdk_span.end();
        }
    }
}

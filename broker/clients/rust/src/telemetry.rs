//! Producer and consumer spans, with the feature `opentelemetry`.

pub(crate) use spans::Span;

#[cfg(feature = "opentelemetry")]
mod spans {
    use std::fmt::Display;

    use opentelemetry::trace::{
        FutureExt, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId,
        Tracer,
    };
    use opentelemetry::{Context, KeyValue, global};

    use crate::event::Event;
    use crate::message::Message;

    /// Ends when it is dropped.
    pub(crate) struct Span(Context);

    impl Span {
        /// Puts a new span into an event that has no trace.
        pub(crate) fn send(destination: &str, mut event: Event) -> (Self, Event) {
            if event.attribute("traceparent").is_some() {
                return (Self(Context::new()), event);
            }
            let (id, parent) = (
                event.attribute("id").unwrap_or_default(),
                Context::current(),
            );
            let span = Self::start(SpanKind::Producer, "send", destination, id, &parent);
            let it = span.0.span().span_context().clone();
            // CloudEvents prescribes this format, whatever the application uses for its headers.
            if it.is_valid() {
                let (trace, id, flags) = (it.trace_id(), it.span_id(), it.trace_flags());
                event = event.traceparent(format!("00-{trace}-{id}-{flags:02x}"));
                let state = it.trace_state().header();
                if !state.is_empty() {
                    event = event.tracestate(state);
                }
            }
            (span, event)
        }

        /// Starts a child of the event's span.
        pub(crate) fn process(queue: &str, message: &Message) -> Self {
            let remote = remote(message).unwrap_or_else(SpanContext::empty_context);
            let parent = Context::new().with_remote_span_context(remote);
            Self::start(
                SpanKind::Consumer,
                "process",
                queue,
                message.id.clone(),
                &parent,
            )
        }

        pub(crate) async fn around<F: Future>(&self, work: impl FnOnce() -> F) -> F::Output {
            async { work().await }.with_context(self.0.clone()).await
        }

        pub(crate) fn fail(&self, error: impl Display) {
            self.0.span().set_status(Status::error(error.to_string()));
        }

        fn start(kind: SpanKind, verb: &'static str, to: &str, id: String, at: &Context) -> Self {
            let tracer = global::tracer("millrace");
            let builder = tracer.span_builder(format!("{verb} {to}")).with_kind(kind);
            let builder = builder.with_attributes([
                KeyValue::new("messaging.system", "millrace"),
                KeyValue::new("messaging.destination.name", to.to_owned()),
                KeyValue::new("messaging.operation.type", verb),
                KeyValue::new("messaging.message.id", id),
            ]);
            Self(at.with_span(builder.start_with_context(&tracer, at)))
        }
    }

    fn remote(message: &Message) -> Option<SpanContext> {
        let mut parts = message.attribute("traceparent")?.split('-').skip(1);
        let trace = TraceId::from_hex(parts.next()?).ok()?;
        let span = SpanId::from_hex(parts.next()?).ok()?;
        let flags = TraceFlags::new(u8::from_str_radix(parts.next()?, 16).ok()?);
        let state = message
            .attribute("tracestate")
            .and_then(|it| it.parse().ok());
        Some(SpanContext::new(
            trace,
            span,
            flags,
            true,
            state.unwrap_or_default(),
        ))
    }
}

#[cfg(not(feature = "opentelemetry"))]
mod spans {
    use std::fmt::Display;

    use crate::event::Event;
    use crate::message::Message;

    pub(crate) struct Span;

    impl Span {
        pub(crate) fn send(_: &str, event: Event) -> (Self, Event) {
            (Self, event)
        }

        pub(crate) fn process(_: &str, _: &Message) -> Self {
            Self
        }

        pub(crate) async fn around<F: Future>(&self, work: impl FnOnce() -> F) -> F::Output {
            work().await
        }

        pub(crate) fn fail(&self, _: impl Display) {}
    }
}

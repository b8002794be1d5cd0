//! Child spans and links of request spans: see [`millrace_model::observe::trace::SPANS`].

use std::borrow::Cow;

use millrace_model::GroupId;
use millrace_model::observe::trace::SPANS;
use millrace_model::ports::LeasedEvent;
use serde::Deserialize;
use tracing::{Level, Span};

/// Maximum links per span, as in OpenTelemetry.
const LINKS_MAX: usize = 128;

/// The span of a commit, which lasts until a majority has the entry on disk.
pub(crate) fn commit(group: GroupId) -> Span {
    tracing::info_span!(target: SPANS, "commit", "millrace.group" = group.0)
}

/// The event's `traceparent` attribute, which identifies the producer's span.
#[derive(Deserialize)]
struct TraceContext<'event> {
    #[serde(borrow)]
    traceparent: Option<Cow<'event, str>>,
}

/// Links the current span to the producer span of each message.
pub(crate) fn link(messages: &[LeasedEvent]) {
    if !tracing::enabled!(target: SPANS, Level::INFO) {
        return;
    }
    for message in messages.iter().take(LINKS_MAX) {
        let trace = serde_json::from_slice(&message.event).ok();
        if let Some(parent) = trace.and_then(|trace: TraceContext<'_>| trace.traceparent) {
            tracing::info!(target: SPANS, traceparent = &*parent);
        }
    }
}

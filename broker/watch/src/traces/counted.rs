//! Counts the spans that go to the collector, and those that are dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanExporter, SpanProcessor,
};

/// Spans that may wait to be sent.
const WAITING_MAX: usize = 2_048;

/// What became of spans.
#[derive(Debug, Default)]
pub struct SpanCounts {
    waiting: AtomicUsize,
    sent: AtomicU64,
    dropped: AtomicU64,
}

impl SpanCounts {
    /// Spans that a collector took.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Spans that no collector took, since too many waited or the collector was away.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Lets a span wait, if there is room.
    fn enter(&self) -> bool {
        let has_room = self.waiting.fetch_add(1, Ordering::Relaxed) < WAITING_MAX;
        if !has_room {
            self.waiting.fetch_sub(1, Ordering::Relaxed);
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        has_room
    }

    fn leave(&self, spans: usize, is_sent: bool) {
        self.waiting.fetch_sub(spans, Ordering::Relaxed);
        let count = if is_sent { &self.sent } else { &self.dropped };
        count.fetch_add(spans as u64, Ordering::Relaxed);
    }
}

/// Sends spans in batches from a thread of its own. The SDK would drop those for which there is no
/// room without a word.
#[derive(Debug)]
pub(super) struct Counted {
    batches: BatchSpanProcessor,
    counts: Arc<SpanCounts>,
}

impl Counted {
    pub(super) fn new(exporter: impl SpanExporter + 'static, counts: &Arc<SpanCounts>) -> Self {
        let exporter = Exporter {
            exporter,
            counts: Arc::clone(counts),
            is_dropping: AtomicBool::new(false),
        };
        let config = BatchConfigBuilder::default().with_max_queue_size(WAITING_MAX);
        let batches = BatchSpanProcessor::builder(exporter).with_batch_config(config.build());
        Self {
            batches: batches.build(),
            counts: Arc::clone(counts),
        }
    }
}

impl SpanProcessor for Counted {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.batches.on_start(span, context);
    }

    fn on_end(&self, span: SpanData) {
        if self.counts.enter() {
            self.batches.on_end(span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.batches.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.batches.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.batches.set_resource(resource);
    }
}

/// Sends a batch, and counts what came of it.
#[derive(Debug)]
struct Exporter<E> {
    exporter: E,
    counts: Arc<SpanCounts>,
    is_dropping: AtomicBool,
}

impl<E: SpanExporter> SpanExporter for Exporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let sent = self.exporter.export(batch).await;
        // The exporter has finished its retries here. One line for each outage.
        let was_dropping = self.is_dropping.swap(sent.is_err(), Ordering::Relaxed);
        if sent.is_err() && !was_dropping {
            tracing::warn!(
                spans,
                "dropping spans until the trace collector accepts them again"
            );
        }
        self.counts.leave(spans, sent.is_ok());
        sent
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_past_the_room_are_dropped_and_counted() {
        let counts = SpanCounts::default();
        let entered = (0..WAITING_MAX + 3).filter(|_| counts.enter()).count();
        assert_eq!((entered, counts.dropped()), (WAITING_MAX, 3));
        counts.leave(500, true);
        counts.leave(12, false);
        assert_eq!((counts.sent(), counts.dropped()), (500, 15));
        assert_eq!((0..600).filter(|_| counts.enter()).count(), 512);
    }
}

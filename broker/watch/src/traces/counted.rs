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

/// The capacity of the export queue.
const QUEUED_MAX: usize = 2_048;

/// Counts the spans that were sent and dropped.
#[derive(Debug, Default)]
pub struct SpanCounts {
    queued: AtomicUsize,
    sent: AtomicU64,
    dropped: AtomicU64,
}

impl SpanCounts {
    /// Returns the number of spans that the collector accepted.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Returns the number of spans that were dropped because the queue was full or the export
    /// failed.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Reserves a slot in the queue. If it is full, counts the span as dropped and returns false.
    fn try_enqueue(&self) -> bool {
        let has_capacity = self.queued.fetch_add(1, Ordering::Relaxed) < QUEUED_MAX;
        if !has_capacity {
            self.queued.fetch_sub(1, Ordering::Relaxed);
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        has_capacity
    }

    /// Frees the queue slots of an exported batch, and counts its spans as sent or dropped.
    fn finish(&self, spans: usize, is_sent: bool) {
        self.queued.fetch_sub(spans, Ordering::Relaxed);
        let count = if is_sent { &self.sent } else { &self.dropped };
        count.fetch_add(spans as u64, Ordering::Relaxed);
    }
}

/// Wraps the SDK's batch processor, which would drop spans silently when its queue is full.
#[derive(Debug)]
pub(super) struct CountingProcessor {
    batches: BatchSpanProcessor,
    counts: Arc<SpanCounts>,
}

impl CountingProcessor {
    pub(super) fn new(exporter: impl SpanExporter + 'static, counts: &Arc<SpanCounts>) -> Self {
        let exporter = CountingExporter {
            exporter,
            counts: Arc::clone(counts),
            is_dropping: AtomicBool::new(false),
        };
        let config = BatchConfigBuilder::default().with_max_queue_size(QUEUED_MAX);
        let batches = BatchSpanProcessor::builder(exporter).with_batch_config(config.build());
        Self {
            batches: batches.build(),
            counts: Arc::clone(counts),
        }
    }
}

impl SpanProcessor for CountingProcessor {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.batches.on_start(span, context);
    }

    fn on_end(&self, span: SpanData) {
        if self.counts.try_enqueue() {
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

/// Wraps an exporter, and counts the outcome of each batch.
#[derive(Debug)]
struct CountingExporter<E> {
    exporter: E,
    counts: Arc<SpanCounts>,
    is_dropping: AtomicBool,
}

impl<E: SpanExporter> SpanExporter for CountingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let result = self.exporter.export(batch).await;
        // The exporter has finished its retries here. Log only once per outage.
        let was_dropping = self.is_dropping.swap(result.is_err(), Ordering::Relaxed);
        if result.is_err() && !was_dropping {
            tracing::warn!(
                spans,
                "dropping spans until the trace collector accepts them again"
            );
        }
        self.counts.finish(spans, result.is_ok());
        result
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
    fn spans_beyond_the_capacity_are_dropped_and_counted() {
        let counts = SpanCounts::default();
        let entered = (0..QUEUED_MAX + 3).filter(|_| counts.try_enqueue()).count();
        assert_eq!((entered, counts.dropped()), (QUEUED_MAX, 3));
        counts.finish(500, true);
        counts.finish(12, false);
        assert_eq!((counts.sent(), counts.dropped()), (500, 15));
        assert_eq!((0..600).filter(|_| counts.try_enqueue()).count(), 512);
    }
}

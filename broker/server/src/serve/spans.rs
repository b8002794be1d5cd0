//! The metrics of the spans that go to a collector of traces.

use std::fmt;
use std::sync::Arc;

use millrace_watch::SpanCounts;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// Reports how many spans were sent and dropped.
#[derive(Debug)]
pub(super) struct Spans(pub(super) Arc<SpanCounts>);

impl Collector for Spans {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_spans";
        let help = "Request spans for the trace collector, by outcome.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (outcome, count) in [("sent", self.0.sent()), ("dropped", self.0.dropped())] {
            let labels = [("outcome", outcome)];
            let mut counter = family.encode_family(&labels)?;
            counter.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
        }
        Ok(())
    }
}

//! Metrics of pushes.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::QueueId;
use millrace_model::observe::push_status::PushStatus;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::answer::PushResult;

/// Counts of pushes.
#[derive(Debug)]
pub(crate) struct Metrics {
    requests: Family<[(&'static str, &'static str); 1], Counter>,
    /// The events that pushes have published to a topic, and their failed attempts.
    publishes: Family<[(&'static str, &'static str); 1], Counter>,
    /// How long the requests took, in seconds.
    times: Histogram,
    /// Queues that this node pushes.
    pub(crate) queues: Gauge,
    /// The queues among these whose endpoint is down.
    away: Gauge,
    /// The state of the endpoints, which is reported to other nodes.
    pub(crate) status: Arc<PushStatus>,
}

impl Metrics {
    /// Counters at zero, known to `registry`. The queues whose endpoint is down are in `failing`.
    pub(crate) fn new(failing: Arc<PushStatus>, registry: &mut Registry) -> Self {
        let metrics = Self {
            requests: Family::default(),
            publishes: Family::default(),
            // From a millisecond to half a minute.
            times: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            queues: Gauge::default(),
            away: Gauge::default(),
            status: failing,
        };
        for outcome in ["taken", "refused", "silent"] {
            drop(metrics.requests.get_or_create(&[("outcome", outcome)]));
        }
        let about = "Push requests, by outcome";
        registry.register("millrace_push_requests", about, metrics.requests.clone());
        for outcome in ["published", "refused", "blocked"] {
            metrics.count_publishes(outcome, 0);
        }
        let about = "Events that pushes tried to publish to a topic, by outcome";
        registry.register("millrace_push_publishes", about, metrics.publishes.clone());
        let about = "Duration of push requests";
        registry.register("millrace_push_seconds", about, metrics.times.clone());
        let about = "Queues that this node pushes to an endpoint";
        registry.register("millrace_push_queues", about, metrics.queues.clone());
        let about = "Push queues on this node whose endpoint keeps failing";
        registry.register("millrace_push_queues_failing", about, metrics.away.clone());
        metrics
    }

    /// Notes that the endpoint of a queue is down, or up again.
    pub(crate) fn note_away(&self, queue: QueueId, is_away: bool) {
        self.status.set_failing(queue, is_away);
        self.away.inc_by(if is_away { 1 } else { -1 });
    }

    pub(crate) fn count_publishes(&self, outcome: &'static str, events: usize) {
        let labels = [("outcome", outcome)];
        self.publishes.get_or_create(&labels).inc_by(events as u64);
    }

    /// Counts a request that took so long.
    pub(crate) fn count(&self, verdict: &PushResult, took: Duration) {
        self.times.observe(took.as_secs_f64());
        let outcome = match verdict {
            PushResult::Taken => "taken",
            PushResult::Refused { .. } | PushResult::Rejected(_) | PushResult::Gone => "refused",
            PushResult::Silent(_) => "silent",
        };
        self.requests.get_or_create(&[("outcome", outcome)]).inc();
    }
}

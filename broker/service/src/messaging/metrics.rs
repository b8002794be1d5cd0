//! Prometheus metrics of events and messages.

use millrace_model::catalog::Changes;
use millrace_model::observe::alarm::Severity;
use millrace_model::rollout::change::ChangeState;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry};

use crate::{EventResult, Messaging};

const FALLBACKS: &str = "Events that got the old routing because a change on trial failed on them";

/// Counts of events and messages.
#[derive(Debug)]
pub(crate) struct Metrics {
    published: Counter,
    delivered: Counter,
    parked: Counter,
    pub(super) discarded: Counter,
    dropped: Counter,
    refused: Family<[(&'static str, String); 1], Counter>,
    webhooks_refused: Family<[(&'static str, String); 2], Counter>,
    pub(super) warned: Counter,
    pub(super) fallbacks: Counter,
    sent: Counter,
    pub(super) received: Counter,
    pub(super) acked: Counter,
    pub(super) rejected: Counter,
    pub(super) committed: Counter,
    pub(super) rolled_back: Counter,
    scheduled: Counter,
    given_up: Counter,
    pub(super) streams: Gauge,
    changes: Family<[(&'static str, &'static str); 1], Gauge>,
    alarms_firing: Family<[(&'static str, &'static str); 1], Gauge>,
}

impl Messaging<'_> {
    /// A count that rises when this node handles events, for its clients or as a replica.
    pub(crate) fn traffic(self) -> u64 {
        let metrics = &self.state.metrics;
        let for_clients = metrics.published.get() + metrics.sent.get() + metrics.received.get();
        for_clients + self.context.unscoped().log().traffic()
    }
}

impl Metrics {
    /// Creates the metrics, and registers them.
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let mut counter = |name: &str, about: &str| {
            let counter = Counter::default();
            registry.register(format!("millrace_{name}"), about, counter.clone());
            counter
        };
        Self {
            published: counter("events_published", "Events that topics accepted"),
            delivered: counter(
                "events_delivered",
                "Deliveries of published events to queues",
            ),
            parked: counter(
                "events_parked",
                "Published events that were parked, counted once per subscription",
            ),
            discarded: counter(
                "parked_discarded",
                "Parked events that were deleted by request",
            ),
            dropped: counter(
                "events_dropped",
                "Published events that were neither delivered nor parked",
            ),
            warned: counter(
                "events_warned",
                "Events accepted although they violate their topic's schema",
            ),
            fallbacks: counter("change_fallbacks", FALLBACKS),
            sent: counter("events_sent", "Events sent directly to queues"),
            received: counter("messages_received", "Messages leased to consumers"),
            acked: counter("messages_acked", "Messages acknowledged by consumers"),
            rejected: counter("messages_rejected", "Messages rejected by consumers"),
            committed: counter(
                "transactions_committed",
                "Transaction commits, including repeated ones",
            ),
            rolled_back: counter(
                "transactions_rolled_back",
                "Transaction rollbacks, including repeated ones",
            ),
            scheduled: counter(
                "schedule_events",
                "Scheduled events that this node published, including repeated ones",
            ),
            given_up: counter(
                "schedule_events_given_up",
                "Scheduled events that could not be published",
            ),
            refused: registered(
                registry,
                "millrace_events_refused",
                "Events refused to publishers, by error code",
            ),
            webhooks_refused: registered(
                registry,
                "millrace_webhooks_refused",
                "Incoming webhook deliveries refused before their publish, by topic and error code",
            ),
            streams: registered(registry, "millrace_streams", "Open message streams"),
            changes: registered(
                registry,
                "millrace_changes",
                "Kept changes of routing, by state",
            ),
            alarms_firing: alarms_firing(registry),
        }
    }

    /// Sets the number of objects with firing alarms, in the order of [`Severity::ALL`].
    pub(crate) fn set_alarms_firing(&self, counts: [i64; 3]) {
        for ((_, word), count) in Severity::ALL.iter().zip(counts) {
            let firing = self.alarms_firing.get_or_create(&[("severity", *word)]);
            firing.set(count);
        }
    }

    /// Sets the number of changes in each state. One that only waits for cursors is `closing`.
    pub(super) fn set_changes(&self, changes: &Changes) {
        let states = Vec::from_iter(changes.iter().map(|change| match change.state {
            ChangeState::Running => "running",
            _ if change.is_open => "closing",
            ChangeState::Promoted => "promoted",
            ChangeState::RolledBack => "rolled_back",
        }));
        for label in ["running", "closing", "promoted", "rolled_back"] {
            let count = states.iter().filter(|state| **state == label).count() as i64;
            self.changes.get_or_create(&[("state", label)]).set(count);
        }
    }

    /// Counts the results of a publish.
    pub(crate) fn published(&self, results: &[EventResult]) {
        let mut published = 0;
        let mut delivered = 0;
        let mut parked = 0;
        let mut dropped = 0;
        for event in results {
            let Ok(accepted) = &event.result else {
                continue;
            };
            published += 1;
            delivered += u64::from(accepted.deliveries);
            parked += event.parked as u64;
            if accepted.deliveries == 0 && event.parked == 0 {
                dropped += 1;
            }
        }

        // All cores share these counters, so additions of zero are skipped to reduce contention.
        let counts = [
            (&self.published, published),
            (&self.delivered, delivered),
            (&self.parked, parked),
            (&self.dropped, dropped),
        ];
        for (counter, count) in counts {
            if count > 0 {
                counter.inc_by(count);
            }
        }
    }

    /// Counts events for which a publisher gets an error with this code.
    pub(crate) fn refused(&self, code: &str, events: u64) {
        let refused = self.refused.get_or_create(&[("code", code.to_owned())]);
        refused.inc_by(events);
    }

    /// Counts a refused delivery, and returns how many this topic has had with this code.
    pub(crate) fn webhook_refused(&self, topic: &str, code: &str) -> u64 {
        let labels = [("topic", topic.to_owned()), ("code", code.to_owned())];
        self.webhooks_refused.get_or_create(&labels).inc() + 1
    }

    /// Counts the accepted events of a send.
    pub(crate) fn sent(&self, results: &[EventResult]) {
        let accepted = results.iter().filter(|event| event.result.is_ok());
        self.sent.inc_by(accepted.count() as u64);
    }

    /// Counts an event of a schedule that was published, or given up.
    pub(crate) fn scheduled(&self, is_published: bool) {
        let counter = if is_published {
            &self.scheduled
        } else {
            &self.given_up
        };
        counter.inc();
    }
}

fn registered<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, about: &str) -> M {
    let metric = M::default();
    registry.register(name, about, metric.clone());
    metric
}

fn alarms_firing(registry: &mut Registry) -> Family<[(&'static str, &'static str); 1], Gauge> {
    let firing = Family::<_, Gauge>::default();
    for (_, word) in Severity::ALL {
        drop(firing.get_or_create(&[("severity", word)]));
    }
    let about = "Objects for which alarms of the default account are firing, reported by the \
                 catalog leader";
    registry.register("millrace_alarms_firing", about, firing.clone());
    firing
}

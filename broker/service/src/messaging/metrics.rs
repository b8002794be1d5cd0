//! Prometheus metrics of events and messages.

use millrace_model::observe::alarm::Severity;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::EventResult;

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
    sent: Counter,
    pub(super) received: Counter,
    pub(super) acked: Counter,
    pub(super) rejected: Counter,
    pub(super) committed: Counter,
    pub(super) rolled_back: Counter,
    scheduled: Counter,
    given_up: Counter,
    pub(super) streams: Gauge,
    alarms_firing: Family<[(&'static str, &'static str); 1], Gauge>,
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
            refused: family(
                registry,
                "millrace_events_refused",
                "Events refused to publishers, by error code",
            ),
            webhooks_refused: family(
                registry,
                "millrace_webhooks_refused",
                "Incoming webhook deliveries refused before their publish, by topic and error code",
            ),
            streams: {
                let streams = Gauge::default();
                let about = "Open message streams";
                registry.register("millrace_streams", about, streams.clone());
                streams
            },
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

    /// Counts the results of a publish.
    pub(crate) fn published(&self, results: &[EventResult]) {
        let (mut published, mut delivered, mut parked, mut dropped) = (0, 0, 0, 0);
        for event in results {
            let Ok(accepted) = &event.result else {
                continue;
            };
            published += 1;
            delivered += u64::from(accepted.deliveries);
            parked += event.parked as u64;
            dropped += u64::from(accepted.deliveries == 0 && event.parked == 0);
        }
        let counts = [
            (&self.published, published),
            (&self.delivered, delivered),
            (&self.parked, parked),
            (&self.dropped, dropped),
        ];
        // All cores share these counters, so additions of zero are skipped to reduce contention.
        let counts = counts.into_iter().filter(|(_, more)| *more > 0);
        counts.for_each(|(counter, more)| {
            counter.inc_by(more);
        });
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

fn family<const LABELS: usize>(
    registry: &mut Registry,
    name: &str,
    about: &str,
) -> Family<[(&'static str, String); LABELS], Counter> {
    let family = Family::default();
    registry.register(name, about, family.clone());
    family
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

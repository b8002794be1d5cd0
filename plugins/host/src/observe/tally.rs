//! [`Tallies`]: counts the decisions of subscriptions, and the refused and unmatched events of
//! topics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use millrace_model::limit::REPORT_COUNTS_MAX;
use millrace_model::messaging::decision::Verdict;
use millrace_model::observe::metric::{ArrivalStats, SubscriptionStats};
use millrace_model::rollout::change::Trace;
use millrace_model::{SubscriptionId, TopicId};
use parking_lot::Mutex;

/// The number of events that arrived at a topic.
pub(crate) type EventCount = Arc<AtomicU64>;

/// Counts a subscription's decisions. Filtered events are not counted one by one, since the index
/// skips most of them: they are the topic's events minus those with another outcome.
#[derive(Debug, Default)]
pub(crate) struct DecisionCounters {
    delivered: AtomicU64,
    dropped: AtomicU64,
    parked: AtomicU64,
    rejected: AtomicU64,
    /// The topic's count of events, which all its subscriptions share.
    topic_events: EventCount,
    /// The value of `topic_events` when these counters were created.
    topic_events_at_start: u64,
}

impl DecisionCounters {
    /// Counts the outcome of an event.
    pub(crate) fn count_decision(&self, outcome: Verdict) {
        let counter = match outcome {
            Verdict::Delivered => &self.delivered,
            Verdict::Dropped | Verdict::Held => &self.dropped,
            Verdict::Parked => &self.parked,
            Verdict::Rejected => &self.rejected,
            Verdict::Filtered | Verdict::Waiting | Verdict::Skipped => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    fn snapshot(&self) -> SubscriptionStats {
        let delivered = self.delivered.load(Ordering::Relaxed);
        let dropped = self.dropped.load(Ordering::Relaxed);
        let parked = self.parked.load(Ordering::Relaxed);
        let rejected = self.rejected.load(Ordering::Relaxed);

        let matched = delivered + dropped + parked + rejected;
        let arrived = self.topic_events.load(Ordering::Relaxed) - self.topic_events_at_start;
        SubscriptionStats {
            delivered,
            filtered: arrived.saturating_sub(matched),
            dropped,
            parked,
            rejected,
            ..SubscriptionStats::default()
        }
    }
}

/// Counts the events of a topic that its group does not see.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    refused: AtomicU64,
    unmatched: AtomicU64,
    forwarded: AtomicU64,
}

impl Arrivals {
    /// Counts events for which publishers got an error.
    pub(crate) fn count_refused(&self, events: u64) {
        self.refused.fetch_add(events, Ordering::Relaxed);
    }

    /// Counts events that no subscription took.
    pub(crate) fn count_unmatched(&self, events: u64) {
        if events > 0 {
            self.unmatched.fetch_add(events, Ordering::Relaxed);
        }
    }

    /// Counts events that a subscription of another topic has passed on.
    pub(crate) fn count_forwarded(&self, events: u64) {
        self.forwarded.fetch_add(events, Ordering::Relaxed);
    }

    fn snapshot(&self) -> ArrivalStats {
        ArrivalStats {
            dropped_early: 0,
            changed_fields: 0,
            forwarded: self.forwarded.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            unmatched: self.unmatched.load(Ordering::Relaxed),
        }
    }
}

/// Counters by id, which are reported to the other nodes. Counters beyond `REPORT_COUNTS_MAX` are
/// not reported.
#[derive(Debug, Default)]
struct Counters<K, C>(Mutex<BTreeMap<K, Arc<C>>>);

impl<K: Copy + Ord, C> Counters<K, C> {
    /// The counters of `id`, which are created on first use.
    fn get_or_create(&self, id: K, create: impl FnOnce() -> C) -> Arc<C> {
        let mut by_id = self.0.lock();
        if let Some(counters) = by_id.get(&id) {
            return Arc::clone(counters);
        }

        // When the map is full, drop the counters that no route uses any more.
        if by_id.len() >= REPORT_COUNTS_MAX {
            by_id.retain(|_, counters| Arc::strong_count(counters) > 1);
        }

        let counters = Arc::new(create());
        if by_id.len() < REPORT_COUNTS_MAX {
            by_id.insert(id, Arc::clone(&counters));
        }
        counters
    }

    fn snapshot<F>(&self, snapshot: fn(&C) -> F) -> BTreeMap<K, F> {
        self.0
            .lock()
            .iter()
            .map(|(id, counters)| (*id, snapshot(counters)))
            .collect()
    }
}

/// The counters of all topics in use on this node, and of their subscriptions.
#[derive(Debug, Default)]
pub(crate) struct Tallies {
    topic_events: Mutex<BTreeMap<TopicId, Weak<AtomicU64>>>,
    arrivals: Counters<TopicId, Arrivals>,
    /// The subscriptions that run while an event is published.
    synchronous: Counters<SubscriptionId, DecisionCounters>,
    /// The subscriptions that read their topic's retained events on this node.
    asynchronous: Counters<SubscriptionId, DecisionCounters>,
}

impl Tallies {
    /// The event counter of a topic. It starts again at 0 once nothing uses it.
    pub(crate) fn topic_events(&self, id: TopicId) -> EventCount {
        let mut by_topic = self.topic_events.lock();
        if let Some(counter) = by_topic.get(&id).and_then(Weak::upgrade) {
            return counter;
        }

        by_topic.retain(|_, counter| counter.strong_count() > 0);
        let counter = EventCount::default();
        by_topic.insert(id, Arc::downgrade(&counter));
        counter
    }

    /// The counters of a topic's refused and unmatched events.
    pub(crate) fn arrivals(&self, id: TopicId) -> Arc<Arrivals> {
        self.arrivals.get_or_create(id, Arrivals::default)
    }

    /// The counters of a synchronous subscription. `topic_events` is the counter of its topic.
    pub(crate) fn synchronous(
        &self,
        id: SubscriptionId,
        topic_events: &EventCount,
    ) -> Arc<DecisionCounters> {
        self.synchronous.get_or_create(id, || DecisionCounters {
            topic_events_at_start: topic_events.load(Ordering::Relaxed),
            topic_events: Arc::clone(topic_events),
            ..DecisionCounters::default()
        })
    }

    /// Counts a published event from its trace. The planner does not count a traced event, since
    /// its plan may be discarded.
    pub(crate) fn count_trace(&self, trace: &Trace) {
        for topic in &trace.topics {
            self.topic_events(topic.id).fetch_add(1, Ordering::Relaxed);
            self.arrivals(topic.id)
                .count_unmatched(topic.is_unmatched.into());
        }

        // The first topic is the one that the event was published to.
        for topic in trace.topics.iter().skip(1) {
            self.arrivals(topic.id).count_forwarded(1);
        }

        for decision in &trace.decisions {
            let counters =
                self.synchronous(decision.subscription, &self.topic_events(decision.topic));
            counters.count_decision(decision.outcome);
        }
    }

    /// The count of the events that an asynchronous subscription has read, and its counters.
    pub(crate) fn asynchronous(&self, id: SubscriptionId) -> (EventCount, Arc<DecisionCounters>) {
        let counters = self
            .asynchronous
            .get_or_create(id, DecisionCounters::default);
        (Arc::clone(&counters.topic_events), counters)
    }

    /// Removes the counters of a subscription that no longer runs during publishes.
    pub(crate) fn remove_synchronous(&self, id: SubscriptionId) {
        self.synchronous.0.lock().remove(&id);
    }

    /// The stats of all subscriptions.
    pub(crate) fn subscription_stats(&self) -> BTreeMap<SubscriptionId, SubscriptionStats> {
        let mut stats = self.synchronous.snapshot(DecisionCounters::snapshot);
        stats.extend(self.asynchronous.snapshot(DecisionCounters::snapshot));
        stats
    }

    /// The stats of all topics.
    pub(crate) fn topic_stats(&self) -> BTreeMap<TopicId, ArrivalStats> {
        self.arrivals.snapshot(Arrivals::snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_a_subscription_did_not_match_count_as_filtered() {
        let tallies = Tallies::default();
        let topic_events = tallies.topic_events(TopicId(1));
        topic_events.fetch_add(5, Ordering::Relaxed);
        let tally = tallies.synchronous(SubscriptionId(7), &topic_events);
        tallies
            .topic_events(TopicId(1))
            .fetch_add(4, Ordering::Relaxed);
        tally.count_decision(Verdict::Delivered);
        // The subscription is changed.
        tallies
            .synchronous(SubscriptionId(7), &topic_events)
            .count_decision(Verdict::Parked);
        let expected = SubscriptionStats {
            delivered: 1,
            parked: 1,
            filtered: 2,
            ..SubscriptionStats::default()
        };
        assert_eq!(
            tallies.subscription_stats(),
            [(SubscriptionId(7), expected)].into()
        );
    }
}

//! [`Tallies`]: counts the decisions of subscriptions, and the refused and unmatched events of
//! topics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use millrace_model::limit::REPORT_COUNTS_MAX;
use millrace_model::messaging::decision::Verdict;
use millrace_model::observe::metric::{ArrivalFigures, SubscriptionFigures};
use millrace_model::rollout::change::Trace;
use millrace_model::{SubscriptionId, TopicId};

/// The number of events that arrived at a topic.
pub(crate) type EventCount = Arc<AtomicU64>;

/// A subscription's decisions since the first publish to its topic. The filtered events are
/// computed as the remainder, so an event that the index skips needs no counting.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    delivered: AtomicU64,
    dropped: AtomicU64,
    parked: AtomicU64,
    rejected: AtomicU64,
    seen: EventCount,
    /// The value of `seen` when the tally was created.
    before: u64,
}

impl Tally {
    /// Counts the outcome of an event.
    pub(crate) fn decided(&self, outcome: Verdict) {
        let count = match outcome {
            Verdict::Delivered => &self.delivered,
            Verdict::Dropped | Verdict::Held => &self.dropped,
            Verdict::Parked => &self.parked,
            Verdict::Rejected => &self.rejected,
            Verdict::Filtered | Verdict::Waiting | Verdict::Skipped => return,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    fn snapshot(&self) -> SubscriptionFigures {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let [delivered, dropped] = [&self.delivered, &self.dropped].map(read);
        let [parked, rejected] = [&self.parked, &self.rejected].map(read);
        let taken = delivered + dropped + parked + rejected;
        SubscriptionFigures {
            delivered,
            filtered: (read(&self.seen) - self.before).saturating_sub(taken),
            dropped,
            parked,
            rejected,
            ..SubscriptionFigures::default()
        }
    }
}

/// Counts of the events that arrived at a topic.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    refused: AtomicU64,
    unmatched: AtomicU64,
}

impl Arrivals {
    /// Counts events for which publishers got an error.
    pub(crate) fn refused(&self, events: u64) {
        self.refused.fetch_add(events, Ordering::Relaxed);
    }

    /// Counts events that no subscription took.
    pub(crate) fn unmatched(&self, events: u64) {
        if events > 0 {
            self.unmatched.fetch_add(events, Ordering::Relaxed);
        }
    }

    fn snapshot(&self) -> ArrivalFigures {
        ArrivalFigures {
            dropped_early: 0,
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
    /// The counters of `id`: the existing ones, or else new ones.
    fn of(&self, id: K, fresh: impl FnOnce() -> C) -> Arc<C> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(counts) = all.get(&id) {
            return Arc::clone(counts);
        }
        if all.len() >= REPORT_COUNTS_MAX {
            all.retain(|_, counts| Arc::strong_count(counts) > 1);
        }
        let counts = Arc::new(fresh());
        if all.len() < REPORT_COUNTS_MAX {
            all.insert(id, Arc::clone(&counts));
        }
        counts
    }

    fn snapshot<F>(&self, snapshot: fn(&C) -> F) -> BTreeMap<K, F> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let all = all.iter();
        all.map(|(id, counts)| (*id, snapshot(counts))).collect()
    }
}

/// The tallies of all topics in use and of their subscriptions.
#[derive(Debug, Default)]
pub(crate) struct Tallies {
    seen: Mutex<BTreeMap<TopicId, Weak<AtomicU64>>>,
    arrivals: Counters<TopicId, Arrivals>,
    subscriptions: Counters<SubscriptionId, Tally>,
    /// The tallies of followers: subscriptions that read their topic's retained events on this
    /// node.
    followers: Counters<SubscriptionId, Tally>,
}

impl Tallies {
    /// The event counter of a topic: the existing one, if it is still in use.
    pub(crate) fn seen(&self, id: TopicId) -> EventCount {
        let mut all = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(seen) = all.get(&id).and_then(Weak::upgrade) {
            return seen;
        }
        all.retain(|_, seen| seen.strong_count() > 0);
        let seen = EventCount::default();
        all.insert(id, Arc::downgrade(&seen));
        seen
    }

    /// The counters of a topic's refused and unmatched events.
    pub(crate) fn arrivals(&self, id: TopicId) -> Arc<Arrivals> {
        self.arrivals.of(id, Arrivals::default)
    }

    /// The tally of a subscription: the existing one, or else a new one.
    pub(crate) fn of(&self, id: SubscriptionId, seen: &EventCount) -> Arc<Tally> {
        self.subscriptions.of(id, || Tally {
            before: seen.load(Ordering::Relaxed),
            seen: Arc::clone(seen),
            ..Tally::default()
        })
    }

    /// Counts a published event that was planned without being counted.
    pub(crate) fn count(&self, trace: &Trace) {
        for topic in &trace.topics {
            self.seen(topic.id).fetch_add(1, Ordering::Relaxed);
            self.arrivals(topic.id).unmatched(topic.is_unmatched.into());
        }
        for decision in &trace.decisions {
            let tally = self.of(decision.subscription, &self.seen(decision.topic));
            tally.decided(decision.outcome);
        }
    }

    /// The tally of a follower, with the count of the events that it has read.
    pub(crate) fn follower(&self, id: SubscriptionId) -> (EventCount, Arc<Tally>) {
        let tally = self.followers.of(id, Tally::default);
        (Arc::clone(&tally.seen), tally)
    }

    /// Removes the tally of a subscription that no longer runs during publishes.
    pub(crate) fn forget(&self, id: SubscriptionId) {
        let all = self.subscriptions.0.lock();
        all.unwrap_or_else(PoisonError::into_inner).remove(&id);
    }

    /// The stats of all subscriptions.
    pub(crate) fn snapshot(&self) -> BTreeMap<SubscriptionId, SubscriptionFigures> {
        let mut snapshot = self.subscriptions.snapshot(Tally::snapshot);
        snapshot.extend(self.followers.snapshot(Tally::snapshot));
        snapshot
    }

    /// The stats of all topics.
    pub(crate) fn of_topics(&self) -> BTreeMap<TopicId, ArrivalFigures> {
        self.arrivals.snapshot(Arrivals::snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_a_subscription_did_not_match_count_as_filtered() {
        let tallies = Tallies::default();
        let seen = tallies.seen(TopicId(1));
        seen.fetch_add(5, Ordering::Relaxed);
        let tally = tallies.of(SubscriptionId(7), &seen);
        tallies.seen(TopicId(1)).fetch_add(4, Ordering::Relaxed);
        tally.decided(Verdict::Delivered);
        // The subscription is changed.
        tallies
            .of(SubscriptionId(7), &seen)
            .decided(Verdict::Parked);
        let expected = SubscriptionFigures {
            delivered: 1,
            parked: 1,
            filtered: 2,
            ..SubscriptionFigures::default()
        };
        assert_eq!(tallies.snapshot(), [(SubscriptionId(7), expected)].into());
    }
}

//! The requests that a node has recently refused, by topic and cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::base::id::TopicId;
use crate::{Timestamp, limit};

const HOUR_MS: u64 = 3_600_000;

/// How many whole hours before the current one are counted.
const HOURS_KEPT: u64 = 24;

/// The recent refusals with one cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalCount {
    /// Their number.
    pub count: u64,
    /// The time of the last one.
    pub last_at: Timestamp,
}

impl RefusalCount {
    /// Adds the refusals of another hour or node.
    pub fn add(&mut self, other: Self) {
        self.count += other.count;
        self.last_at = self.last_at.max(other.last_at);
    }
}

/// The recent refusals of a topic, by cause.
pub type RefusalCounts = BTreeMap<String, RefusalCount>;

/// The recent refusals of several topics.
pub type RefusalsByTopic = BTreeMap<TopicId, RefusalCounts>;

/// The refusals of each hour since 1970.
type Hours = BTreeMap<u64, RefusalsByTopic>;

/// The refusals of a node. Causes are error codes, so a sender cannot make this grow.
#[derive(Debug, Default)]
pub struct RecentRefusals(Mutex<Hours>);

impl RecentRefusals {
    /// Counts a refused request, and returns how many had this topic and cause in this hour.
    pub fn record(&self, topic: TopicId, cause: &str, now: Timestamp) -> u64 {
        let mut hours = self.recent(now);
        let causes = hours.entry(now.0 / HOUR_MS).or_default().entry(topic);
        let refusal = RefusalCount {
            count: 1,
            last_at: now,
        };
        let counted = causes.or_default().entry(cause.to_owned());
        let counted = counted.or_default();
        counted.add(refusal);
        counted.count
    }

    /// Returns the refusals of the last day.
    #[must_use]
    pub fn of(&self, topic: TopicId, now: Timestamp) -> RefusalCounts {
        sum(self
            .recent(now)
            .values()
            .filter_map(|by_topic| by_topic.get(&topic)))
    }

    /// Returns the refusals of the last day, for the topics that had the most.
    #[must_use]
    pub fn by_topic(&self, now: Timestamp) -> RefusalsByTopic {
        let mut topics = Vec::from_iter(sum_by_topic(self.recent(now).values()));
        let total = |counts: &RefusalCounts| counts.values().map(|cause| cause.count).sum::<u64>();
        topics.sort_by_key(|(_, counts)| Reverse(total(counts)));
        topics.into_iter().take(limit::REPORT_COUNTS_MAX).collect()
    }

    fn recent(&self, now: Timestamp) -> MutexGuard<'_, Hours> {
        let mut hours = self.0.lock();
        hours.retain(|hour, _| hour + HOURS_KEPT >= now.0 / HOUR_MS);
        hours
    }
}

/// Adds up the counts of several hours or nodes.
pub fn sum<'c>(parts: impl Iterator<Item = &'c RefusalCounts>) -> RefusalCounts {
    let mut total = RefusalCounts::new();
    for (cause, count) in parts.flatten() {
        total.entry(cause.clone()).or_default().add(*count);
    }
    total
}

/// As [`sum`], for each topic.
pub fn sum_by_topic<'c>(parts: impl Iterator<Item = &'c RefusalsByTopic>) -> RefusalsByTopic {
    let mut total = RefusalsByTopic::new();
    for (topic, counts) in parts.flatten() {
        let so_far = total.entry(*topic).or_default();
        *so_far = sum([&*so_far, counts].into_iter());
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_summed_by_topic_and_cause_and_forgotten_after_a_day() {
        let (refusals, at) = (RecentRefusals::default(), |it| Timestamp(it * HOUR_MS));
        for (topic, cause, hour) in [(1, "a", 0), (1, "b", 0), (1, "a", 5), (2, "a", 5)] {
            refusals.record(TopicId(topic), cause, at(hour));
        }
        let found = |hour| {
            let counts = refusals.of(TopicId(1), at(hour)).into_iter();
            Vec::from_iter(counts.map(|(cause, it)| (cause, it.count, it.last_at)))
        };
        let both = [("a".to_owned(), 2, at(5)), ("b".to_owned(), 1, at(0))];
        assert_eq!(found(24), both);
        assert_eq!(found(25), [("a".to_owned(), 1, at(5))]);
        assert_eq!(found(30), []);
    }
}

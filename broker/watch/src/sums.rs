//! Sums the stats of all queues and of all topics.

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::board::is_blank;
use millrace_model::observe::metric::{QueueStats, Stats, TopicStats};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    pub(crate) queues: QueueStats,
    pub(crate) topics: TopicStats,
}

impl Sums {
    /// Adds the stats of a resource. Ignores resources other than queues and topics.
    pub(crate) fn add(&mut self, key: StatsKey, stats: &[u64]) {
        if is_blank(stats) {
            return;
        }
        match key {
            StatsKey::Queue(_) => add(&mut self.queues, stats, |stats| stats),
            StatsKey::Topic(_) => add(&mut self.topics, stats, |stats| stats),
            _ => {}
        }
    }

    /// Adds the counters of a deleted resource, but not its gauges.
    pub(crate) fn add_ended(&mut self, key: StatsKey, stats: &[u64]) {
        match key {
            StatsKey::Queue(_) => add(&mut self.queues, stats, Stats::ended),
            StatsKey::Topic(_) => add(&mut self.topics, stats, Stats::ended),
            _ => {}
        }
    }

    /// Returns the sum of both.
    pub(crate) fn combine(self, other: Self) -> Self {
        Self {
            queues: self.queues.combine(other.queues),
            topics: self.topics.combine(other.topics),
        }
    }
}

fn add<S: Stats>(sum: &mut S, stats: &[u64], select: fn(S) -> S) {
    if let Some(stats) = S::read(stats) {
        *sum = sum.combine(select(stats));
    }
}

/// Flattens typed stats into a list of numbers.
pub(crate) fn to_values<S: Stats>(stats: &S) -> Vec<u64> {
    let mut values = vec![0; S::COUNT];
    stats.write(&mut values);
    values
}

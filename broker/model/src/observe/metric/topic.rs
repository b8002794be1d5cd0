//! The metrics of topics.

use super::Encoding::Whole;
use super::Kind::{State, Total};
use super::Unit::{Bytes, Count, Messages, Requests};
use super::{Metric, Stats};
use crate::messaging::totals::{TopicTotals, numbers, sums};

numbers! {
    /// The accepted and retained events of a topic.
    TopicState {
        /// Events that the topic accepted since it was created.
        published,
        /// Events that the topic retains.
        retained,
        /// Bytes of the retained events.
        retained_bytes,
    }
}

numbers! {
    /// Counts of the refused and unmatched events of a topic. Each node counts in memory, and adds
    /// the counts that the other nodes report. So a refused event needs no log entry.
    ArrivalStats {
        /// Events for which publishers got an error.
        refused,
        /// Events that matched no subscription.
        unmatched,
        /// Retained events that were dropped for disk space in the last hour. Each node reads them
        /// from the audit log.
        #[serde(skip)]
        dropped_early,
        /// Events that subscriptions of other topics passed to it. They travel beside a report,
        /// whose form is older.
        #[serde(skip)]
        forwarded,
        /// Fields that rules read and that have changed, plus 1 while events violate a schema that
        /// only warns. Each node samples the events itself.
        #[serde(skip)]
        changed_fields,
    }
}

impl ArrivalStats {
    /// Adds the stats of two topics, or of one topic at two nodes.
    #[must_use]
    pub fn combine(self, other: Self) -> Self {
        sums(self.values(), other.values()).into()
    }
}

/// All stats of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicStats {
    /// Accepted and retained events. Part of the replicated state.
    pub state: TopicState,
    /// Further totals since the topic was created. Part of the replicated state.
    pub totals: TopicTotals,
    /// Refused and unmatched events. Not replicated: the nodes exchange these counts in reports.
    pub arrivals: ArrivalStats,
}

impl TopicStats {
    /// The events that were published to the topic, or passed to it by other topics.
    #[must_use]
    pub fn arrived(&self) -> u64 {
        self.state.published + self.arrivals.forwarded
    }
}

type Row = Metric<TopicStats>;

#[rustfmt::skip]
impl Stats for TopicStats {
    const COUNT: usize = TopicState::COUNT + TopicTotals::COUNT + ArrivalStats::COUNT;
    const KIND: &'static str = "topic";
    const FAMILIES: &'static [(&'static str, &'static str)] = &[
        ("events", "Published events; batch shows whether they were published in a batch."),
        ("publishes", "Publish requests; batch shows whether they had several events."),
        ("bytes", "Bytes of the published events; batch shows whether they were published in a batch."),
        ("refused", "Events for which publishers got an error."),
        ("unmatched", "Events that matched no subscription."),
        ("retained_events", "Events retained by the topic."),
        ("retained_bytes", "Bytes of the events retained by the topic."),
        ("dropped_early", "Retained events dropped for lack of disk space in the last hour."),
        ("forwarded", "Events that subscriptions of other topics passed to the topic."),
        ("changed_fields", "Fields that rules read and that have vanished or changed their type, plus 1 while events violate a schema that only warns."),
    ];
    const TABLE: &'static [Row] = &[
        Row::new("published", Total, Messages, Whole, |stats| stats.state.published, "Events that were published to the topic"),
        Row::unnamed(Total, Messages, |stats| stats.state.published.saturating_sub(stats.totals.batch_published)).export("events", "batch", "false"),
        Row::new("batch_published", Total, Messages, Whole, |stats| stats.totals.batch_published, "Events published in batches").export("events", "batch", "true"),
        Row::new("publishes", Total, Requests, Whole, |stats| stats.totals.publishes, "Publish requests"),
        Row::unnamed(Total, Requests, |stats| stats.totals.publishes.saturating_sub(stats.totals.batch_publishes)).export("publishes", "batch", "false"),
        Row::new("batch_publishes", Total, Requests, Whole, |stats| stats.totals.batch_publishes, "Publish requests with several events").export("publishes", "batch", "true"),
        Row::new("bytes", Total, Bytes, Whole, |stats| stats.totals.bytes, "Bytes of the published events"),
        Row::unnamed(Total, Bytes, |stats| stats.totals.bytes.saturating_sub(stats.totals.batch_bytes)).export("bytes", "batch", "false"),
        Row::new("batch_bytes", Total, Bytes, Whole, |stats| stats.totals.batch_bytes, "Bytes of the events published in batches").export("bytes", "batch", "true"),
        Row::new("refused", Total, Messages, Whole, |stats| stats.arrivals.refused, "Events for which publishers got an error").export("refused", "", ""),
        Row::new("unmatched", Total, Messages, Whole, |stats| stats.arrivals.unmatched, "Events that matched no subscription").export("unmatched", "", ""),
        Row::new("retained", State, Messages, Whole, |stats| stats.state.retained, "Events retained by the topic").export("retained_events", "", ""),
        Row::new("retained_bytes", State, Bytes, Whole, |stats| stats.state.retained_bytes, "Bytes of the events retained by the topic").export("retained_bytes", "", ""),
        Row::new("dropped_early", State, Messages, Whole, |stats| stats.arrivals.dropped_early, "Retained events dropped for lack of disk space in the last hour").export("dropped_early", "", ""),
        Row::new("forwarded", Total, Messages, Whole, |stats| stats.arrivals.forwarded, "Events that subscriptions of other topics passed to the topic").export("forwarded", "", ""),
        Row::new("arrived", Total, Messages, Whole, TopicStats::arrived, "Published and forwarded events"),
        Row::new("changed_fields", State, Count, Whole, |stats| stats.arrivals.changed_fields, "Fields that rules read and that have vanished or changed their type, plus 1 while events violate a schema that only warns").export("changed_fields", "", ""),
    ];

    fn write(&self, values: &mut [u64]) {
        let (state, rest) = values.split_at_mut(TopicState::COUNT);
        let (totals, arrivals) = rest.split_at_mut(TopicTotals::COUNT);
        state.copy_from_slice(&self.state.values());
        totals.copy_from_slice(&self.totals.values());
        arrivals.copy_from_slice(&self.arrivals.values());
    }

    fn read(values: &[u64]) -> Option<Self> {
        let (state, rest) = values.split_at_checked(TopicState::COUNT)?;
        let (totals, arrivals) = rest.split_at_checked(TopicTotals::COUNT)?;
        Some(Self {
            state: <[u64; TopicState::COUNT]>::try_from(state).ok()?.into(),
            totals: <[u64; TopicTotals::COUNT]>::try_from(totals).ok()?.into(),
            arrivals: <[u64; ArrivalStats::COUNT]>::try_from(arrivals).ok()?.into(),
        })
    }

    fn ended(self) -> Self {
        let published = self.state.published;
        let arrivals = ArrivalStats { dropped_early: 0, changed_fields: 0, ..self.arrivals };
        Self { state: TopicState { published, ..TopicState::default() }, arrivals, ..self }
    }

    fn combine(self, other: Self) -> Self {
        Self {
            state: sums(self.state.values(), other.state.values()).into(),
            totals: sums(self.totals.values(), other.totals.values()).into(),
            arrivals: self.arrivals.combine(other.arrivals),
        }
    }
}

//! Counts of the events that came to topics, summed over all nodes.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::observe::board::{StatsKey, StatsWriter};
use millrace_model::observe::metric::{ArrivalStats, TopicStats};
use millrace_model::{Catalog, Name, TopicId, Watch};

use super::early_drops::DroppedEvents;
use super::last;

/// The counts of the topics that have any.
#[derive(Default)]
pub(super) struct Topics(BTreeMap<TopicId, ArrivalStats>);

impl Topics {
    /// Continues the counters from the history that this node had before it started.
    pub(super) fn restore(&mut self, catalog: &Catalog, watch: &dyn Watch) {
        for id in catalog.topics.values().map(|route| route.topic.id) {
            let last_stats = last::<TopicStats>(watch, StatsKey::Topic(id));
            self.add_report(id, last_stats.unwrap_or_default().arrivals);
        }
    }

    /// Adds what a node has counted of a topic since its previous report.
    pub(super) fn add_report(&mut self, topic: TopicId, increment: ArrivalStats) {
        // Nodes keep reporting deleted topics, which must not get an entry again.
        if increment != ArrivalStats::default() {
            let sum = self.0.entry(topic).or_default();
            *sum = sum.combine(increment);
        }
    }

    pub(super) fn set_early_drops(
        &mut self,
        drops: &BTreeMap<Name, DroppedEvents>,
        catalog: &Catalog,
    ) {
        for stats in self.0.values_mut() {
            stats.dropped_early = 0;
        }
        for (name, dropped) in drops {
            if let Some(route) = catalog.topics.get(name) {
                self.0.entry(route.topic.id).or_default().dropped_early = dropped.count;
            }
        }
    }

    pub(super) fn set_changed_fields(&mut self, counts: BTreeMap<TopicId, u64>) {
        for stats in self.0.values_mut() {
            stats.changed_fields = 0;
        }
        for (topic, count) in counts {
            self.0.entry(topic).or_default().changed_fields = count;
        }
    }

    /// Writes the stats of all topics.
    pub(super) fn write(&self, writer: &mut StatsWriter) {
        for (topic, arrivals) in &self.0 {
            let reported = TopicStats {
                arrivals: *arrivals,
                ..TopicStats::default()
            };
            writer.write(StatsKey::Topic(*topic), Some(&reported));
        }
    }

    /// Forgets topics that are not in the catalog any more.
    pub(super) fn forget(&mut self, catalog: &Catalog, writer: &mut StatsWriter) {
        let live: BTreeSet<_> = catalog
            .topics
            .values()
            .map(|route| route.topic.id)
            .collect();
        self.0.retain(|topic, _| {
            let is_live = live.contains(topic);
            if !is_live {
                writer.write::<TopicStats>(StatsKey::Topic(*topic), None);
            }
            is_live
        });
    }
}

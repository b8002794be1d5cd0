//! The node's metric history.

use std::fmt;
use std::sync::Arc;

use millrace_cluster::Cluster;
use millrace_model::ReplicatedLog;
use millrace_model::observe::board::StatsRegistry;
use millrace_watch::Watcher;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::config::Config;

/// Opens the history of the groups' stats, and of the nodes' reports in `reports`.
pub(super) fn open(
    config: &Config,
    cluster: &Arc<Cluster>,
    reports: &Arc<StatsRegistry>,
) -> Arc<Watcher> {
    let groups = Arc::clone(cluster);
    let group_stats = move || groups.stats_registries();
    let watcher = Watcher::open(
        &config.data,
        config.history_bytes_max,
        group_stats,
        Arc::clone(reports),
    );

    let log = Arc::clone(cluster);
    Arc::new(watcher.with_partitions(move || log.catalog().placement.partitions.clone()))
}

/// The metric for the memory that the history takes.
struct History(Arc<Watcher>);

/// Registers the size of the history as a metric, which is read at each scrape.
pub(super) fn register_metrics(watcher: &Arc<Watcher>, registry: &mut Registry) {
    registry.register_collector(Box::new(History(Arc::clone(watcher))));
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").finish_non_exhaustive()
    }
}

impl Collector for History {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let gauge = ConstGauge::new(self.0.bytes());
        let family = encoder.encode_descriptor(
            "millrace_history_bytes",
            "Memory used by the history of queues and topics.",
            None,
            gauge.metric_type(),
        )?;
        gauge.encode(family)
    }
}

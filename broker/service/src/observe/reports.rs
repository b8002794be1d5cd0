//! Collects the reports of all nodes, and aggregates them into stats.
//!
//! Every node polls all others, so each can report on the cluster, and a new catalog leader has the
//! history that alarms need. Counters are summed by their increments: a node that restarts begins
//! at 0, and an unreachable one keeps counting.

pub(super) mod early_drops;
pub(super) mod keys;
mod links;
pub(super) mod plugin_runs;
mod receivers;
mod timers;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::health::Health;
use millrace_model::admin::scrub::NodeScrub;
use millrace_model::observe::board::{StatsKey, StatsRegistry, StatsWriter};
use millrace_model::observe::metric::{
    GroupStats, NodeStats, PluginStats, Stats, SubscriptionStats,
};
use millrace_model::observe::report::Report;
use millrace_model::{Catalog, GroupId, Revision, SubscriptionId, Watch, limit};

use crate::Observe;
use crate::observe::alarms::Shares;
use receivers::Receivers;
use topics::Topics;

/// How often all nodes are polled.
const EVERY: Duration = Duration::from_secs(5);

impl Observe<'_> {
    /// Polls all nodes for their reports, and writes the aggregated stats to `registry`. Never
    /// ends.
    pub async fn run_reports(self, registry: Arc<StatsRegistry>) {
        let mut links = links::Links::new(self.context.clock().now());
        let mut users = keys::UsersWithKeys::restore(self);
        let mut aggregator = Aggregator::new(registry);

        loop {
            let reports = self.state.reports.reports().await;
            aggregator.health = self.context.log().status().health;
            aggregator.scrubs = self.node_scrubs();
            let drops = self.state.early_drops.by_topic();
            aggregator
                .topics
                .set_early_drops(&drops, &self.context.log().catalog());
            let changed_fields = self.state.field_changes.counts();
            aggregator.topics.set_changed_fields(changed_fields);
            aggregator.timers.update(self).await;

            let groups: Vec<_> = self.groups().collect();
            let at = self.context.clock().now().0 / 1_000;
            aggregator.add(
                at,
                reports,
                &groups,
                &self.context.log().catalog(),
                &*self.state.watch,
            );

            let losing = std::mem::take(&mut aggregator.losing);
            self.state.plugin_runs.add(at, &aggregator.recent, losing);
            links.collect(self, &mut aggregator.writer).await;
            users.collect(self, &mut aggregator.writer).await;

            tokio::join!(tokio::time::sleep(EVERY), self.update_early_drops());
        }
    }

    /// The state of each member's scrub, by this node's catalog.
    pub(crate) fn node_scrubs(self) -> BTreeMap<u64, NodeScrub> {
        let scrubs = &self.context.full_catalog().scrubs;
        let status = self.context.log().status();
        status.scrubs(scrubs, self.context.clock().now())
    }

    /// All groups, that of the catalog first.
    pub(crate) fn groups(self) -> impl Iterator<Item = GroupId> {
        [GroupId::CATALOG]
            .into_iter()
            .chain(self.context.log().data_groups())
    }

    /// The members of the cluster, in order.
    pub(crate) fn nodes(self) -> BTreeSet<u64> {
        let status = self.context.log().status();
        let members = status.groups.iter().flat_map(|group| &group.members);
        members.map(|member| member.node).collect()
    }
}

/// Combines the reports of all nodes into stats.
struct Aggregator {
    writer: StatsWriter,
    health: Health,
    scrubs: BTreeMap<u64, NodeScrub>,
    /// The last report of each node.
    last_reports: BTreeMap<u64, Report>,
    subscriptions: BTreeMap<SubscriptionId, SubscriptionStats>,
    plugins: BTreeMap<String, PluginStats>,
    /// Plugin activity between the last two polls.
    recent: BTreeMap<String, PluginStats>,
    /// The subscriptions that dropped or rejected events meanwhile.
    losing: BTreeSet<SubscriptionId>,
    timers: timers::TimerCounts,
    receivers: Receivers,
    topics: Topics,
    /// The revision of the catalog at which deleted resources were last forgotten.
    revision: Option<Revision>,
    /// How much of their capacity the alarms use, as of that revision.
    alarm_fill: u64,
    /// The groups whose stats have been written.
    groups: Vec<GroupId>,
}

impl Aggregator {
    fn new(registry: Arc<StatsRegistry>) -> Self {
        Self {
            writer: StatsWriter::new(registry),
            health: Health::default(),
            scrubs: BTreeMap::new(),
            groups: Vec::new(),
            last_reports: BTreeMap::new(),
            subscriptions: BTreeMap::new(),
            plugins: BTreeMap::new(),
            recent: BTreeMap::new(),
            losing: BTreeSet::new(),
            timers: timers::TimerCounts::default(),
            receivers: Receivers::default(),
            topics: Topics::default(),
            revision: None,
            alarm_fill: 0,
        }
    }

    /// Adds one round of reports, taken `at` seconds since 1970. A silent node has `None`.
    fn add(
        &mut self,
        at: u64,
        reports: BTreeMap<u64, Option<Report>>,
        groups: &[GroupId],
        catalog: &Catalog,
        watch: &dyn Watch,
    ) {
        if self.revision.is_none() {
            self.restore(catalog, watch);
        }

        self.write_nodes(&reports, watch);
        let reports: Vec<_> = reports
            .into_iter()
            .filter_map(|(node, report)| Some((node, report?)))
            .collect();
        if self.revision != Some(catalog.revision) {
            self.alarm_fill = Shares::new(catalog).fill();
        }

        self.write_groups(&reports, groups, watch);
        self.note_parked(&reports, catalog);
        self.count(reports, catalog, at);
        if self.revision != Some(catalog.revision) {
            self.revision = Some(catalog.revision);
            self.forget(catalog);
        }

        for (id, stats) in &self.subscriptions {
            let timers = self.timers.of(*id);
            let stats = SubscriptionStats {
                lag: stats.lag + timers.overdue,
                timers: timers.pending,
                timers_overdue: timers.overdue,
                ..*stats
            };
            self.writer.write(StatsKey::Subscription(*id), Some(&stats));
        }

        for (name, stats) in &self.plugins {
            self.writer.write(StatsKey::plugin(name), Some(stats));
        }
        self.receivers.write(at, watch, &mut self.writer);
        self.topics.write(&mut self.writer);
    }

    /// Continues the counters from the history that this node had before it started.
    fn restore(&mut self, catalog: &Catalog, watch: &dyn Watch) {
        for id in subscriptions(catalog) {
            if let Some(stats) = last(watch, StatsKey::Subscription(id)) {
                self.subscriptions.insert(id, stats);
            }
        }
        for name in plugins(catalog) {
            if let Some(stats) = last(watch, StatsKey::plugin(&name)) {
                self.plugins.insert(name, stats);
            }
        }
        self.receivers.restore(catalog, watch);
        self.topics.restore(catalog, watch);
    }

    /// Writes the stats of the members, and removes those of nodes that have left.
    fn write_nodes(&mut self, reports: &BTreeMap<u64, Option<Report>>, watch: &dyn Watch) {
        let former_members: Vec<_> = self.last_reports.keys().copied().collect();
        for node in former_members {
            if !reports.contains_key(&node) {
                self.last_reports.remove(&node);
                self.writer.write::<NodeStats>(StatsKey::Node(node), None);
            }
        }

        for (node, report) in reports {
            let key = StatsKey::Node(*node);
            let previous = self.last_reports.get(node);
            let mut stats = match report {
                Some(report) => node_stats(report, previous),
                // A silent node keeps its last stats. It may be cut off from this node only.
                None => NodeStats {
                    up: self.health.is_running(*node).into(),
                    ready: 0,
                    ..previous
                        .map(|report| report.node)
                        .or_else(|| last(watch, key))
                        .unwrap_or_default()
                },
            };
            stats.sick = self.health.sickness(*node).is_some().into();
            if let Some(scrub) = self.scrubs.get(node) {
                stats.clean_as_of = scrub.clean_as_of.map_or(0, |at| at.0 / 1_000);
                stats.scrub_overdue = scrub.is_overdue.into();
            }
            self.writer.write(key, Some(&stats));
        }
    }

    /// Writes the stats of each group from its leader's report. Without one, the last stats stay.
    fn write_groups(&mut self, reports: &[(u64, Report)], groups: &[GroupId], watch: &dyn Watch) {
        for group in std::mem::replace(&mut self.groups, groups.to_vec()) {
            if !groups.contains(&group) {
                self.writer.remove(StatsKey::Group(group));
            }
        }

        for group in groups {
            let key = StatsKey::Group(*group);
            // A network fault can hold up the report of a leader that works.
            let is_led_unseen = self.health.leader(*group).is_some_and(|leader| {
                self.health.is_running(leader) && reports.iter().all(|(node, _)| *node != leader)
            });

            let mut reports = reports.iter();
            let reported = reports.find_map(|(node, report)| {
                group_stats(*group, report, self.last_reports.get(node))
            });
            let mut stats = reported.unwrap_or_else(|| GroupStats {
                has_leader: is_led_unseen.into(),
                ..now(watch, key)
                    .or_else(|| last(watch, key))
                    .unwrap_or_default()
            });
            if *group == GroupId::CATALOG {
                stats.alarm_fill = self.alarm_fill;
            }
            self.writer.write(key, Some(&stats));
        }
    }

    /// Takes the parked events and lags from the reports. Those of groups without a leader stay as
    /// they were.
    fn note_parked(&mut self, reports: &[(u64, Report)], catalog: &Catalog) {
        let led = reports.iter().flat_map(|(_, report)| &report.groups);
        let led: BTreeSet<_> = led.map(|(group, _)| *group).collect();
        for (id, stats) in &mut self.subscriptions {
            if led.contains(&catalog.placement.subscription(*id)) {
                stats.parked_events = 0;
                stats.lag = 0;
            }
        }

        for (id, lag, missed) in reports.iter().flat_map(|(_, report)| &report.cursor_lags) {
            let stats = self.subscriptions.entry(*id).or_default();
            stats.lag = *lag;
            stats.missed = *missed;
        }

        for (id, count) in reports.iter().flat_map(|(_, report)| &report.parked) {
            self.subscriptions.entry(*id).or_default().parked_events = *count;
        }
    }

    /// Adds what each node has counted since its previous report.
    fn count(&mut self, reports: Vec<(u64, Report)>, catalog: &Catalog, at: u64) {
        self.receivers.begin_round();
        let mut plugin_increments = BTreeMap::<String, PluginStats>::new();

        for (node, report) in reports {
            // A node's first report is its own baseline, since its counts may be old. After a
            // restart there is no baseline: the node counts from 0.
            let previous = self.last_reports.get(&node).unwrap_or(&report);
            let baseline = (previous.started_at == report.started_at).then_some(previous);

            for (id, counts) in &report.receivers {
                let before = baseline.and_then(|baseline| baseline.receivers.get(id));
                let id = catalog.whole_queue(*id).map_or(*id, |queue| queue.id);
                self.receivers.add_report(id, *counts, before.copied(), at);
            }

            for (id, counts) in &report.counts.subscriptions {
                let before = baseline.and_then(|baseline| baseline.counts.subscriptions.get(id));
                let increment = counts.since(&before.copied().unwrap_or_default());
                if increment.dropped + increment.rejected > 0 {
                    self.losing.insert(*id);
                }
                let sum = self.subscriptions.entry(*id).or_default();
                *sum = sum.combine(increment);
            }

            for (id, counts) in &report.counts.topics {
                let before = baseline.and_then(|baseline| baseline.counts.topics.get(id));
                let increment = counts.since(&before.copied().unwrap_or_default());
                self.topics.add_report(*id, increment);
            }

            for (name, counts) in &report.counts.plugins {
                let before = baseline.and_then(|baseline| baseline.counts.plugins.get(name));
                let increment = counts.since(&before.copied().unwrap_or_default());
                let sum = plugin_increments.entry(name.clone()).or_default();
                *sum = sum.combine(increment);
            }

            self.last_reports.insert(node, report);
        }

        // Idle plugins are updated too, so that their ratios return to 0.
        for name in plugin_increments.keys() {
            self.plugins.entry(name.clone()).or_default();
        }
        for (name, stats) in &mut self.plugins {
            let increment = plugin_increments.get(name).copied().unwrap_or_default();
            let previous_increment = self.recent.get(name).copied().unwrap_or_default();
            *stats = with_shares(*stats, increment, previous_increment);
        }
        self.recent = plugin_increments;
    }

    /// Forgets what is not in the catalog any more.
    fn forget(&mut self, catalog: &Catalog) {
        let live: BTreeSet<_> = subscriptions(catalog).collect();
        let writer = &mut self.writer;
        self.subscriptions.retain(|id, _| {
            let is_live = live.contains(id);
            if !is_live {
                writer.write::<SubscriptionStats>(StatsKey::Subscription(*id), None);
            }
            is_live
        });

        let live: BTreeSet<_> = plugins(catalog).collect();
        self.plugins.retain(|name, _| {
            let is_live = live.contains(name);
            if !is_live {
                writer.write::<PluginStats>(StatsKey::plugin(name), None);
            }
            is_live
        });

        self.receivers.forget(catalog, writer);
        self.topics.forget(catalog, writer);
    }
}

fn subscriptions(catalog: &Catalog) -> impl Iterator<Item = SubscriptionId> {
    let routes = catalog.topics.values();
    routes.flat_map(|route| {
        route
            .subscriptions
            .values()
            .map(|subscription| subscription.id)
    })
}

fn plugins(catalog: &Catalog) -> impl Iterator<Item = String> {
    let versions = catalog.plugins.keys();
    versions.map(|(name, version)| format!("{name}@{version}"))
}

/// The last stats of an object in this node's history.
fn last<S: Stats>(watch: &dyn Watch, key: StatsKey) -> Option<S> {
    S::read(&watch.last(key)?)
}

/// The current stats of an object.
fn now<S: Stats>(watch: &dyn Watch, key: StatsKey) -> Option<S> {
    S::read(&watch.now(key)?)
}

/// A part of something, in millionths.
fn share(part: u64, whole: u64) -> u64 {
    let share = u128::from(part) * 1_000_000 / u128::from(whole.max(1));
    u64::try_from(share).unwrap_or(u64::MAX)
}

/// The stats of a node from its report, with its usage since the `previous` one.
fn node_stats(report: &Report, previous: Option<&Report>) -> NodeStats {
    let (ms, before) = match previous {
        Some(previous) if previous.started_at == report.started_at => {
            (report.at.since(previous.at), previous.usage)
        }
        _ => (0, report.usage),
    };

    let now = report.usage;
    let cpu_micros = now.cpu_micros.saturating_sub(before.cpu_micros);
    NodeStats {
        cpu: share(cpu_micros, ms * 1_000),
        sync_micros: now.syncs.mean_since(before.syncs),
        ..report.node
    }
}

/// The stats of a group from a node's report, with the commit time since the `previous` one.
/// Returns `None` if the node does not lead the group.
fn group_stats(group: GroupId, report: &Report, previous: Option<&Report>) -> Option<GroupStats> {
    let (_, stats) = report.groups.iter().find(|(id, _)| *id == group)?;
    let baseline = previous.filter(|previous| previous.started_at == report.started_at);
    let commits = |report: &Report| report.commits.get(&group).copied().unwrap_or_default();
    Some(GroupStats {
        commit_micros: commits(report).mean_since(commits(baseline.unwrap_or(report))),
        ..*stats
    })
}

/// Adds an increment to a plugin's totals. The ratios cover the last two increments: a sample is
/// taken at every other poll, and must miss nothing.
fn with_shares(
    totals: PluginStats,
    increment: PluginStats,
    previous_increment: PluginStats,
) -> PluginStats {
    let recent = increment.combine(previous_increment);
    // Counts are read while they grow: a part may be ahead of the whole.
    let ratio = |part, whole| share(part, whole).min(1_000_000);
    PluginStats {
        failure_ratio: ratio(recent.failures, recent.events),
        fuel_ratio: ratio(
            recent.fuel / recent.calls.max(1),
            limit::PLUGIN_CALL_FUEL_MAX,
        ),
        ..totals.combine(increment)
    }
}

#[cfg(test)]
mod tests;

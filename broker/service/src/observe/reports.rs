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
use millrace_model::observe::board::{Board, BoardWriter, StatsKey};
use millrace_model::observe::metric::{
    Figures, GroupFigures, NodeFigures, PluginFigures, SubscriptionFigures,
};
use millrace_model::observe::report::Report;
use millrace_model::{Catalog, GroupId, Revision, SubscriptionId, Watch, limit};

use crate::Observe;
use crate::observe::alarms::Shares;
use receivers::Receivers;
use topics::Topics;

/// How often all nodes are asked.
const EVERY: Duration = Duration::from_secs(5);

impl Observe<'_> {
    /// Asks all nodes again and again how they do, and writes that to `board`. Never ends.
    pub async fn run_reports(self, board: Arc<Board>) {
        let mut links = links::Links::new(self.context.clock().now());
        let mut users = keys::UserStats::restore(self);
        let mut aggregator = Aggregator::new(board);
        loop {
            let reports = self.state.reports.reports().await;
            aggregator.health = self.context.log().status().health;
            let drops = self.state.early_drops.by_topic();
            aggregator
                .topics
                .set_early_drops(&drops, &self.context.log().catalog());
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

/// What is known of all nodes together.
struct Aggregator {
    writer: BoardWriter,
    health: Health,
    /// What each node told last.
    last_reports: BTreeMap<u64, Report>,
    subscriptions: BTreeMap<SubscriptionId, SubscriptionFigures>,
    plugins: BTreeMap<String, PluginFigures>,
    /// What plugins did between the last two looks.
    recent: BTreeMap<String, PluginFigures>,
    /// The subscriptions that dropped or rejected events meanwhile.
    losing: BTreeSet<SubscriptionId>,
    timers: timers::TimerCounts,
    receivers: Receivers,
    topics: Topics,
    /// The revision of the catalog at which deleted things were last forgotten.
    revision: Option<Revision>,
    /// How much alarms look at, as of that revision.
    alarm_fill: u64,
    /// The groups on the board.
    groups: Vec<GroupId>,
}

impl Aggregator {
    fn new(board: Arc<Board>) -> Self {
        Self {
            writer: BoardWriter::new(board),
            health: Health::default(),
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

    /// Takes in what the nodes tell at a time, in seconds since 1970; `None` of one that is silent.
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
        for (id, figures) in &self.subscriptions {
            let timers::TimerCount {
                pending: timers,
                overdue: timers_overdue,
            } = self.timers.of(*id);
            let figures = SubscriptionFigures {
                lag: figures.lag + timers_overdue,
                timers,
                timers_overdue,
                ..*figures
            };
            self.writer
                .write(StatsKey::Subscription(*id), Some(&figures));
        }
        for (name, figures) in &self.plugins {
            self.writer.write(StatsKey::plugin(name), Some(figures));
        }
        self.receivers.write(at, watch, &mut self.writer);
        self.topics.write(&mut self.writer);
    }

    /// Goes on from what this node knew before it started.
    fn restore(&mut self, catalog: &Catalog, watch: &dyn Watch) {
        for id in subscriptions(catalog) {
            if let Some(known) = last(watch, StatsKey::Subscription(id)) {
                self.subscriptions.insert(id, known);
            }
        }
        for name in plugins(catalog) {
            if let Some(known) = last(watch, StatsKey::plugin(&name)) {
                self.plugins.insert(name, known);
            }
        }
        self.receivers.restore(catalog, watch);
        self.topics.restore(catalog, watch);
    }

    /// A silent node is down, and otherwise as it was.
    fn write_nodes(&mut self, reports: &BTreeMap<u64, Option<Report>>, watch: &dyn Watch) {
        let members: BTreeSet<_> = reports.keys().copied().collect();
        let gone: Vec<_> = self.last_reports.keys().copied().collect();
        for node in gone.into_iter().filter(|node| !members.contains(node)) {
            self.last_reports.remove(&node);
            self.writer.write::<NodeFigures>(StatsKey::Node(node), None);
        }
        for (node, report) in reports {
            let thing = StatsKey::Node(*node);
            let mut figures = match report {
                Some(report) => lately(report, self.last_reports.get(node)),
                None => NodeFigures {
                    // It may be cut off from this node only.
                    up: self.health.has_reported(*node).into(),
                    ready: 0,
                    ..self
                        .last_reports
                        .get(node)
                        .map(|report| report.node)
                        .or_else(|| last(watch, thing))
                        .unwrap_or_default()
                },
            };
            figures.sick = self.health.sickness(*node).is_some().into();
            self.writer.write(thing, Some(&figures));
        }
    }

    /// A group without a leader is otherwise as it was.
    fn write_groups(&mut self, reports: &[(u64, Report)], groups: &[GroupId], watch: &dyn Watch) {
        for group in std::mem::replace(&mut self.groups, groups.to_vec()) {
            if !groups.contains(&group) {
                self.writer.remove(StatsKey::Group(group));
            }
        }
        for group in groups {
            let thing = StatsKey::Group(*group);
            let mut reports = reports.iter();
            let reported =
                reports.find_map(|(node, it)| led(*group, it, self.last_reports.get(node)));
            let mut figures = reported.unwrap_or_else(|| GroupFigures {
                has_leader: 0,
                ..now(watch, thing)
                    .or_else(|| last(watch, thing))
                    .unwrap_or_default()
            });
            if *group == GroupId::CATALOG {
                figures.alarm_fill = self.alarm_fill;
            }
            self.writer.write(thing, Some(&figures));
        }
    }

    /// The parked lists and cursors of groups that have no leader stay as they were.
    fn note_parked(&mut self, reports: &[(u64, Report)], catalog: &Catalog) {
        let led = reports.iter().flat_map(|(_, report)| &report.groups);
        let led: BTreeSet<_> = led.map(|(group, _)| *group).collect();
        for (id, figures) in &mut self.subscriptions {
            if led.contains(&catalog.placement.subscription(*id)) {
                (figures.parked_events, figures.lag) = (0, 0);
            }
        }
        for (id, lag, missed) in reports.iter().flat_map(|(_, report)| &report.followers) {
            let figures = self.subscriptions.entry(*id).or_default();
            (figures.lag, figures.missed) = (*lag, *missed);
        }
        for (id, count) in reports.iter().flat_map(|(_, report)| &report.parked) {
            self.subscriptions.entry(*id).or_default().parked_events = *count;
        }
    }

    /// Adds what the nodes have counted since they were heard last. What a node had counted before
    /// this one first heard of it is not known to be new.
    fn count(&mut self, reports: Vec<(u64, Report)>, catalog: &Catalog, at: u64) {
        self.receivers.begin_round();
        let mut called = BTreeMap::<String, PluginFigures>::new();
        for (node, report) in reports {
            let known = self.last_reports.get(&node).unwrap_or(&report);
            let before = (known.started_at == report.started_at).then_some(known);
            for (id, now) in &report.receivers {
                let before = before.and_then(|it| it.receivers.get(id));
                let id = catalog.whole_queue(*id).map_or(*id, |it| it.id);
                self.receivers.add_report(id, *now, before.copied(), at);
            }
            for (id, now) in &report.counts.subscriptions {
                let before = before.and_then(|it| it.counts.subscriptions.get(id));
                let more = now.since(&before.copied().unwrap_or_default());
                self.losing
                    .extend((more.dropped + more.rejected > 0).then_some(*id));
                let sum = self.subscriptions.entry(*id).or_default();
                *sum = sum.with(more);
            }
            for (id, now) in &report.counts.topics {
                let before = before.and_then(|it| it.counts.topics.get(id));
                let more = now.since(&before.copied().unwrap_or_default());
                self.topics.add_report(*id, more);
            }
            for (name, now) in &report.counts.plugins {
                let before = before.and_then(|it| it.counts.plugins.get(name));
                let more = now.since(&before.copied().unwrap_or_default());
                let sum = called.entry(name.clone()).or_default();
                *sum = sum.with(more);
            }
            self.last_reports.insert(node, report);
        }
        for name in called.keys() {
            self.plugins.entry(name.clone()).or_default();
        }
        for (name, figures) in &mut self.plugins {
            let more = called.get(name).copied().unwrap_or_default();
            let earlier = self.recent.get(name).copied().unwrap_or_default();
            *figures = with_shares(*figures, more, earlier);
        }
        self.recent = called;
    }

    /// Forgets what is not in the catalog any more.
    fn forget(&mut self, catalog: &Catalog) {
        let live: BTreeSet<_> = subscriptions(catalog).collect();
        let writer = &mut self.writer;
        self.subscriptions.retain(|id, _| {
            let is_live = live.contains(id);
            if !is_live {
                writer.write::<SubscriptionFigures>(StatsKey::Subscription(*id), None);
            }
            is_live
        });
        let live: BTreeSet<_> = plugins(catalog).collect();
        self.plugins.retain(|name, _| {
            let is_live = live.contains(name);
            if !is_live {
                writer.write::<PluginFigures>(StatsKey::plugin(name), None);
            }
            is_live
        });
        self.receivers.forget(catalog, writer);
        self.topics.forget(catalog, writer);
    }
}

fn subscriptions(catalog: &Catalog) -> impl Iterator<Item = SubscriptionId> {
    let routes = catalog.topics.values();
    routes.flat_map(|route| route.subscriptions.values().map(|it| it.id))
}

fn plugins(catalog: &Catalog) -> impl Iterator<Item = String> {
    let versions = catalog.plugins.keys();
    versions.map(|(name, version)| format!("{name}@{version}"))
}

/// The last figures of a thing that this node remembers.
fn last<F: Figures>(watch: &dyn Watch, thing: StatsKey) -> Option<F> {
    F::read(&watch.last(thing)?)
}

/// The present figures of a thing.
fn now<F: Figures>(watch: &dyn Watch, thing: StatsKey) -> Option<F> {
    F::read(&watch.now(thing)?)
}

/// A part of something, in millionths.
fn share(part: u64, whole: u64) -> u64 {
    let share = u128::from(part) * 1_000_000 / u128::from(whole.max(1));
    u64::try_from(share).unwrap_or(u64::MAX)
}

/// What a node tells of itself, with what it did since it told `before`.
fn lately(report: &Report, before: Option<&Report>) -> NodeFigures {
    let known = before.filter(|before| before.started_at == report.started_at);
    let (ms, before) = known.map_or((0, report.usage), |before| {
        (report.at.since(before.at), before.usage)
    });
    let now = report.usage;
    let cpu_micros = now.cpu_micros.saturating_sub(before.cpu_micros);
    NodeFigures {
        cpu: share(cpu_micros, ms * 1_000),
        sync_micros: now.syncs.mean_since(before.syncs),
        ..report.node
    }
}

/// The report of a node about a group, with what happened since `before`; `None` if the node does
/// not lead the group.
fn led(group: GroupId, report: &Report, before: Option<&Report>) -> Option<GroupFigures> {
    let (_, figures) = report.groups.iter().find(|(id, _)| *id == group)?;
    let known = before.filter(|before| before.started_at == report.started_at);
    let commits = |of: &Report| of.commits.get(&group).copied().unwrap_or_default();
    Some(GroupFigures {
        commit_micros: commits(report).mean_since(commits(known.unwrap_or(report))),
        ..*figures
    })
}

/// What a plugin did up to now, with its ratios over the last two intervals: a sample is taken at
/// every other look, and must miss nothing.
fn with_shares(
    before: PluginFigures,
    more: PluginFigures,
    earlier: PluginFigures,
) -> PluginFigures {
    let last = more.with(earlier);
    // Counts are read while they grow: a part may be ahead of the whole.
    let ratio = |part, whole| share(part, whole).min(1_000_000);
    PluginFigures {
        failure_ratio: ratio(last.failures, last.events),
        fuel_ratio: ratio(last.fuel / last.calls.max(1), limit::PLUGIN_CALL_FUEL_MAX),
        ..before.with(more)
    }
}

#[cfg(test)]
mod tests;

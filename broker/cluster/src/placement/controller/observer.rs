//! Surveys the nodes, and derives the policy's input from their responses over time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::admin::health::Health;
use millrace_model::admin::layout::{
    Balancing, Layout, NodeEntry, NodeHealth, PlannedNode, StepAction,
};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{QueueStats, Stats as _};
use millrace_model::{Fault, GroupId, Timestamp, limit};
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::state::{GroupState, State};
use crate::node::Node;
use crate::raft::types::Member;
use crate::routing::forward::placement::{
    GroupSurvey, NodeSurvey, PlacementReply, PlacementRequest,
};
use crate::routing::forward::{Reply, Request};
use crate::routing::route::Route;
use crate::{observe::node_reports, platform, raft::codec};

const DEFAULT_REPLICAS: u32 = 3;
const DEFAULT_DEAD_AFTER_SECONDS: u32 = 900;
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// How long a node must respond after a silence before it gets replicas.
const RECOVERY: Duration = Duration::from_secs(30);
/// Other steps take precedence for this long after a backlog has prevented a dissolution.
const BACKLOG_PAUSE: Duration = Duration::from_secs(30);
/// After a longer gap between surveys, another node has led, and all timers start again.
const GAP_MAX: Duration = Duration::from_secs(10);
/// Cooldown before a replica may move back for balance, in milliseconds.
const QUIET_MS: u64 = 600_000;
/// How long a disk may take to show the space that a move has freed, in milliseconds.
const RELIEF_MS: u64 = 60_000;
/// The time constant of the average of a group's traffic, in seconds.
const TRAFFIC_SECONDS: f64 = 60.0;
/// Cache lifetime of a group's byte count, per queue in the group.
const COUNT_REST: Duration = Duration::from_micros(50);

/// The state that the controller keeps between surveys.
#[derive(Default)]
pub(super) struct Observer {
    surveyed_at: Option<Instant>,
    /// When the deliveries between groups last failed to drain.
    pub(super) backlog_at: Option<Instant>,
    nodes: BTreeMap<u64, NodeRecord>,
    /// The groups whose leaders responded to the last survey, each with its leader and its report.
    groups: BTreeMap<GroupId, (u64, GroupSurvey)>,
    /// The moving average of each group's traffic.
    bytes_per_second: BTreeMap<GroupId, f64>,
}

/// A member, and how it has responded to the surveys.
struct NodeRecord {
    member: Member,
    /// Its last response, which is kept while it is silent.
    last: Option<NodeSurvey>,
    /// When it began to miss surveys; `None` if it responded to the last one.
    silent_since: Option<Instant>,
    /// When it last responded again after a silence of at least [`SILENT_AFTER`].
    returned_at: Option<Instant>,
}

impl NodeRecord {
    fn new(member: Member) -> Self {
        Self {
            member,
            last: None,
            silent_since: None,
            returned_at: None,
        }
    }

    /// Records the node's response to a survey, or with `None` that there was none.
    fn note(&mut self, survey: Option<NodeSurvey>) {
        if survey.is_none() {
            self.silent_since.get_or_insert_with(Instant::now);
            return;
        }

        self.last = survey;
        if let Some(since) = self.silent_since.take()
            && since.elapsed() >= SILENT_AFTER
        {
            self.returned_at = Some(Instant::now());
        }
    }

    fn health(&self, dead_after: Duration) -> NodeHealth {
        if let Some(since) = self.silent_since {
            let silence = since.elapsed();
            return if silence >= dead_after {
                NodeHealth::Dead
            } else if silence >= SILENT_AFTER || self.last.is_none() {
                NodeHealth::Silent
            } else {
                // After a few missed surveys it still counts as responding, but gets no replicas.
                NodeHealth::Recovering
            };
        }

        let probation = RECOVERY.min(dead_after);
        if self.returned_at.is_some_and(|at| at.elapsed() < probation) {
            NodeHealth::Recovering
        } else {
            NodeHealth::Up
        }
    }

    /// The node as the policy and the plan see it. `entry` is its entry in the layout.
    fn planned(&self, node: u64, entry: &NodeEntry, dead_after: Duration) -> PlannedNode {
        PlannedNode {
            node,
            address: self.member.address.clone(),
            zone: entry.zone.clone(),
            health: self.health(dead_after),
            draining: entry.draining,
            disk: self
                .last
                .as_ref()
                .map(|survey| survey.disk)
                .unwrap_or_default(),
        }
    }
}

impl Observer {
    pub(super) fn member(&self, node: u64) -> &Member {
        &self.nodes[&node].member
    }

    /// Surveys the committed members. Updates their entries in `layout`, and its number of groups
    /// if that is automatic.
    pub(super) async fn refresh(&mut self, node: &Node, layout: &mut Layout) -> Result<(), Fault> {
        let (_, stored) = node.meta().applier().ask(|applier| Ok(applier.state()))?;
        let members: Vec<_> = stored.membership().nodes().collect();
        let surveys = join_all(members.iter().map(|(number, _)| ask(node, **number))).await;

        let gap = self.surveyed_at.map_or(Duration::MAX, |at| at.elapsed());
        if gap > GAP_MAX {
            *self = Self::default();
        }
        self.surveyed_at = Some(Instant::now());

        // Rebuild the records, so that removed members and leaderless groups disappear.
        let mut previous_nodes = std::mem::take(&mut self.nodes);
        let previous_groups = std::mem::take(&mut self.groups);
        for ((&number, member), survey) in members.into_iter().zip(surveys) {
            if let Some(survey) = &survey {
                self.note_led_groups(number, survey);
            }

            // Another member with the same number does not inherit the record.
            let mut record = match previous_nodes.remove(&number) {
                Some(record) if record.member == *member => record,
                _ => NodeRecord::new(member.clone()),
            };
            record.note(survey);
            self.nodes.insert(number, record);
        }
        self.average_traffic(&previous_groups, gap);

        let has_shrunk = layout
            .nodes
            .keys()
            .any(|number| !self.nodes.contains_key(number));
        self.update_entries(layout);
        if has_shrunk {
            self.shrink_groups(layout);
        }
        self.size_groups(layout);
        Ok(())
    }

    /// Records the groups that node `leader` claims to lead. Of two claims, the later term wins.
    fn note_led_groups(&mut self, leader: u64, survey: &NodeSurvey) {
        for (id, group) in &survey.led {
            let rival = self.groups.get(id);
            if rival.is_none_or(|(_, rival)| rival.term < group.term) {
                self.groups.insert(*id, (leader, group.clone()));
            }
        }
    }

    /// Adds the bytes written since the `previous` survey, `gap` ago, to each group's average.
    fn average_traffic(&mut self, previous: &BTreeMap<GroupId, (u64, GroupSurvey)>, gap: Duration) {
        for (id, (_, current)) in &self.groups {
            // Each node counts the bytes for itself, so only counts of one term are comparable.
            if let Some((_, previous)) = previous.get(id)
                && previous.term == current.term
            {
                let written = current.written.saturating_sub(previous.written);
                let rate = self.bytes_per_second.entry(*id).or_default();
                *rate *= (-gap.as_secs_f64() / TRAFFIC_SECONDS).exp();
                *rate += written as f64 / TRAFFIC_SECONDS;
            }
        }
    }

    /// Gives `layout` one entry for each member. A new incarnation of a node gets a fresh one.
    fn update_entries(&self, layout: &mut Layout) {
        layout
            .nodes
            .retain(|number, _| self.nodes.contains_key(number));
        for (number, record) in &self.nodes {
            let incarnation = record.member.incarnation.to_string();
            let entry = layout.nodes.entry(*number).or_default();
            if entry.incarnation != incarnation {
                *entry = NodeEntry {
                    incarnation,
                    ..NodeEntry::default()
                };
            }
            if let Some(survey) = &record.last {
                entry.zone.clone_from(&survey.zone);
            }
            layout.last_node = layout.last_node.max(*number);
        }
    }

    /// Raises an automatic number of groups to what the nodes can lead.
    pub(super) fn size_groups(&self, layout: &mut Layout) {
        let groups = self.capacity(layout);
        if let Some(balancing) = &mut layout.balancing
            && layout.is_automatic
        {
            balancing.groups = balancing.groups.max(groups);
        }
    }

    /// Lowers an automatic number of groups once the nodes can lead only half of them. The margin
    /// keeps the replacement of a node from moving topics and queues.
    fn shrink_groups(&self, layout: &mut Layout) {
        let groups = self.capacity(layout);
        if let Some(balancing) = &mut layout.balancing
            && layout.is_automatic
            && (1..=balancing.groups / 2).contains(&groups)
            && self
                .nodes
                .values()
                .all(|record| record.silent_since.is_none())
        {
            balancing.groups = groups;
        }
    }

    /// The number of groups that the nodes can lead, without those that are silent or draining.
    fn capacity(&self, layout: &Layout) -> u32 {
        let staying = self.nodes.iter().filter(|(number, record)| {
            record.silent_since.is_none() && !layout.nodes[number].draining
        });
        staying
            .filter_map(|(_, record)| record.last.as_ref())
            .map(|survey| survey.groups_led)
            .sum::<u32>()
            .min(limit::DATA_GROUPS_MAX)
    }

    /// The policy's input, from the last survey and `layout`.
    pub(super) fn state(&self, node: &Node, layout: &Layout) -> State {
        // While balancing is off, a plan shows what the default settings would do.
        let open_groups = node.data_routes().len() as u32;
        let settings = layout.balancing.unwrap_or(Balancing {
            replicas: DEFAULT_REPLICAS,
            groups: open_groups.max(self.capacity(layout)),
            dead_after_seconds: DEFAULT_DEAD_AFTER_SECONDS,
            paused: false,
            copy_mib_per_second: 0,
        });

        let dead_after = Duration::from_secs(settings.dead_after_seconds.into());
        let nodes = self.nodes.iter().map(|(&number, record)| {
            (
                number,
                record.planned(number, &layout.nodes[&number], dead_after),
            )
        });
        let now = node.meta().now();

        // A group that is still forming is in the layout, but has no open route yet.
        let routes = node.routes();
        let ids = routes
            .iter()
            .map(|route| route.id())
            .chain(layout.replicas.keys().copied());
        let last_group = ids.clone().chain(layout.dissolved.last().copied()).max();

        let health = node.health(&node.statuses());
        State {
            settings,
            sick: health
                .nodes()
                .filter(|member| is_sick(&health, *member))
                .collect(),
            nodes: nodes.collect(),
            groups: ids
                .map(|id| (id, self.group(&health, id, layout)))
                .collect(),
            vacated: vacated_within(layout, now, QUIET_MS).collect(),
            relieved: vacated_within(layout, now, RELIEF_MS)
                .map(|(_, node)| node)
                .collect(),
            is_forming: layout.forming.is_some(),
            retiring: layout.retiring,
            is_emptied: self.may_dissolve_retiring_group(node, layout),
            was_replicated: node.catalog().recovery.was_replicated,
            last_group: last_group.map_or(0, |id| id.0),
        }
    }

    /// Whether a retiring group has no topics or queues left, and no backlog of deliveries has
    /// recently prevented its dissolution.
    fn may_dissolve_retiring_group(&self, node: &Node, layout: &Layout) -> bool {
        let Some(retiring) = layout.retiring else {
            return false;
        };
        let is_empty = node.catalog().placement.load(retiring) == 0;
        is_empty
            && self
                .backlog_at
                .is_none_or(|at| at.elapsed() >= BACKLOG_PAUSE)
    }

    /// The state of a group, as its leader reported it. Without a report, its members are assumed
    /// to be those in the layout, or else all nodes.
    fn group(&self, health: &Health, id: GroupId, layout: &Layout) -> GroupState {
        let assigned = layout.replicas.get(&id).cloned();
        let Some((leader, survey)) = self.groups.get(&id).cloned() else {
            let nodes = assigned.unwrap_or_else(|| self.nodes.keys().copied().collect());
            return GroupState {
                voters: nodes.clone(),
                members: nodes.clone(),
                nodes,
                ..GroupState::default()
            };
        };

        let with_unfit_reason = |voter: &u64| {
            let obstacle = health.replica(id, *voter).lead_obstacle()?;
            Some((*voter, obstacle.condition))
        };
        GroupState {
            nodes: assigned.unwrap_or_else(|| survey.members.clone()),
            unfit: survey.voters.iter().filter_map(with_unfit_reason).collect(),
            voters: survey.voters,
            members: survey.members,
            leader: Some(leader),
            is_pinned: survey.is_pinned,
            bytes: survey.bytes,
            bytes_per_second: self
                .bytes_per_second
                .get(&id)
                .map_or(0, |rate| *rate as u64),
        }
    }
}

/// Whether a new replica on `member` would not help its group, although the node runs.
fn is_sick(health: &Health, member: u64) -> bool {
    let symptom = health.node(member).write_obstacle();
    symptom.is_some_and(|symptom| symptom.condition.is_sickness())
}

/// The replicas that moves and cancellations have taken from their nodes in the last `ms`
/// milliseconds, by group and node.
fn vacated_within(
    layout: &Layout,
    now: Timestamp,
    ms: u64,
) -> impl Iterator<Item = (GroupId, u64)> {
    let recent_moves = layout.history.iter().filter(move |(at, step)| {
        now.since(*at) < ms
            && matches!(
                step.action,
                StepAction::MoveReplica | StepAction::CancelMove
            )
    });
    recent_moves.flat_map(|(_, step)| step.from.iter().map(|node| (GroupId(step.group), *node)))
}

/// Surveys one member, which may be this node. Returns `None` if it does not respond.
async fn ask(node: &Node, member: u64) -> Option<NodeSurvey> {
    if member == node.options().node {
        return Some(survey(node).await);
    }
    match node_reports::ask(node, member, &Request::Placement(PlacementRequest::Survey)).await? {
        Reply::Placement(PlacementReply::Survey(survey)) => Some(survey),
        _ => None,
    }
}

/// This node's response to a survey.
pub(crate) async fn survey(node: &Node) -> NodeSurvey {
    let mut led = BTreeMap::new();
    for route in node.possible_routes() {
        let Some(group) = route.replica().filter(|replica| replica.is_leader()) else {
            continue;
        };
        let metrics = group.raft().metrics().borrow_watched().clone();

        // Until it has committed in its own term, a leader's committed membership can be outdated,
        // or empty in a new group.
        if metrics
            .last_applied
            .is_none_or(|position| codec::to_log(&position).term < metrics.current_term)
        {
            continue;
        }

        // A node is a member while either the committed or the latest membership names it. The
        // learners of group 0 are left out, since every node observes that group.
        let committed = metrics.committed_membership_config.membership();
        let mut members = BTreeSet::new();
        for membership in [committed, metrics.membership_config.membership()] {
            members.extend(membership.voter_ids());
            if route.id() != GroupId::CATALOG {
                members.extend(membership.non_write_voter_ids());
            }
        }

        let bytes = stored_bytes(node, route).await;
        let survey = GroupSurvey {
            term: metrics.current_term,
            voters: committed.voter_ids().collect(),
            members,
            is_pinned: group.is_wished(),
            bytes,
            written: *route.view.applied_bytes.borrow(),
        };
        led.insert(route.id(), survey);
    }

    NodeSurvey {
        zone: node.options().zone.clone(),
        groups_led: node.options().groups_led,
        disk: node.disk(),
        led,
    }
}

/// The logical size, which is nearly the same on every replica, unlike the space on disk.
async fn stored_bytes(node: &Node, route: &Arc<Route>) -> u64 {
    let log = Arc::clone(node.log());
    let route = Arc::clone(route);
    let counted = platform::blocking(move || {
        let mut cached = route.size.lock();
        if let Some((bytes, _)) = cached.filter(|(_, until)| Instant::now() < *until) {
            return bytes;
        }

        let mut bytes = route.view.kept_bytes.load(Ordering::Relaxed);
        let mut queues = 0;
        route.view.stats.each(|resource, values| {
            if let (StatsKey::Queue(_), Some(queue)) = (resource, QueueStats::read(values)) {
                bytes += queue.state.bytes;
                queues += 1;
            }
        });

        // The statistics lack rewind history, parked events and outboxes.
        if let Some(group) = route.replica() {
            let tables = group.applier().tables();
            let spilled_bytes = tables.spilled_totals().bytes;
            bytes = bytes.max(tables.referred_bytes() + spilled_bytes);

            // Queues share payloads, so cap the sum at the stored bytes, doubled for table rows.
            let log_bytes: u64 = log.segments().iter().map(|segment| segment.bytes).sum();
            bytes = bytes.min(2 * (log_bytes + spilled_bytes));
        }
        *cached = Some((bytes, Instant::now() + COUNT_REST * queues));
        bytes
    });
    counted.await.unwrap_or(0)
}

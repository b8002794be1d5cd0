//! Surveys the nodes, and derives the policy's input from their responses over time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use millrace_model::admin::health::Health;
use millrace_model::admin::layout::{
    Balancing, Layout, NodeEntry, NodeHealth, PlannedNode, StepAction,
};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Figures as _, QueueFigures};
use millrace_model::{Fault, GroupId, limit};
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

#[derive(Default)]
pub(super) struct Observer {
    surveyed_at: Option<Instant>,
    /// When the deliveries between groups last failed to drain.
    pub(super) backlog_at: Option<Instant>,
    nodes: BTreeMap<u64, NodeRecord>,
    /// The groups whose leaders responded to the last survey.
    groups: BTreeMap<GroupId, (u64, GroupSurvey)>,
    bytes_per_second: BTreeMap<GroupId, f64>,
}

struct NodeRecord {
    member: Member,
    last: Option<NodeSurvey>,
    silent_since: Option<Instant>,
    returned_at: Option<Instant>,
}

impl NodeRecord {
    fn note(&mut self, survey: Option<NodeSurvey>) {
        if survey.is_none() {
            self.silent_since.get_or_insert_with(Instant::now);
            return;
        }
        self.last = survey;
        if self
            .silent_since
            .take()
            .is_some_and(|it| it.elapsed() >= SILENT_AFTER)
        {
            self.returned_at = Some(Instant::now());
        }
    }

    fn health(&self, dead_after: Duration) -> NodeHealth {
        match self.silent_since.map(|it| it.elapsed()) {
            Some(silence) if silence >= dead_after => NodeHealth::Dead,
            Some(silence) if silence >= SILENT_AFTER || self.last.is_none() => NodeHealth::Silent,
            Some(_) => NodeHealth::Recovering,
            None if self
                .returned_at
                .is_some_and(|it| it.elapsed() < RECOVERY.min(dead_after)) =>
            {
                NodeHealth::Recovering
            }
            None => NodeHealth::Up,
        }
    }
}

impl Observer {
    pub(super) fn member(&self, node: u64) -> &Member {
        &self.nodes[&node].member
    }

    /// Surveys the committed members, and updates their entries in `layout`.
    pub(super) async fn refresh(&mut self, node: &Node, layout: &mut Layout) -> Result<(), Fault> {
        let (_, stored) = node.meta().applier().ask(|applier| Ok(applier.state()))?;
        let members: Vec<_> = stored.membership().nodes().collect();
        let surveys = join_all(members.iter().map(|(number, _)| ask(node, **number))).await;
        let gap = self.surveyed_at.map_or(Duration::MAX, |it| it.elapsed());
        if gap > GAP_MAX {
            *self = Self::default();
        }
        self.surveyed_at = Some(Instant::now());
        let (mut records, before) = (
            std::mem::take(&mut self.nodes),
            std::mem::take(&mut self.groups),
        );
        for ((number, member), survey) in members.into_iter().zip(surveys) {
            for (id, group) in survey.iter().flat_map(|it| &it.led) {
                if self
                    .groups
                    .get(id)
                    .is_none_or(|(_, other)| other.term < group.term)
                {
                    self.groups.insert(*id, (*number, group.clone()));
                }
            }
            let record = records.remove(number).filter(|it| it.member == *member);
            let mut record = record.unwrap_or_else(|| NodeRecord {
                member: member.clone(),
                last: None,
                silent_since: None,
                returned_at: None,
            });
            record.note(survey);
            self.nodes.insert(*number, record);
        }
        for (id, (_, now)) in &self.groups {
            if let Some((_, before)) = before.get(id).filter(|(_, it)| it.term == now.term) {
                let rate = self.bytes_per_second.entry(*id).or_default();
                *rate *= (-gap.as_secs_f64() / TRAFFIC_SECONDS).exp();
                *rate += now.written.saturating_sub(before.written) as f64 / TRAFFIC_SECONDS;
            }
        }
        let has_shrunk = layout.nodes.keys().any(|it| !self.nodes.contains_key(it));
        self.update_entries(layout);
        if has_shrunk {
            self.shrink_groups(layout);
        }
        self.size_groups(layout);
        Ok(())
    }

    fn update_entries(&self, layout: &mut Layout) {
        layout.nodes.retain(|it, _| self.nodes.contains_key(it));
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
            && self.nodes.values().all(|it| it.silent_since.is_none())
        {
            balancing.groups = groups;
        }
    }

    fn capacity(&self, layout: &Layout) -> u32 {
        let staying = self
            .nodes
            .iter()
            .filter(|(number, it)| it.silent_since.is_none() && !layout.nodes[number].draining);
        staying
            .filter_map(|(_, it)| it.last.as_ref())
            .map(|it| it.groups_led)
            .sum::<u32>()
            .min(limit::DATA_GROUPS_MAX)
    }

    pub(super) fn state(&self, node: &Node, layout: &Layout) -> State {
        let open = node.data_routes().len() as u32;
        let settings = layout.balancing.unwrap_or(Balancing {
            replicas: DEFAULT_REPLICAS,
            groups: open.max(self.capacity(layout)),
            dead_after_seconds: DEFAULT_DEAD_AFTER_SECONDS,
            paused: false,
            copy_mib_per_second: 0,
        });
        let dead_after = Duration::from_secs(settings.dead_after_seconds.into());
        let planned = |(number, record): (&u64, &NodeRecord)| {
            let entry = &layout.nodes[number];
            let planned = PlannedNode {
                node: *number,
                address: record.member.address.clone(),
                zone: entry.zone.clone(),
                health: record.health(dead_after),
                draining: entry.draining,
                disk: record.last.as_ref().map(|it| it.disk).unwrap_or_default(),
            };
            (*number, planned)
        };
        let now = node.meta().now();
        let left_within = |ms: u64| {
            let recent = layout.history.iter().filter(move |(at, it)| {
                now.since(*at) < ms
                    && matches!(it.action, StepAction::MoveReplica | StepAction::CancelMove)
            });
            recent.flat_map(|(_, step)| step.from.iter().map(|it| (GroupId(step.group), *it)))
        };
        let routes = node.routes();
        let ids = routes
            .iter()
            .map(|it| it.id())
            .chain(layout.replicas.keys().copied());
        let last = ids.clone().chain(layout.dissolved.last().copied()).max();
        let health = node.health(&node.statuses());
        let is_sick = |member: &u64| {
            let obstacle = health.node(*member).write_obstacle();
            obstacle.is_some_and(|symptom| symptom.condition.is_sickness())
        };
        State {
            settings,
            sick: health.nodes().filter(is_sick).collect(),
            nodes: self.nodes.iter().map(planned).collect(),
            groups: ids
                .map(|id| (id, self.group(&health, id, layout)))
                .collect(),
            vacated: left_within(QUIET_MS).collect(),
            relieved: left_within(RELIEF_MS).map(|(_, node)| node).collect(),
            is_forming: layout.forming.is_some(),
            retiring: layout.retiring,
            is_emptied: layout
                .retiring
                .is_some_and(|it| node.catalog().placement.load(it) == 0)
                && self
                    .backlog_at
                    .is_none_or(|it| it.elapsed() >= BACKLOG_PAUSE),
            was_replicated: node.catalog().recovery.was_replicated,
            last_group: last.map_or(0, |it| it.0),
        }
    }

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
        let judged = |voter: &u64| {
            let obstacle = health.replica(id, *voter).lead_obstacle()?;
            Some((*voter, obstacle.condition))
        };
        GroupState {
            nodes: assigned.unwrap_or_else(|| survey.members.clone()),
            unfit: survey.voters.iter().filter_map(judged).collect(),
            voters: survey.voters,
            members: survey.members,
            leader: Some(leader),
            is_pinned: survey.is_pinned,
            bytes: survey.bytes,
            bytes_per_second: self.bytes_per_second.get(&id).map_or(0, |it| *it as u64),
        }
    }
}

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
        let Some(group) = route.replica().filter(|it| it.is_leader()) else {
            continue;
        };
        let metrics = group.raft().metrics().borrow_watched().clone();
        // Until it has committed in its own term, a leader's committed membership can be outdated,
        // or empty in a new group.
        if metrics
            .last_applied
            .is_none_or(|it| codec::to_log(&it).term < metrics.current_term)
        {
            continue;
        }
        let committed = metrics.committed_membership_config.membership();
        let mut members = BTreeSet::new();
        for membership in [committed, metrics.membership_config.membership()] {
            members.extend(membership.voter_ids());
            members.extend(
                membership
                    .non_write_voter_ids()
                    .filter(|_| route.id() != GroupId::CATALOG),
            );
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
        let mut cached = route.size.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((bytes, _)) = cached.filter(|(_, until)| Instant::now() < *until) {
            return bytes;
        }
        let (mut bytes, mut queues) = (route.view.kept_bytes.load(Ordering::Relaxed), 0);
        route.view.board.each(|resource, values| {
            if let (StatsKey::Queue(_), Some(queue)) = (resource, QueueFigures::read(values)) {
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

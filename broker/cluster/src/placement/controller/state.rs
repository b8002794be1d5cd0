//! The input of the placement policy.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::GroupId;
use millrace_model::admin::health::Condition;
use millrace_model::admin::layout::{
    Balancing, Disk, NodeHealth, PlacementStep, PlannedNode, StepAction,
};

/// A disk is low with less free space than this, or than 15 % of a smaller disk.
const RESERVE_BYTES_MAX: u64 = 16 << 30;
/// Below these totals of all groups, bytes and traffic count for less than the number of replicas.
const BYTES_MIN: u64 = 256 << 20;
const BYTES_PER_SECOND_MIN: u64 = 4 << 20;

/// The cluster as the last survey found it.
#[derive(Clone, Debug)]
pub(super) struct State {
    pub(super) settings: Balancing,
    pub(super) nodes: BTreeMap<u64, PlannedNode>,
    pub(super) groups: BTreeMap<GroupId, GroupState>,
    /// The running nodes on which a new replica would not help its group.
    pub(super) sick: BTreeSet<u64>,
    /// The replicas that moved away recently, by group and node.
    pub(super) vacated: BTreeSet<(GroupId, u64)>,
    /// Nodes whose disks may not yet show the space that a move has freed.
    pub(super) relieved: BTreeSet<u64>,
    /// Whether the newest group was created, but has not had a leader yet.
    pub(super) is_forming: bool,
    /// The group that is being emptied, to be dissolved.
    pub(super) retiring: Option<GroupId>,
    /// Whether the retiring group has no topics or queues left.
    pub(super) is_emptied: bool,
    /// The highest number that any group has had.
    pub(super) last_group: u32,
    /// Whether the cluster was restored from one with several nodes.
    pub(super) was_replicated: bool,
}

/// A group's intended replicas (`nodes`) and its actual ones (`voters` and `members`).
#[derive(Clone, Debug, Default)]
pub(super) struct GroupState {
    /// The voters in the layout.
    pub(super) nodes: BTreeSet<u64>,
    /// The committed voters.
    pub(super) voters: BTreeSet<u64>,
    /// Voters and learners, without the observers of group 0.
    pub(super) members: BTreeSet<u64>,
    /// `None` if no leader responded to the survey.
    pub(super) leader: Option<u64>,
    /// Whether an operator has recently chosen its leader.
    pub(super) is_pinned: bool,
    /// The voters that should not lead it.
    pub(super) unfit: BTreeMap<u64, Condition>,
    pub(super) bytes: u64,
    pub(super) bytes_per_second: u64,
}

impl GroupState {
    /// Whether its leader reports other replicas than the layout has.
    pub(super) fn is_moving(&self) -> bool {
        self.leader.is_some() && (self.nodes != self.voters || self.nodes != self.members)
    }

    /// Whether it has a leader, and exactly the replicas that the layout has.
    pub(super) fn is_settled(&self) -> bool {
        self.leader.is_some() && !self.is_moving()
    }
}

/// The free space below which a disk counts as low.
pub(super) fn reserve(disk: Disk) -> u64 {
    (disk.size / 100 * 15).min(RESERVE_BYTES_MAX)
}

pub(super) fn is_low(disk: Disk) -> bool {
    disk.free < reserve(disk)
}

/// The share of `part` in `total`.
fn millionths(part: u64, total: u64) -> u64 {
    (u128::from(part) * 1_000_000 / u128::from(total)) as u64
}

pub(super) fn step(
    action: StepAction,
    group: GroupId,
    from: &[u64],
    to: &[u64],
    reason: impl Into<String>,
) -> PlacementStep {
    PlacementStep {
        action,
        group: group.0,
        from: from.to_vec(),
        to: to.to_vec(),
        reason: reason.into(),
    }
}

impl State {
    pub(super) fn data_groups(&self) -> impl Iterator<Item = (GroupId, &GroupState)> {
        self.groups
            .range(GroupId::DATA..)
            .map(|(id, group)| (*id, group))
    }

    /// The number of groups that are changing their replicas.
    pub(super) fn moves(&self) -> usize {
        self.groups
            .values()
            .filter(|group| group.is_moving())
            .count()
    }

    /// The health of a node. One that is no member counts as dead.
    pub(super) fn health(&self, node: u64) -> NodeHealth {
        self.nodes
            .get(&node)
            .map_or(NodeHealth::Dead, |planned| planned.health)
    }

    pub(super) fn responds(&self, node: u64) -> bool {
        matches!(self.health(node), NodeHealth::Up | NodeHealth::Recovering)
    }

    /// Whether a node is up, and healthy enough to get a replica.
    pub(super) fn is_usable(&self, node: u64) -> bool {
        self.health(node) == NodeHealth::Up && !self.sick.contains(&node)
    }

    pub(super) fn is_draining(&self, node: u64) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|planned| planned.draining)
    }

    /// Whether a node is low on disk space.
    pub(super) fn is_low(&self, node: u64) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|planned| is_low(planned.disk))
    }

    /// Whether so many nodes are silent that the controller itself may be cut off.
    pub(super) fn is_isolated(&self) -> bool {
        let responding = self
            .nodes
            .keys()
            .filter(|node| self.responds(**node))
            .count();
        responding * 2 <= self.nodes.len()
    }

    /// The number of replicas that `group` should have. Dead nodes count, so that failures never
    /// lower it.
    pub(super) fn wanted_replicas(&self, group: GroupId) -> usize {
        let staying = self.nodes.values().filter(|node| !node.draining).count();
        let configured = match group {
            GroupId::CATALOG if staying >= 5 => 5,
            GroupId::CATALOG => 3,
            _ => self.settings.replicas as usize,
        };
        staying.clamp(1, configured)
    }

    pub(super) fn zone(&self, node: u64) -> Option<&str> {
        self.nodes.get(&node)?.zone.as_deref()
    }

    /// The number of `replicas`, other than `except`, in the zone of `node`.
    pub(super) fn in_zone(
        &self,
        replicas: &BTreeSet<u64>,
        node: u64,
        except: Option<u64>,
    ) -> usize {
        let zone = self.zone(node);
        replicas
            .iter()
            .filter(|replica| Some(**replica) != except && self.zone(**replica) == zone)
            .count()
    }

    /// The free space of a node once the replicas on their way to it have arrived.
    pub(super) fn free(&self, node: &PlannedNode) -> u64 {
        let arriving = self
            .groups
            .values()
            .filter(|group| group.nodes.contains(&node.node) && !group.voters.contains(&node.node));
        node.disk
            .free
            .saturating_sub(arriving.map(|group| group.bytes).sum())
    }

    /// The cost of one replica of each data group: the sum of its shares of the group count, the
    /// bytes and the traffic, in millionths. A single measure ensures that no move undoes another.
    pub(super) fn weights(&self) -> BTreeMap<GroupId, u64> {
        let groups = || self.data_groups().map(|(_, group)| group);
        let count = groups().count() as u64;
        let total_bytes: u64 = groups().map(|group| group.bytes).sum();
        let total_traffic: u64 = groups().map(|group| group.bytes_per_second).sum();

        let mut weights = BTreeMap::new();
        for (id, group) in self.data_groups() {
            let weight = millionths(1, count)
                + millionths(group.bytes, total_bytes.max(BYTES_MIN))
                + millionths(
                    group.bytes_per_second,
                    total_traffic.max(BYTES_PER_SECOND_MIN),
                );
            weights.insert(id, weight);
        }
        weights
    }

    /// Predicts the state right after `step` has started.
    pub(super) fn start(&mut self, step: &PlacementStep) {
        let id = GroupId(step.group);
        self.last_group = self.last_group.max(id.0);

        let group = self.groups.entry(id).or_default();
        match step.action {
            StepAction::TransferLeader => group.leader = step.to.first().copied(),
            StepAction::RetireGroup => self.retiring = Some(id),
            StepAction::KeepGroup => self.retiring = None,
            StepAction::DissolveGroup => {
                self.groups.remove(&id);
                self.retiring.take_if(|retiring| *retiring == id);
            }
            StepAction::RemoveNode => self.nodes.retain(|node, _| !step.from.contains(node)),
            _ => {
                group.nodes.retain(|node| !step.from.contains(node));
                group.nodes.extend(&step.to);
                group.leader = group.leader.or(step.to.first().copied());
                self.vacated
                    .extend(step.from.iter().map(|node| (id, *node)));
            }
        }
    }

    /// Predicts the state after all moves in progress.
    pub(super) fn finish_moves(&mut self) {
        self.is_forming = false;
        self.is_emptied = true;
        self.relieved.clear();

        for group in self.groups.values_mut() {
            // The other reasons pass by themselves, or show in the node's health.
            group
                .unfit
                .retain(|_, unfit| unfit.is_sickness() || *unfit == Condition::MissesPeer);
        }

        for group in self.groups.values_mut().filter(|group| group.is_moving()) {
            // The old replicas free their space, and the new ones take it.
            for (number, node) in &mut self.nodes {
                let free = &mut node.disk.free;
                match (group.voters.contains(number), group.nodes.contains(number)) {
                    (true, false) => *free = free.saturating_add(group.bytes),
                    (false, true) => *free = free.saturating_sub(group.bytes),
                    _ => {}
                }
            }

            group.voters = group.nodes.clone();
            group.members = group.nodes.clone();
            let leader = group.leader.filter(|leader| group.nodes.contains(leader));
            group.leader = leader.or(group.nodes.first().copied());
        }
    }
}

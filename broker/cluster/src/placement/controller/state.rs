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
    pub(super) is_forming: bool,
    pub(super) retiring: Option<GroupId>,
    /// Whether the retiring group has no topics or queues left.
    pub(super) is_emptied: bool,
    /// The highest number that any group has had.
    pub(super) last_group: u32,
    /// Whether the cluster was restored from one with several nodes.
    pub(super) was_replicated: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct GroupState {
    /// The voters in the layout.
    pub(super) nodes: BTreeSet<u64>,
    pub(super) voters: BTreeSet<u64>,
    /// Voters and learners, without the observers of group 0.
    pub(super) members: BTreeSet<u64>,
    pub(super) leader: Option<u64>,
    pub(super) is_pinned: bool,
    /// The voters that should not lead it.
    pub(super) unfit: BTreeMap<u64, Condition>,
    pub(super) bytes: u64,
    pub(super) bytes_per_second: u64,
}

impl GroupState {
    pub(super) fn is_moving(&self) -> bool {
        self.leader.is_some() && (self.nodes != self.voters || self.nodes != self.members)
    }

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
        self.groups.range(GroupId::DATA..).map(|(id, it)| (*id, it))
    }

    pub(super) fn moves(&self) -> usize {
        self.groups.values().filter(|it| it.is_moving()).count()
    }

    pub(super) fn health(&self, node: u64) -> NodeHealth {
        self.nodes
            .get(&node)
            .map_or(NodeHealth::Dead, |it| it.health)
    }

    pub(super) fn responds(&self, node: u64) -> bool {
        matches!(self.health(node), NodeHealth::Up | NodeHealth::Recovering)
    }

    pub(super) fn is_usable(&self, node: u64) -> bool {
        self.health(node) == NodeHealth::Up && !self.sick.contains(&node)
    }

    pub(super) fn is_draining(&self, node: u64) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.draining)
    }

    pub(super) fn is_low(&self, node: u64) -> bool {
        self.nodes.get(&node).is_some_and(|it| is_low(it.disk))
    }

    /// Whether so many nodes are silent that the controller itself may be cut off.
    pub(super) fn is_isolated(&self) -> bool {
        self.nodes.keys().filter(|it| self.responds(**it)).count() * 2 <= self.nodes.len()
    }

    /// Dead nodes count, so that failures never lower the target.
    pub(super) fn wanted_replicas(&self, group: GroupId) -> usize {
        let staying = self.nodes.values().filter(|it| !it.draining).count();
        let most = match group {
            GroupId::CATALOG if staying >= 5 => 5,
            GroupId::CATALOG => 3,
            _ => self.settings.replicas as usize,
        };
        staying.clamp(1, most)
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
            .filter(|it| Some(**it) != except && self.zone(**it) == zone)
            .count()
    }

    /// The free space of a node once the replicas on their way to it have arrived.
    pub(super) fn free(&self, node: &PlannedNode) -> u64 {
        let arriving = self
            .groups
            .values()
            .filter(|it| it.nodes.contains(&node.node) && !it.voters.contains(&node.node));
        node.disk
            .free
            .saturating_sub(arriving.map(|it| it.bytes).sum())
    }

    /// The cost of one replica of each data group: the sum of its shares of the group count, the
    /// bytes and the traffic, in millionths. A single measure ensures that no move undoes another.
    pub(super) fn weights(&self) -> BTreeMap<GroupId, u64> {
        let total =
            |of: fn(&GroupState) -> u64| self.data_groups().map(|(_, it)| of(it)).sum::<u64>();
        let (count, bytes) = (total(|_| 1), total(|it| it.bytes).max(BYTES_MIN));
        let traffic = total(|it| it.bytes_per_second).max(BYTES_PER_SECOND_MIN);
        let share = |part: u64, all: u64| (u128::from(part) * 1_000_000 / u128::from(all)) as u64;
        let weight = |it: &GroupState| {
            share(1, count) + share(it.bytes, bytes) + share(it.bytes_per_second, traffic)
        };
        self.data_groups()
            .map(|(id, it)| (id, weight(it)))
            .collect()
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
                self.retiring.take_if(|it| *it == id);
            }
            StepAction::RemoveNode => self.nodes.retain(|it, _| !step.from.contains(it)),
            _ => {
                group.nodes.retain(|it| !step.from.contains(it));
                group.nodes.extend(&step.to);
                group.leader = group.leader.or(step.to.first().copied());
                self.vacated.extend(step.from.iter().map(|it| (id, *it)));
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
        for group in self.groups.values_mut().filter(|it| it.is_moving()) {
            for (number, node) in &mut self.nodes {
                let free = &mut node.disk.free;
                match (group.voters.contains(number), group.nodes.contains(number)) {
                    (true, false) => *free = free.saturating_add(group.bytes),
                    (false, true) => *free = free.saturating_sub(group.bytes),
                    _ => {}
                }
            }
            (group.voters, group.members) = (group.nodes.clone(), group.nodes.clone());
            let leader = group.leader.filter(|it| group.nodes.contains(it));
            group.leader = leader.or(group.nodes.first().copied());
        }
    }
}

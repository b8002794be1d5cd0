//! Chooses the controller's next step: a pure function of the cluster's state.
//!
//! The goals are ordered by priority, and no step harms an earlier one. Each step strictly improves
//! its own goal, so a stable cluster eventually needs no more steps.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use millrace_model::GroupId;
use millrace_model::admin::layout::{NodeHealth, PlacementStep, StepAction};
use millrace_model::limit;

use super::leader_spread;
use super::retirement;
use super::state::{GroupState, State, reserve, step};

/// Maximum number of groups that copy data at the same time.
pub(super) const MOVES_MAX: usize = 2;
/// A required replica may use a disk's reserve, except for `1 / RESERVE_PARTS` of it.
const RESERVE_PARTS: u64 = 8;

/// The most important step that is possible, if any.
pub(super) fn next_step(state: &State) -> Option<PlacementStep> {
    if state.is_isolated() {
        // An operator has asked for this, and the groups have confirmed that it deletes nothing.
        return remove_node(state);
    }

    // These only finish what was started, so a pause does not stop them.
    if let Some(step) = cancel_move(state).or_else(|| remove_node(state)) {
        return Some(step);
    }
    if state.settings.paused || state.moves() >= MOVES_MAX {
        return None;
    }

    // Each goal is checked for all settled groups before the next one is.
    let policy = Policy::new(state);
    let goals = [
        Policy::restore_replicas,
        Policy::remove_surplus_replica,
        Policy::drain_node,
        Policy::spread_across_zones,
        Policy::relieve_disk,
    ];
    for goal in goals {
        let mut settled = state.groups.iter().filter(|(_, group)| group.is_settled());
        if let Some(step) = settled.find_map(|(id, group)| goal(&policy, *id, group)) {
            return Some(step);
        }
    }

    retirement::next_step(state)
        .or_else(|| policy.create_group())
        .or_else(|| policy.even_out())
        .or_else(|| leader_spread::next_step(state))
}

/// Cancels a move whose new replica cannot be completed, and keeps the old replicas.
fn cancel_move(state: &State) -> Option<PlacementStep> {
    let mut moving = state
        .groups
        .iter()
        .filter(|(_, group)| group.is_moving() && !group.voters.is_empty());
    moving.find_map(|(id, group)| {
        let joining: Vec<_> = group.nodes.difference(&group.voters).copied().collect();
        let reason = joining
            .iter()
            .find_map(|node| copy_problem(state, group, *node))?;
        let kept: Vec<_> = group.voters.difference(&group.nodes).copied().collect();
        Some(step(StepAction::CancelMove, *id, &joining, &kept, reason))
    })
}

/// Why `node` cannot finish its copy of `group`, if it cannot.
fn copy_problem(state: &State, group: &GroupState, node: u64) -> Option<String> {
    if !state.responds(node) {
        return Some(format!("node {node} does not respond"));
    }

    let disk = state.nodes[&node].disk;
    let is_nearly_full = disk.free < reserve(disk) / RESERVE_PARTS;
    (group.bytes > 0 && is_nearly_full).then(|| format!("the disk of node {node} is nearly full"))
}

/// Removes a draining node from the cluster once it has no replicas left.
fn remove_node(state: &State) -> Option<PlacementStep> {
    let node = *state
        .nodes
        .keys()
        .find(|&&node| state.is_draining(node) && has_no_replicas(state, node))?;
    let reason = format!("node {node} is drained");
    Some(step(
        StepAction::RemoveNode,
        GroupId::CATALOG,
        &[node],
        &[],
        reason,
    ))
}

/// Whether it is certain that no group has a replica on `node`, or is meant to get one.
fn has_no_replicas(state: &State, node: u64) -> bool {
    let newest_group = state.groups.keys().next_back();
    state.groups.iter().all(|(id, group)| {
        // Only a leader knows the members, but a group that is still forming has no data to lose.
        let is_forming = state.is_forming && Some(id) == newest_group;
        let is_certain = group.leader.is_some() || is_forming;
        is_certain && !group.nodes.contains(&node) && !group.members.contains(&node)
    })
}

/// The cluster's state, with the loads and the free space that are derived from it.
struct Policy<'a> {
    state: &'a State,
    /// The cost of one replica of each data group.
    weights: BTreeMap<GroupId, u64>,
    /// The sum of the weights of each node's replicas.
    loads: BTreeMap<u64, u64>,
    /// The nodes that may get replicas, least loaded first.
    targets: Vec<Target>,
}

/// A node that may get replicas, with the free space and the reserve of its disk in bytes.
struct Target {
    node: u64,
    free: u64,
    reserve: u64,
}

/// The reason why a replica needs a new node.
#[derive(Clone, Copy, PartialEq)]
enum MoveReason {
    /// For safety or for a drain: any node with space will do.
    Required,
    /// For balance: zone diversity must not drop, and the disk must keep twice its reserve.
    Optional,
    /// For a full disk: like `Optional`, but the replica may return to a node that it just left.
    Relief,
}

impl<'a> Policy<'a> {
    fn new(state: &'a State) -> Self {
        let weights = state.weights();
        let mut loads = BTreeMap::new();
        for (id, group) in state.data_groups() {
            for node in &group.nodes {
                *loads.entry(*node).or_default() += weights[&id];
            }
        }

        let mut targets: Vec<_> = state
            .nodes
            .values()
            .filter(|planned| state.is_usable(planned.node) && !planned.draining)
            .map(|planned| Target {
                node: planned.node,
                free: state.free(planned),
                reserve: reserve(planned.disk),
            })
            .collect();
        targets.sort_by_key(|target| loads.get(&target.node).copied());

        Self {
            state,
            weights,
            loads,
            targets,
        }
    }

    fn load(&self, node: u64) -> u64 {
        self.loads.get(&node).copied().unwrap_or(0)
    }

    /// The best node for a new replica of `group`, which replaces the one on `from`, if any. Among
    /// equally good nodes, the least loaded one wins.
    fn target(
        &self,
        id: GroupId,
        group: &GroupState,
        from: Option<u64>,
        need: MoveReason,
    ) -> Option<u64> {
        let mut candidates = self
            .targets
            .iter()
            .filter(|target| self.has_space(target, id, group, need))
            .map(|target| target.node)
            .filter(|node| !group.nodes.contains(node));
        let in_same_zone = |node: u64| self.state.in_zone(&group.nodes, node, from);
        let has_left = |node: u64| self.state.vacated.contains(&(id, node));

        if need == MoveReason::Required {
            return candidates
                .min_by_key(|&node| (in_same_zone(node), self.state.is_low(node), has_left(node)));
        }

        // Any other move must not leave more replicas in one zone than there are at its source.
        let in_source_zone = in_same_zone(from?);
        let keeps_diversity = |node: u64| in_same_zone(node) <= in_source_zone;
        if need == MoveReason::Relief {
            candidates
                .filter(|&node| keeps_diversity(node))
                .min_by_key(|&node| has_left(node))
        } else {
            candidates.find(|&node| keeps_diversity(node) && !has_left(node))
        }
    }

    /// Whether the disk of `target` can take a replica of `group`, and keep the margin that `need`
    /// calls for. Group 0 always fits.
    fn has_space(
        &self,
        target: &Target,
        id: GroupId,
        group: &GroupState,
        need: MoveReason,
    ) -> bool {
        // After a cancelled move, the same target needs more space than it had.
        let is_urgent =
            need == MoveReason::Required && !self.state.vacated.contains(&(id, target.node));
        let margin = if is_urgent {
            target.reserve / RESERVE_PARTS
        } else {
            target.reserve * 2
        };
        id == GroupId::CATALOG || target.free >= group.bytes + margin
    }

    /// Moves the replica on node `from` to the best target, if there is one.
    fn move_replica(
        &self,
        id: GroupId,
        group: &GroupState,
        from: u64,
        need: MoveReason,
        reason: String,
    ) -> Option<PlacementStep> {
        let to = self.target(id, group, Some(from), need)?;
        Some(step(StepAction::MoveReplica, id, &[from], &[to], reason))
    }

    fn is_healthy(&self, group: &GroupState) -> bool {
        group.nodes.iter().all(|node| self.state.is_usable(*node))
    }

    /// Adds a missing replica, or replaces one on a dead node.
    fn restore_replicas(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let count = group.nodes.len();
        let wanted = self.state.wanted_replicas(id);
        if count < wanted {
            let to = self.target(id, group, None, MoveReason::Required)?;
            let reason = format!("the group has {count} of {wanted} replicas");
            return Some(step(StepAction::AddReplica, id, &[], &[to], reason));
        }

        // With a surplus, the next goal removes the dead replica without a replacement.
        if count > wanted {
            return None;
        }

        let is_dead = |node: &u64| self.state.health(*node) == NodeHealth::Dead;
        let dead = group.nodes.iter().copied().find(is_dead)?;
        let reason = format!("node {dead} is dead");
        self.move_replica(id, group, dead, MoveReason::Required, reason)
    }

    /// Removes the least useful replica of a group that has too many.
    fn remove_surplus_replica(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let state = self.state;
        let count = group.nodes.len();
        let wanted = state.wanted_replicas(id);
        if count <= wanted {
            return None;
        }

        // The reasons to remove a replica, the strongest first.
        let worst = group.nodes.iter().copied().max_by_key(|&node| {
            (
                !state.responds(node),
                state.is_draining(node),
                state.sick.contains(&node),
                state.in_zone(&group.nodes, node, None),
                state.is_low(node),
                self.load(node),
                group.leader != Some(node),
            )
        })?;
        let reason = format!("the group has {count} replicas and needs {wanted}");
        Some(step(StepAction::RemoveReplica, id, &[worst], &[], reason))
    }

    /// Moves a replica away from a draining node.
    fn drain_node(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let state = self.state;
        let from = *group.nodes.iter().find(|&&node| state.is_draining(node))?;
        let reason = format!("node {from} is draining");
        let moved = self.move_replica(id, group, from, MoveReason::Required, reason.clone());
        if moved.is_some() || id != GroupId::CATALOG {
            return moved;
        }

        // Group 0 may want five voters only because dead nodes count. If those are the only
        // possible targets, it gives up the replica, since three voters are enough.
        let are_all_targets_dead = state
            .nodes
            .values()
            .filter(|planned| !planned.draining && !group.nodes.contains(&planned.node))
            .all(|planned| planned.health == NodeHealth::Dead);
        let staying_voters = group
            .nodes
            .iter()
            .filter(|&&node| state.responds(node) && !state.is_draining(node))
            .count();
        (are_all_targets_dead && staying_voters >= 3)
            .then(|| step(StepAction::RemoveReplica, id, &[from], &[], reason))
    }

    /// Moves a replica from the zone with the most replicas of a healthy group to one with fewer.
    fn spread_across_zones(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let others_in_zone = |node| self.state.in_zone(&group.nodes, node, Some(node));
        let from = group
            .nodes
            .iter()
            .copied()
            .max_by_key(|&node| (others_in_zone(node), self.load(node)))?;
        let others_at_source = others_in_zone(from);
        if others_at_source == 0 || !self.is_healthy(group) {
            return None;
        }

        let reason = format!("node {from} shares its zone with another replica");
        let step = self.move_replica(id, group, from, MoveReason::Required, reason)?;
        let others_at_target = self.state.in_zone(&group.nodes, step.to[0], Some(from));
        (others_at_target < others_at_source).then_some(step)
    }

    /// Moves a replica away from a node that is low on disk space.
    fn relieve_disk(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let state = self.state;
        group.nodes.iter().find_map(|&from| {
            if !state.is_low(from) || self.is_freeing_space(from) {
                return None;
            }

            // A move that frees almost nothing would only delay a useful one.
            if group.bytes * 100 < reserve(state.nodes[&from].disk) {
                return None;
            }

            let reason = format!("the disk of node {from} is nearly full");
            self.move_replica(id, group, from, MoveReason::Relief, reason)
        })
    }

    /// Whether a replica is leaving `node`, or left so recently that its disk may not show it yet.
    fn is_freeing_space(&self, node: u64) -> bool {
        let is_leaving =
            |group: &GroupState| group.members.contains(&node) && !group.nodes.contains(&node);
        self.state.relieved.contains(&node) || self.state.groups.values().any(is_leaving)
    }

    /// Creates a missing data group, if there are nodes for all of its replicas.
    fn create_group(&self) -> Option<PlacementStep> {
        let state = self.state;
        let count = self.weights.len() as u32;
        let wanted = state.settings.groups;
        if count >= wanted || state.is_forming || state.last_group >= limit::GROUP_ID_MAX {
            return None;
        }

        let id = GroupId(state.last_group + 1);
        let mut group = GroupState::default();
        for _ in 0..state.wanted_replicas(id) {
            let node = self.target(id, &group, None, MoveReason::Required)?;
            group.nodes.insert(node);
        }

        let to: Vec<_> = group.nodes.into_iter().collect();
        let reason = format!("the cluster has {count} of {wanted} data groups");
        Some(step(StepAction::CreateGroup, id, &[], &to, reason))
    }

    /// Moves a replica if its node's load exceeds the target's by more than the replica's weight
    /// and a margin of a quarter. That lowers the sum of the squared loads.
    fn even_out(&self) -> Option<PlacementStep> {
        if self.state.is_forming {
            return None;
        }

        let movable = self.state.data_groups().filter(|(id, group)| {
            group.is_settled() && self.is_healthy(group) && self.state.retiring != Some(*id)
        });
        let mut useful_moves = Vec::new();
        for (id, group) in movable {
            for &from in &group.nodes {
                let Some(to) = self.target(id, group, Some(from), MoveReason::Optional) else {
                    continue;
                };
                let gap = self.load(from).saturating_sub(self.load(to));
                if gap * 4 > self.weights[&id] * 5 {
                    // Prefer the widest gap, then a follower, then the group with the least data.
                    let rank = (gap, group.leader != Some(from), Reverse(group.bytes));
                    useful_moves.push((rank, id, from, to));
                }
            }
        }

        let (_, id, from, to) = useful_moves.into_iter().max()?;
        let reason = format!("node {from} carries more than node {to}");
        Some(step(StepAction::MoveReplica, id, &[from], &[to], reason))
    }
}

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

pub(super) fn next_step(state: &State) -> Option<PlacementStep> {
    if state.is_isolated() {
        // An operator has asked for this, and the groups have confirmed that it deletes nothing.
        return remove_node(state);
    }
    // These only finish what was started, so a pause does not stop them.
    let closing = cancel_move(state).or_else(|| remove_node(state));
    if closing.is_some() || state.settings.paused || state.moves() >= MOVES_MAX {
        return closing;
    }
    let policy = Policy::new(state);
    let concerns = [
        Policy::restore,
        Policy::trim,
        Policy::drain,
        Policy::separate,
        Policy::relieve,
    ];
    let settled = || state.groups.iter().filter(|(_, it)| it.is_settled());
    concerns
        .iter()
        .find_map(|concern| settled().find_map(|(id, it)| concern(&policy, *id, it)))
        .or_else(|| retirement::next_step(state))
        .or_else(|| policy.create_group())
        .or_else(|| policy.even_out())
        .or_else(|| leader_spread::next_step(state))
}

fn cancel_move(state: &State) -> Option<PlacementStep> {
    let mut moving = state
        .groups
        .iter()
        .filter(|(_, it)| it.is_moving() && !it.voters.is_empty());
    moving.find_map(|(id, group)| {
        let joining: Vec<_> = group.nodes.difference(&group.voters).copied().collect();
        let reason = joining.iter().find_map(|node| {
            if !state.responds(*node) {
                return Some(format!("node {node} does not respond"));
            }
            let disk = state.nodes[node].disk;
            (group.bytes > 0 && disk.free < reserve(disk) / RESERVE_PARTS)
                .then(|| format!("the disk of node {node} is nearly full"))
        })?;
        let kept: Vec<_> = group.voters.difference(&group.nodes).copied().collect();
        Some(step(StepAction::CancelMove, *id, &joining, &kept, reason))
    })
}

fn remove_node(state: &State) -> Option<PlacementStep> {
    let forming = state.groups.keys().next_back().filter(|_| state.is_forming);
    let is_empty = |node: &u64| {
        state.groups.iter().all(|(id, it)| {
            (it.leader.is_some() || Some(id) == forming)
                && !it.nodes.contains(node)
                && !it.members.contains(node)
        })
    };
    let node = state
        .nodes
        .keys()
        .find(|it| state.is_draining(**it) && is_empty(it))?;
    Some(step(
        StepAction::RemoveNode,
        GroupId::CATALOG,
        &[*node],
        &[],
        format!("node {node} is drained"),
    ))
}

struct Policy<'a> {
    state: &'a State,
    weights: BTreeMap<GroupId, u64>,
    /// The sum of the weights of each node's replicas.
    loads: BTreeMap<u64, u64>,
    /// The nodes that may get replicas, least loaded first.
    targets: Vec<Target>,
}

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
        let (weights, mut loads) = (state.weights(), BTreeMap::new());
        for (id, group) in state.data_groups() {
            for node in &group.nodes {
                *loads.entry(*node).or_default() += weights[&id];
            }
        }
        let usable = state
            .nodes
            .values()
            .filter(|it| state.is_usable(it.node) && !it.draining);
        let mut targets: Vec<_> = usable
            .map(|it| Target {
                node: it.node,
                free: state.free(it),
                reserve: reserve(it.disk),
            })
            .collect();
        targets.sort_by_key(|it| loads.get(&it.node).copied());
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

    /// The best node for a new replica of `group`, which replaces the one on `from`.
    fn target(
        &self,
        id: GroupId,
        group: &GroupState,
        from: Option<u64>,
        need: MoveReason,
    ) -> Option<u64> {
        // After a cancelled move, the same target needs more space than it had.
        let is_urgent =
            |node| need == MoveReason::Required && !self.state.vacated.contains(&(id, node));
        let fits = |it: &&Target| {
            let margin = if is_urgent(it.node) {
                it.reserve / RESERVE_PARTS
            } else {
                it.reserve * 2
            };
            id == GroupId::CATALOG || it.free >= group.bytes + margin
        };
        let free = self
            .targets
            .iter()
            .filter(fits)
            .map(|it| it.node)
            .filter(|it| !group.nodes.contains(it));
        let neighbours = |node: u64| self.state.in_zone(&group.nodes, node, from);
        if need == MoveReason::Required {
            return free.min_by_key(|it| {
                (
                    neighbours(*it),
                    self.state.is_low(*it),
                    self.state.vacated.contains(&(id, *it)),
                )
            });
        }
        let most = neighbours(from?);
        let has_left = |node: &u64| self.state.vacated.contains(&(id, *node));
        let mut free = free.filter(|it| neighbours(*it) <= most);
        if need == MoveReason::Relief {
            free.min_by_key(has_left)
        } else {
            free.find(|it| !has_left(it))
        }
    }

    fn replace(
        &self,
        group: (GroupId, &GroupState),
        from: u64,
        need: MoveReason,
        reason: String,
    ) -> Option<PlacementStep> {
        let to = self.target(group.0, group.1, Some(from), need)?;
        Some(step(
            StepAction::MoveReplica,
            group.0,
            &[from],
            &[to],
            reason,
        ))
    }

    fn is_healthy(&self, group: &GroupState) -> bool {
        group.nodes.iter().all(|it| self.state.is_usable(*it))
    }

    fn restore(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let (count, wanted) = (group.nodes.len(), self.state.wanted_replicas(id));
        if count < wanted {
            let to = self.target(id, group, None, MoveReason::Required)?;
            return Some(step(
                StepAction::AddReplica,
                id,
                &[],
                &[to],
                format!("the group has {count} of {wanted} replicas"),
            ));
        }
        let dead = group
            .nodes
            .iter()
            .find(|it| self.state.health(**it) == NodeHealth::Dead);
        let dead = dead.filter(|_| count == wanted)?;
        self.replace(
            (id, group),
            *dead,
            MoveReason::Required,
            format!("node {dead} is dead"),
        )
    }

    fn trim(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let state = self.state;
        let (count, wanted) = (group.nodes.len(), state.wanted_replicas(id));
        if count <= wanted {
            return None;
        }
        let worst = group.nodes.iter().copied().max_by_key(|&it| {
            let neighbours = state.in_zone(&group.nodes, it, None);
            (
                !state.responds(it),
                state.is_draining(it),
                state.sick.contains(&it),
                neighbours,
                state.is_low(it),
                self.load(it),
                group.leader != Some(it),
            )
        })?;
        Some(step(
            StepAction::RemoveReplica,
            id,
            &[worst],
            &[],
            format!("the group has {count} replicas and needs {wanted}"),
        ))
    }

    fn drain(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let from = group.nodes.iter().find(|it| self.state.is_draining(**it))?;
        let reason = format!("node {from} is draining");
        self.replace((id, group), *from, MoveReason::Required, reason.clone())
            .or_else(|| {
                // Group 0 wants five voters because of a dead node, but three are enough.
                let mut others = self
                    .state
                    .nodes
                    .values()
                    .filter(|it| !it.draining && !group.nodes.contains(&it.node));
                let staying = group
                    .nodes
                    .iter()
                    .filter(|it| self.state.responds(**it) && !self.state.is_draining(**it));
                (id == GroupId::CATALOG
                    && others.all(|it| it.health == NodeHealth::Dead)
                    && staying.count() >= 3)
                    .then(|| step(StepAction::RemoveReplica, id, &[*from], &[], reason))
            })
    }

    fn separate(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let neighbours = |node, from| self.state.in_zone(&group.nodes, node, Some(from));
        let from = group
            .nodes
            .iter()
            .copied()
            .max_by_key(|&it| (neighbours(it, it), self.load(it)))?;
        if neighbours(from, from) == 0 || !self.is_healthy(group) {
            return None;
        }
        let reason = format!("node {from} shares its zone with another replica");
        let step = self.replace((id, group), from, MoveReason::Required, reason)?;
        (neighbours(step.to[0], from) < neighbours(from, from)).then_some(step)
    }

    fn relieve(&self, id: GroupId, group: &GroupState) -> Option<PlacementStep> {
        let state = self.state;
        let is_leaving = |node| {
            state
                .groups
                .values()
                .any(|it| it.members.contains(node) && !it.nodes.contains(node))
        };
        let mut low = group
            .nodes
            .iter()
            .filter(|it| state.is_low(**it) && !state.relieved.contains(it) && !is_leaving(*it));
        low.find_map(|from| {
            // A move that frees almost nothing would only delay a useful one.
            if group.bytes * 100 < reserve(state.nodes[from].disk) {
                return None;
            }
            self.replace(
                (id, group),
                *from,
                MoveReason::Relief,
                format!("the disk of node {from} is nearly full"),
            )
        })
    }

    fn create_group(&self) -> Option<PlacementStep> {
        let (count, wanted) = (self.weights.len() as u32, self.state.settings.groups);
        if count >= wanted || self.state.is_forming || self.state.last_group >= limit::GROUP_ID_MAX
        {
            return None;
        }
        let (id, mut group) = (GroupId(self.state.last_group + 1), GroupState::default());
        for _ in 0..self.state.wanted_replicas(id) {
            group
                .nodes
                .insert(self.target(id, &group, None, MoveReason::Required)?);
        }
        let to: Vec<_> = group.nodes.into_iter().collect();
        Some(step(
            StepAction::CreateGroup,
            id,
            &[],
            &to,
            format!("the cluster has {count} of {wanted} data groups"),
        ))
    }

    /// Moves a replica if its node's load exceeds the target's by more than the replica's weight
    /// and a margin of a quarter. That lowers the sum of the squared loads.
    fn even_out(&self) -> Option<PlacementStep> {
        if self.state.is_forming {
            return None;
        }
        let movable = self.state.data_groups().filter(|(id, it)| {
            it.is_settled() && self.is_healthy(it) && self.state.retiring != Some(*id)
        });
        let replicas =
            movable.flat_map(|(id, group)| group.nodes.iter().map(move |from| (id, group, *from)));
        let moves = replicas.filter_map(|(id, group, from)| {
            let to = self.target(id, group, Some(from), MoveReason::Optional)?;
            let gap = self.load(from).saturating_sub(self.load(to));
            let rank = (gap, group.leader != Some(from), Reverse(group.bytes));
            (gap * 4 > self.weights[&id] * 5).then_some((rank, id, from, to))
        });
        let (_, id, from, to) = moves.max()?;
        Some(step(
            StepAction::MoveReplica,
            id,
            &[from],
            &[to],
            format!("node {from} carries more than node {to}"),
        ))
    }
}

//! The dry run behind `cluster plan`.

use millrace_model::Catalog;
use millrace_model::GroupId;
use millrace_model::admin::layout::{
    ClusterPlan, Layout, NodeHealth, PlannedGroup, ResourceMove, StepAction,
};

use super::disks::is_full;
use super::policy;
use super::retirement;
use super::state::{GroupState, State};

/// Maximum number of steps in a plan.
const STEPS_MAX: usize = 200;
const MOVES_LISTED_MAX: usize = 100;

/// The present placement, with the steps that the policy would take if each of them succeeded.
pub(super) fn plan(layout: &Layout, mut state: State) -> ClusterPlan {
    let mut plan = ClusterPlan {
        balancing: layout.balancing,
        nodes: state.nodes.values().cloned().collect(),
        groups: state
            .groups
            .iter()
            .map(|(id, group)| planned_group(*id, group))
            .collect(),
        history: layout.history.clone(),
        ..ClusterPlan::default()
    };

    // The plan also shows the steps that a pause holds back.
    let is_paused = std::mem::take(&mut state.settings.paused);
    while plan.steps.len() < STEPS_MAX {
        state.finish_moves();
        let Some(step) = policy::next_step(&state) else {
            plan.warnings = warnings(&state);
            break;
        };
        state.start(&step);
        plan.steps.push(step);
    }

    if is_paused
        && plan
            .steps
            .iter()
            .any(|step| step.action == StepAction::AddReplica)
    {
        let warning = "too few replicas while balancing is paused: run `millrace cluster balance \
                       --resume`";
        plan.warnings.push(warning.to_owned());
    }
    plan
}

fn planned_group(id: GroupId, group: &GroupState) -> PlannedGroup {
    PlannedGroup {
        group: id.0,
        leader: group.leader,
        nodes: group.nodes.iter().copied().collect(),
        joining: group.nodes.difference(&group.voters).copied().collect(),
        leaving: group.members.difference(&group.nodes).copied().collect(),
        bytes: group.bytes,
        bytes_per_second: group.bytes_per_second,
    }
}

pub(super) fn moves(catalog: &Catalog) -> Vec<ResourceMove> {
    let moves = catalog.moving().map(|(resource, moving)| ResourceMove {
        resource: resource.to_string(),
        from: moving.from.0,
        to: moving.to.0,
    });
    moves.take(MOVES_LISTED_MAX).collect()
}

/// The problems that remain once no step is left.
fn warnings(state: &State) -> Vec<String> {
    if state.is_isolated() {
        return vec![
            "half of the nodes or more do not respond, so the controller moves nothing".to_owned(),
        ];
    }

    let mut warnings: Vec<_> = state
        .nodes
        .keys()
        .filter_map(|node| Some(format!("node {node} {}", node_problem(state, *node)?)))
        .collect();

    warnings.extend(group_warning(
        state,
        "no leader responds: start a majority of the replicas",
        |_, group| group.leader.is_none() && !majority_responds(state, group),
    ));
    warnings.extend(group_warning(
        state,
        "no leader responds, although a majority of the replicas is running: if this persists, \
         check their network and disks",
        |_, group| group.leader.is_none() && majority_responds(state, group),
    ));
    warnings.extend(group_warning(
        state,
        "too few replicas: add nodes with `serve --join`, or accept one copy with \
         `millrace cluster balance --replicas 1`",
        |id, group| id != GroupId::CATALOG && lacks_replicas(state, group),
    ));
    if state.nodes.values().any(|node| node.zone.is_some()) {
        warnings.extend(group_warning(
            state,
            "one zone has half of the replicas or more: add a node in another zone",
            |_, group| depends_on_one_zone(state, group),
        ));
    }

    let count = state.data_groups().count();
    let wanted = state.settings.groups as usize;
    if count < wanted {
        warnings.push(format!(
            "{count} of {wanted} data groups exist: too few nodes are up and have disk space"
        ));
    } else if count > wanted && !retirement::has_spare_numbers(state) {
        warnings
            .push("surplus data groups stay, because too few group numbers are left".to_owned());
    } else if count * (state.settings.replicas as usize) < state.nodes.len() {
        warnings.push(
            "some nodes hold no data: add groups with `millrace cluster balance --groups N`"
                .to_owned(),
        );
    }
    warnings
}

/// A warning that lists the groups with a `problem`, if there are any.
fn group_warning(
    state: &State,
    problem: &str,
    is_affected: impl Fn(GroupId, &GroupState) -> bool,
) -> Option<String> {
    let affected = state
        .groups
        .iter()
        .filter(|(id, group)| is_affected(**id, group));
    let ids: Vec<_> = affected.map(|(id, _)| id.to_string()).collect();
    (!ids.is_empty()).then(|| format!("{problem} (groups: {})", ids.join(", ")))
}

fn majority_responds(state: &State, group: &GroupState) -> bool {
    let responding = group.nodes.iter().filter(|node| state.responds(**node));
    responding.count() * 2 > group.nodes.len()
}

/// Whether a data group has fewer replicas on living nodes than the settings ask for.
fn lacks_replicas(state: &State, group: &GroupState) -> bool {
    // A single node is meant to have one copy, unless it replaces a cluster.
    let needs_copies = state.nodes.len() > 1 || state.was_replicated;
    let living = group
        .nodes
        .iter()
        .filter(|node| state.health(**node) != NodeHealth::Dead);
    needs_copies && living.count() < state.settings.replicas as usize
}

/// Whether one zone has several replicas of a group, and at least half of them.
fn depends_on_one_zone(state: &State, group: &GroupState) -> bool {
    group.nodes.iter().any(|node| {
        let in_zone = state.in_zone(&group.nodes, *node, None);
        in_zone > 1 && in_zone * 2 >= group.nodes.len()
    })
}

fn node_problem(state: &State, node: u64) -> Option<String> {
    let seconds = state.settings.dead_after_seconds;
    Some(match state.health(node) {
        _ if state.is_draining(node) => {
            "cannot finish draining: a group has no leader, or no other node can take it".to_owned()
        }
        NodeHealth::Dead => format!("is dead: start it, or run `millrace cluster remove {node}`"),
        NodeHealth::Silent if state.nodes.len() <= state.settings.replicas as usize => {
            "does not respond: start or reconnect it, since no other node can take its replicas"
                .to_owned()
        }
        NodeHealth::Silent => {
            format!("does not respond: its replicas are rebuilt elsewhere after {seconds} s")
        }
        NodeHealth::Recovering => "was silent recently, and gets no replicas yet".to_owned(),
        NodeHealth::Up
            if state
                .nodes
                .get(&node)
                .is_some_and(|planned| is_full(planned.disk)) =>
        {
            "is low on disk space, so groups that need it may refuse events: free space".to_owned()
        }
        NodeHealth::Up if state.is_low(node) => {
            "is low on disk space, and no move would help: free space or add a node".to_owned()
        }
        NodeHealth::Up => return None,
    })
}

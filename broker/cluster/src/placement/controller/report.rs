//! The dry run behind `cluster plan`.

use std::collections::BTreeSet;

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

pub(super) fn plan(layout: &Layout, mut state: State) -> ClusterPlan {
    let group = |(id, it): (&GroupId, &GroupState)| PlannedGroup {
        group: id.0,
        leader: it.leader,
        nodes: it.nodes.iter().copied().collect(),
        joining: it.nodes.difference(&it.voters).copied().collect(),
        leaving: it.members.difference(&it.nodes).copied().collect(),
        bytes: it.bytes,
        bytes_per_second: it.bytes_per_second,
    };
    let mut plan = ClusterPlan {
        balancing: layout.balancing,
        nodes: state.nodes.values().cloned().collect(),
        groups: state.groups.iter().map(group).collect(),
        history: layout.history.clone(),
        ..ClusterPlan::default()
    };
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
            .any(|it| it.action == StepAction::AddReplica)
    {
        let warning = "too few replicas while balancing is paused: run `millrace cluster balance \
                       --resume`";
        plan.warnings.push(warning.to_owned());
    }
    plan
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
        .filter_map(|it| Some(format!("node {it} {}", node_problem(state, *it)?)))
        .collect();
    let mut add = |problem: &str, has: &dyn Fn(GroupId, &GroupState) -> bool| {
        let groups = state.groups.iter().filter(|(id, it)| has(**id, it));
        let groups: Vec<_> = groups.map(|(id, _)| id.to_string()).collect();
        if !groups.is_empty() {
            warnings.push(format!("{problem} (groups: {})", groups.join(", ")));
        }
    };
    add(
        "no leader responds: start a majority of the replicas",
        &|_, it| it.leader.is_none(),
    );
    add(
        "too few replicas: add nodes with `serve --join`, or accept one copy with `millrace cluster balance --replicas 1`",
        &|id, it| {
            let live = it
                .nodes
                .iter()
                .filter(|it| state.health(**it) != NodeHealth::Dead);
            // A single node is meant to have one copy, unless it replaces a cluster.
            (state.nodes.len() > 1 || state.was_replicated)
                && id != GroupId::CATALOG
                && live.count() < state.settings.replicas as usize
        },
    );
    let zones: BTreeSet<_> = state
        .nodes
        .values()
        .filter_map(|it| it.zone.as_ref())
        .collect();
    add(
        "one zone has half of the replicas or more: add a node in another zone",
        &|_, it| {
            let most = it
                .nodes
                .iter()
                .map(|node| state.in_zone(&it.nodes, *node, None))
                .max();
            !zones.is_empty() && most.is_some_and(|most| most > 1 && most * 2 >= it.nodes.len())
        },
    );
    let (count, wanted) = (state.data_groups().count(), state.settings.groups as usize);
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
        NodeHealth::Up if state.nodes.get(&node).is_some_and(|it| is_full(it.disk)) => {
            "is low on disk space, so groups that need it may refuse events: free space".to_owned()
        }
        NodeHealth::Up if state.is_low(node) => {
            "is low on disk space, and no move would help: free space or add a node".to_owned()
        }
        NodeHealth::Up => return None,
    })
}

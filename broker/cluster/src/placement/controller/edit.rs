//! Changes of the layout, and the reasons to refuse them.

use millrace_model::admin::layout::{
    Balancing, BalancingUpdate, Layout, LayoutChange, PlacementStep, StepAction,
};
use millrace_model::ports::ChangeError;
use millrace_model::{GroupId, Timestamp, limit};

use super::state::{State, step};

fn conflict<T>(reason: impl Into<String>) -> Result<T, ChangeError> {
    Err(ChangeError::Conflict(reason.into()))
}

pub(super) fn change(
    layout: &mut Layout,
    state: &State,
    change: LayoutChange,
    now: Timestamp,
) -> Result<(), ChangeError> {
    match change {
        LayoutChange::Balance(update) => balance(layout, state, update),
        LayoutChange::Drain(node) => drain(layout, state, node),
        LayoutChange::CancelDrain(node) => set_draining(layout, node, false),
        LayoutChange::CancelMove(group) => cancel_move(layout, state, group, now),
    }
}

fn cancel_move(
    layout: &mut Layout,
    state: &State,
    id: GroupId,
    now: Timestamp,
) -> Result<(), ChangeError> {
    let group = match state.groups.get(&id) {
        Some(group) if layout.balancing.is_some() && !group.nodes.is_subset(&group.voters) => group,
        _ => return conflict(format!("no replica of group {id} is being copied")),
    };

    let joining = Vec::from_iter(&group.nodes - &group.voters);
    let kept = Vec::from_iter(&group.voters - &group.nodes);
    let reason = "an operator cancelled the move";
    record(
        layout,
        step(StepAction::CancelMove, id, &joining, &kept, reason),
        now,
    );
    Ok(())
}

fn set_draining(layout: &mut Layout, node: u64, is_draining: bool) -> Result<(), ChangeError> {
    layout
        .nodes
        .get_mut(&node)
        .ok_or(ChangeError::NotFound(node))?
        .draining = is_draining;
    Ok(())
}

/// Turns balancing on, or changes its settings. A number of groups of 0 means automatic.
fn balance(layout: &mut Layout, state: &State, update: BalancingUpdate) -> Result<(), ChangeError> {
    // The first layout records the replicas where they are.
    if layout.balancing.is_none() {
        for (id, group) in &state.groups {
            if group.leader.is_none() {
                return Err(ChangeError::Unavailable(format!(
                    "group {id} has no leader: retry when it has one"
                )));
            }
            layout.replicas.insert(*id, group.voters.clone());
        }
    }

    if update.groups.is_some() || layout.balancing.is_none() {
        layout.is_automatic = matches!(update.groups, None | Some(0));
    }

    // With a silent node, an automatic number would fall too far, and rise again when it returns.
    if update.groups == Some(0)
        && let Some(node) = state.nodes.keys().find(|node| !state.responds(**node))
    {
        return conflict(format!(
            "node {node} does not respond, so its cores are unknown: start or remove it first"
        ));
    }

    let old = state.settings;
    layout.balancing = Some(Balancing {
        replicas: update.replicas.unwrap_or(old.replicas),
        // The observer raises an automatic number to what the nodes can lead.
        groups: update.groups.map_or(old.groups, |groups| groups.max(1)),
        dead_after_seconds: update.dead_after_seconds.unwrap_or(old.dead_after_seconds),
        paused: update.paused.unwrap_or(old.paused),
        copy_mib_per_second: update
            .copy_mib_per_second
            .unwrap_or(old.copy_mib_per_second),
    });
    Ok(())
}

fn drain(layout: &mut Layout, state: &State, node: u64) -> Result<(), ChangeError> {
    set_draining(layout, node, true)?;
    let Some(Balancing { replicas, .. }) = layout.balancing else {
        return conflict(
            "balancing is off, so every node has all the data: use `millrace cluster remove`, or \
             run `millrace cluster balance` first",
        );
    };

    let staying = layout
        .nodes
        .iter()
        .filter(|(number, entry)| !entry.draining && state.responds(**number))
        .count();
    if staying < replicas as usize && !state.is_draining(node) {
        return conflict(format!(
            "each group needs {replicas} replicas, and the running nodes without node {node} \
             could hold {staying}: add a node first"
        ));
    }
    Ok(())
}

pub(super) fn evict(layout: &mut Layout, state: &State, node: u64) -> Result<(), ChangeError> {
    set_draining(layout, node, true)?;
    for (id, nodes) in &mut layout.replicas {
        if !nodes.remove(&node) {
            continue;
        }

        // The source of a move in progress stays, or the group would lose two replicas.
        let voters = state.groups[id].voters.iter().copied();
        let staying: Vec<_> = voters
            .filter(|voter| *voter != node && state.responds(*voter))
            .collect();
        nodes.extend(staying);

        if nodes.is_empty() {
            return conflict(format!(
                "node {node} has the only replica of group {id}: use `millrace cluster drain`"
            ));
        }
        if nodes.iter().filter(|voter| state.responds(**voter)).count() * 2 <= nodes.len() {
            return conflict(format!(
                "without node {node}, group {id} would have no majority: restore another node first"
            ));
        }
    }
    Ok(())
}

pub(super) fn reserve(layout: &mut Layout, wanted: Option<u64>) -> Result<u64, ChangeError> {
    let node = wanted.unwrap_or(layout.last_node + 1);
    if layout.nodes.contains_key(&node) {
        return conflict(format!(
            "node {node} is already a member: use another number or certificate, or run \
             `millrace cluster remove {node}` if that node has lost its data"
        ));
    }
    if node == 0 || i32::try_from(node).is_err() {
        return conflict(format!(
            "{node} is not a valid node number: choose one with --node"
        ));
    }
    layout.last_node = layout.last_node.max(node);
    Ok(node)
}

/// Applies a step to the replica sets, and adds it to the history.
pub(super) fn record(layout: &mut Layout, step: PlacementStep, at: Timestamp) {
    let id = GroupId(step.group);
    match step.action {
        StepAction::TransferLeader | StepAction::RemoveNode => {}
        StepAction::RetireGroup => layout.retiring = Some(id),
        StepAction::KeepGroup => layout.retiring = None,
        StepAction::DissolveGroup => {
            layout.retiring.take_if(|retiring| *retiring == id);
            layout.forming.take_if(|forming| forming.group == id);
            layout.replicas.remove(&id);
            layout.dissolved.insert(id);
        }
        _ => {
            let nodes = layout.replicas.entry(id).or_default();
            nodes.retain(|node| !step.from.contains(node));
            nodes.extend(&step.to);
        }
    }

    if layout.history.len() >= limit::PLACEMENT_HISTORY_MAX {
        layout.history.remove(0);
    }
    layout.history.push((at, step));
}

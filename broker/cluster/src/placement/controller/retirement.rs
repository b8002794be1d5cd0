//! Chooses the steps that remove a group. `spread` moves its topics and queues away in between.

use millrace_model::admin::layout::{NodeHealth, PlacementStep, StepAction};
use millrace_model::limit;

use super::state::{State, step};

pub(super) fn next_step(state: &State) -> Option<PlacementStep> {
    let (newest, group) = state.data_groups().last()?;
    let step = |action, id, reason: &str| Some(step(action, id, &[], &[], reason));

    // A forming group has never been open, so it holds nothing, and can be given up if it is stuck.
    if state.is_forming {
        let alive = group
            .nodes
            .iter()
            .filter(|node| state.health(**node) != NodeHealth::Dead);
        let is_lost = alive.count() * 2 <= group.nodes.len() && group.leader.is_none();
        if !is_lost {
            return None;
        }
        return step(
            StepAction::DissolveGroup,
            newest,
            "its first nodes are dead",
        );
    }

    let count = state.data_groups().count();
    let wanted = state.settings.groups as usize;
    let surplus = format!("the cluster has {count} data groups and needs {wanted}");
    match state.retiring {
        Some(id) if count <= wanted => step(StepAction::KeepGroup, id, &surplus),
        Some(id)
            if state.is_emptied && state.groups.values().all(|group| group.leader.is_some()) =>
        {
            step(StepAction::DissolveGroup, id, "the group is empty")
        }
        None if count > wanted && has_spare_numbers(state) => {
            step(StepAction::RetireGroup, newest, &surplus)
        }
        _ => None,
    }
}

/// Whether the cluster could still grow to its full size after losing a group.
pub(super) fn has_spare_numbers(state: &State) -> bool {
    state.last_group + limit::DATA_GROUPS_MAX <= limit::GROUP_ID_MAX
}

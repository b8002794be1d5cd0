//! Chooses the steps that remove a group. `spread` moves its topics and queues away in between.

use millrace_model::admin::layout::{NodeHealth, PlacementStep, StepAction};
use millrace_model::limit;

use super::state::{State, step};

pub(super) fn next_step(state: &State) -> Option<PlacementStep> {
    let (count, wanted) = (state.data_groups().count(), state.settings.groups as usize);
    let (newest, group) = state.data_groups().last()?;
    let step = |action, id, reason: &str| Some(step(action, id, &[], &[], reason));
    if state.is_forming {
        // The group has never been open, so it holds nothing.
        let alive = group
            .nodes
            .iter()
            .filter(|it| state.health(**it) != NodeHealth::Dead);
        let is_lost = alive.count() * 2 <= group.nodes.len() && group.leader.is_none();
        return step(
            StepAction::DissolveGroup,
            newest,
            "its first nodes are dead",
        )
        .filter(|_| is_lost);
    }
    let surplus = format!("the cluster has {count} data groups and needs {wanted}");
    match state.retiring {
        Some(id) if count <= wanted => step(StepAction::KeepGroup, id, &surplus),
        Some(id) if state.is_emptied && state.groups.values().all(|it| it.leader.is_some()) => {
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

//! Evens out the leaders of data groups.
//!
//! The busiest and the idlest node may share no group. Leadership then moves along a chain of
//! nodes, starting at the idle end, so that no node ever leads more than the busiest did.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use millrace_model::admin::layout::{NodeHealth, PlacementStep, StepAction};

use super::state::{State, step};

pub(super) fn next_step(state: &State) -> Option<PlacementStep> {
    if state.moves() > 0 || state.is_forming {
        return None;
    }

    let mut led = BTreeMap::new();
    for (_, group) in state.data_groups() {
        *led.entry(group.leader?).or_insert(0) += 1;
    }

    let levels: BTreeSet<usize> = led.values().copied().collect();
    levels
        .into_iter()
        .rev()
        .find_map(|level| last_transfer(state, &led, level))
}

/// The last link of a shortest chain from a node with `level` groups to one with two fewer.
fn last_transfer(state: &State, led: &BTreeMap<u64, usize>, level: usize) -> Option<PlacementStep> {
    let count = |node: u64| led.get(&node).copied().unwrap_or(0);
    let mut seen: BTreeSet<_> = led
        .keys()
        .copied()
        .filter(|node| count(*node) == level)
        .collect();
    let mut pending: VecDeque<_> = seen.iter().copied().collect();

    while let Some(from) = pending.pop_front() {
        let groups = state
            .data_groups()
            .filter(|(_, group)| group.leader == Some(from) && !group.is_pinned);
        let mut options: Vec<_> = groups
            .flat_map(|(id, group)| group.voters.iter().map(move |to| (count(*to), *to, id)))
            .collect();
        options.retain(|(_, to, id)| {
            !state.groups[id].unfit.contains_key(to)
                && state.health(*to) == NodeHealth::Up
                && !state.is_draining(*to)
        });
        options.sort_unstable();

        for (count, to, id) in options {
            if count + 2 <= level {
                let reason = format!("node {to} leads {count} groups, and another node {level}");
                return Some(step(StepAction::TransferLeader, id, &[from], &[to], reason));
            }
            if seen.insert(to) {
                pending.push_back(to);
            }
        }
    }
    None
}

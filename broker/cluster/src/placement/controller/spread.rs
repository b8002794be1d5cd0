//! Chooses which topics and queues change their group: a pure function, like the replica policy.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use millrace_model::admin::layout::{NodeHealth, PlacementStep, StepAction};
use millrace_model::catalog::Movable;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{GroupId, Name, limit};

use super::disks::Disks;
use super::state::{State, step};

/// Consumers would wait too long for a larger copy.
pub(super) const STALLING_BYTES_MAX: u64 = 32 << 20;

/// Resources stay in their groups below this total load, in bytes a second.
pub(super) const BUSY: u64 = 1 << 20;
/// The number of stored bytes that count as a load of one byte per second.
pub(super) const STORED_PER_LOAD: u64 = 1 << 10;
/// A queue gets more partitions when one of them has this load.
const PARTITION_BUSY: u64 = 4 * BUSY;
/// Maximum bytes that one balancing step copies.
pub(super) const STEP_BYTES_MAX: u64 = 4 << 30;

/// Resources that move together.
#[derive(Clone, Debug, Default)]
pub(super) struct Bundle {
    pub(super) members: Vec<Movable>,
    pub(super) group: GroupId,
    pub(super) bytes: u64,
    pub(super) bytes_per_second: u64,
    pub(super) pin: Option<Pin>,
    /// The load of its topics and of the queues that no topic feeds.
    pub(super) sources: u64,
    /// The highest of these loads.
    pub(super) busiest_source: u64,
    /// The queue that the most members lead to, if several do.
    pub(super) hub: Option<Movable>,
}

/// The reason why the controller does not move a bundle.
#[derive(Clone, Debug)]
pub(super) enum Pin {
    /// It has moved recently, or its move was refused.
    Resting,
    /// A redrive fails if a move separates it from its target.
    Redrive(Movable),
    Raise(Movable),
    /// Consumers would wait for the copy.
    Stalls(Movable),
    /// A move would interrupt transactions or weaken a limit.
    Tied(Movable),
    /// Too many queues would have to move at once.
    Family(Movable),
}

/// A queue that may get more partitions.
#[derive(Clone, Debug)]
pub(super) struct Growable {
    pub(super) name: Name,
    pub(super) group: GroupId,
    pub(super) partitions: u32,
    pub(super) most: u32,
    /// The traffic sent to its busiest partition.
    pub(super) bytes_per_second: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Resources {
    /// Resources that are separated from those they are tied to, with the group to move them to.
    pub(super) strays: Vec<Bundle>,
    /// Empty while no group is busy, or during a move.
    pub(super) bundles: Vec<Bundle>,
    pub(super) growable: Vec<Growable>,
    /// The contents of the retiring group. Empty during a move.
    pub(super) leaving: Vec<Bundle>,
    /// The reasons why recent steps were refused.
    pub(super) refusals: Vec<String>,
}

pub(super) const TIES: &str = "transactions or queue limits require one group";

type Step = (PlacementStep, CatalogCommand);

pub(super) fn next_step(state: &State, resources: &Resources) -> Option<Step> {
    if state.is_isolated() {
        return None;
    }
    // Requests depend on this, so a pause does not stop it.
    if let Some(strays) = resources
        .strays
        .iter()
        .find(|it| has_space(state, it.group, it.bytes))
    {
        return Some(move_to(strays.group, strays.members.clone(), TIES));
    }
    if state.settings.paused || state.is_forming || unsettled_group(state).is_some() {
        return None;
    }
    evacuate(state, &resources.leaving)
        .or_else(|| add_partitions(state, &resources.growable))
        .or_else(|| even_out(state, &resources.bundles))
}

/// A group that is changing its replicas, or a data group with a replica that is not up. Group 0
/// keeps a dead voter for as long as there is no spare node, and no resource is copied to it.
pub(super) fn unsettled_group(state: &State) -> Option<GroupId> {
    state.groups.iter().find_map(|(id, group)| {
        let is_up = group
            .nodes
            .iter()
            .all(|it| state.health(*it) == NodeHealth::Up);
        (!group.is_settled() || (!is_up && *id != GroupId::CATALOG)).then_some(*id)
    })
}

/// The data groups that may get resources.
pub(super) fn open_groups(state: &State) -> impl Iterator<Item = GroupId> {
    state
        .data_groups()
        .map(|(id, _)| id)
        .filter(|it| state.retiring != Some(*it))
}

/// Moves resources out of the retiring group, into the lightest group that will stay.
pub(super) fn evacuate(state: &State, bundles: &[Bundle]) -> Option<Step> {
    let (from, weights) = (state.retiring?, state.weights());
    let mut movable = bundles
        .iter()
        .filter(|it| it.pin.is_none() && it.group == from);
    let Bundle {
        mut members,
        mut bytes,
        ..
    } = movable.next()?.clone();
    members.truncate(limit::MOVE_QUEUES_MAX);
    let staying = open_groups(state).take(state.settings.groups as usize);
    let to = staying
        .filter(|it| has_space(state, *it, bytes))
        .min_by_key(|it| weights[it])?;
    for bundle in movable {
        bytes += bundle.bytes;
        if members.len() + bundle.members.len() > limit::MOVE_QUEUES_MAX
            || bytes > STEP_BYTES_MAX
            || !has_space(state, to, bytes)
        {
            break;
        }
        members.extend_from_slice(&bundle.members);
    }
    Some(move_to(to, members, &format!("group {from} is retiring")))
}

fn has_space(state: &State, group: GroupId, bytes: u64) -> bool {
    let is_led = state
        .groups
        .get(&group)
        .is_some_and(|it| it.leader.is_some());
    is_led && Disks::of_state(state).shortage(group, bytes).is_none()
}

pub(super) fn move_to(to: GroupId, resources: Vec<Movable>, why: &str) -> Step {
    let reason = match resources.len() - 1 {
        0 => format!("{}: {why}", resources[0]),
        more => format!("{} and {more} more: {why}", resources[0]),
    };
    (
        step(StepAction::MoveResources, to, &[], &[], reason),
        CatalogCommand::Move { resources, to },
    )
}

fn add_partitions(state: &State, queues: &[Growable]) -> Option<Step> {
    let among: Vec<_> = open_groups(state).collect();
    let count = |it: &Growable| (it.partitions * 2).min(it.most).min(among.len() as u32);
    let queue = queues
        .iter()
        .find(|it| it.bytes_per_second >= PARTITION_BUSY && count(it) > it.partitions)?;
    let (name, count) = (queue.name.clone(), count(queue));
    let reason = format!("queue {name} is busy, and gets {count} partitions");
    Some((
        step(StepAction::AddPartitions, queue.group, &[], &[], reason),
        CatalogCommand::RaisePartitions { name, count, among },
    ))
}

/// Moves bundles from a busy group to the lightest one. Each move leaves the target below four
/// fifths of the source's previous load, which lowers the sum of the squared loads.
pub(super) fn even_out(state: &State, bundles: &[Bundle]) -> Option<Step> {
    // If every node has every group, moving stored bytes relieves no disk.
    let bytes_count = state.nodes.len() > state.settings.replicas as usize;
    let load =
        |it: &Bundle| it.bytes_per_second + u64::from(bytes_count) * it.bytes / STORED_PER_LOAD;
    let mut loads: BTreeMap<_, _> = state.data_groups().map(|(id, _)| (id, 0)).collect();
    for bundle in bundles {
        *loads.entry(bundle.group).or_default() += load(bundle);
    }
    let total: u64 = loads.values().sum();
    let mean = total / open_groups(state).count().max(1) as u64;
    let mut groups: Vec<_> = loads.into_iter().collect();
    groups.sort_by_key(|(_, load)| *load);
    let &(to, lightest) = groups
        .iter()
        .find(|(id, _)| state.retiring != Some(*id) && has_space(state, *id, BUSY))?;
    groups
        .iter()
        .rev()
        .filter(|(_, load)| total >= BUSY && *load > mean)
        .find_map(|&(from, heaviest)| {
            let helps = |it: &Bundle, moved: u64| {
                (lightest + moved + load(it)) * 5 < (heaviest - moved) * 4
            };
            let mut movable: Vec<_> = bundles
                .iter()
                .filter(|it| it.group == from && it.pin.is_none() && load(it) > 0 && helps(it, 0))
                .collect();
            movable.sort_by_key(|it| Reverse(load(it)));
            if movable.iter().map(|it| load(it)).sum::<u64>() * 10 < heaviest {
                return None;
            }
            let (mut members, mut moved, mut bytes) = (Vec::new(), 0, 0);
            for bundle in movable {
                let fits = members.len() + bundle.members.len() <= limit::MOVE_QUEUES_MAX
                    && bytes + bundle.bytes <= STEP_BYTES_MAX;
                // Moved resources stay for a while, so the target gets only its share.
                let is_wanted = moved == 0 || lightest + moved + load(bundle) / 2 <= mean;
                if fits
                    && is_wanted
                    && helps(bundle, moved)
                    && has_space(state, to, bytes + bundle.bytes)
                {
                    members.extend_from_slice(&bundle.members);
                    (moved, bytes) = (moved + load(bundle), bytes + bundle.bytes);
                }
            }
            (moved > 0).then(|| {
                move_to(
                    to,
                    members,
                    &format!("group {from} carries more than group {to}"),
                )
            })
        })
}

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
    /// A queue is gaining partitions.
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
    /// The most partitions that its settings allow.
    pub(super) most: u32,
    /// The traffic sent to its busiest partition.
    pub(super) bytes_per_second: u64,
}

/// The topics and queues that may need a step.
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

/// The most important step that is possible, with the command that carries it out.
pub(super) fn next_step(state: &State, resources: &Resources) -> Option<Step> {
    if state.is_isolated() {
        return None;
    }

    // Requests depend on reuniting tied resources, so a pause does not stop it.
    let mut strays = resources.strays.iter();
    if let Some(bundle) = strays.find(|bundle| has_space(state, bundle.group, bundle.bytes)) {
        return Some(move_to(bundle.group, bundle.members.clone(), TIES));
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
            .all(|node| state.health(*node) == NodeHealth::Up);
        let lacks_replica = !is_up && *id != GroupId::CATALOG;
        (!group.is_settled() || lacks_replica).then_some(*id)
    })
}

/// The data groups that may get resources.
pub(super) fn open_groups(state: &State) -> impl Iterator<Item = GroupId> {
    state
        .data_groups()
        .map(|(id, _)| id)
        .filter(|id| state.retiring != Some(*id))
}

/// Moves resources out of the retiring group, into the lightest group that will stay.
pub(super) fn evacuate(state: &State, bundles: &[Bundle]) -> Option<Step> {
    let from = state.retiring?;
    let mut movable = bundles
        .iter()
        .filter(|bundle| bundle.pin.is_none() && bundle.group == from);

    // The first bundle moves whatever its size, in several steps if it has too many members.
    let first = movable.next()?;
    let mut members = first.members.clone();
    members.truncate(limit::MOVE_QUEUES_MAX);
    let mut bytes = first.bytes;

    // Groups beyond the wanted number will retire too.
    let weights = state.weights();
    let staying = open_groups(state).take(state.settings.groups as usize);
    let to = staying
        .filter(|group| has_space(state, *group, bytes))
        .min_by_key(|group| weights[group])?;

    // Further bundles join the step for as long as they fit.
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

/// Whether `group` has a leader, and all its disks can take a copy of `bytes`.
fn has_space(state: &State, group: GroupId, bytes: u64) -> bool {
    let is_led = state
        .groups
        .get(&group)
        .is_some_and(|group| group.leader.is_some());
    is_led && Disks::of_state(state).shortage(group, bytes).is_none()
}

/// The step that moves `resources`, which must not be empty, to group `to`.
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

/// Doubles the partitions of a busy queue, up to its maximum and the number of open groups.
fn add_partitions(state: &State, queues: &[Growable]) -> Option<Step> {
    let among: Vec<_> = open_groups(state).collect();
    let raised_count = |queue: &Growable| {
        (queue.partitions * 2)
            .min(queue.most)
            .min(among.len() as u32)
    };
    let queue = queues.iter().find(|queue| {
        queue.bytes_per_second >= PARTITION_BUSY && raised_count(queue) > queue.partitions
    })?;

    let name = queue.name.clone();
    let count = raised_count(queue);
    let reason = format!("queue {name} is busy, and gets {count} partitions");
    Some((
        step(StepAction::AddPartitions, queue.group, &[], &[], reason),
        CatalogCommand::RaisePartitions { name, count, among },
    ))
}

/// Moves bundles from a busy group to the lightest one. Each move leaves the target below four
/// fifths of the source's previous load, which lowers the sum of the squared loads.
pub(super) fn even_out(state: &State, bundles: &[Bundle]) -> Option<Step> {
    let mut loads: BTreeMap<_, _> = state.data_groups().map(|(id, _)| (id, 0)).collect();
    for bundle in bundles {
        *loads.entry(bundle.group).or_default() += bundle_load(state, bundle);
    }
    let total: u64 = loads.values().sum();
    if total < BUSY {
        return None;
    }
    let mean = total / open_groups(state).count().max(1) as u64;

    let mut lightest_first: Vec<_> = loads
        .into_iter()
        .map(|(group, load)| GroupLoad { group, load })
        .collect();
    lightest_first.sort_by_key(|entry| entry.load);
    let target = lightest_first
        .iter()
        .find(|entry| state.retiring != Some(entry.group) && has_space(state, entry.group, BUSY))?;

    // Try the groups above the mean, the heaviest first.
    let mut sources = lightest_first
        .iter()
        .rev()
        .filter(|entry| entry.load > mean);
    sources.find_map(|source| shift_load(state, bundles, source, target, mean))
}

/// A group with the sum of the loads of its bundles.
struct GroupLoad {
    group: GroupId,
    load: u64,
}

/// The load of a bundle: its traffic, and a share of its stored bytes.
fn bundle_load(state: &State, bundle: &Bundle) -> u64 {
    // If every node has every group, moving stored bytes relieves no disk.
    if state.nodes.len() <= state.settings.replicas as usize {
        return bundle.bytes_per_second;
    }
    bundle.bytes_per_second + bundle.bytes / STORED_PER_LOAD
}

/// Chooses bundles of `source`, the heaviest first, that bring `target` up to about the `mean`
/// load. Returns `None` if no move is worth its cost.
fn shift_load(
    state: &State,
    bundles: &[Bundle],
    source: &GroupLoad,
    target: &GroupLoad,
    mean: u64,
) -> Option<Step> {
    let load = |bundle: &Bundle| bundle_load(state, bundle);
    // With the bundle, the target must stay below four fifths of the source's load before it left.
    let helps = |bundle: &Bundle, moved_load: u64| {
        (target.load + moved_load + load(bundle)) * 5 < (source.load - moved_load) * 4
    };

    let mut movable: Vec<_> = bundles
        .iter()
        .filter(|bundle| bundle.group == source.group && bundle.pin.is_none())
        .filter(|bundle| load(bundle) > 0 && helps(bundle, 0))
        .collect();
    movable.sort_by_key(|bundle| Reverse(load(bundle)));

    // Less than a tenth of the source's load is not worth a move.
    let movable_load: u64 = movable.iter().map(|bundle| load(bundle)).sum();
    if movable_load * 10 < source.load {
        return None;
    }

    let mut members = Vec::new();
    let mut moved_load = 0;
    let mut moved_bytes = 0;
    for bundle in movable {
        let fits_into_step = members.len() + bundle.members.len() <= limit::MOVE_QUEUES_MAX
            && moved_bytes + bundle.bytes <= STEP_BYTES_MAX;
        // Moved resources stay for a while, so the target gets only its share.
        let is_within_share =
            moved_load == 0 || target.load + moved_load + load(bundle) / 2 <= mean;
        if fits_into_step
            && is_within_share
            && helps(bundle, moved_load)
            && has_space(state, target.group, moved_bytes + bundle.bytes)
        {
            members.extend_from_slice(&bundle.members);
            moved_load += load(bundle);
            moved_bytes += bundle.bytes;
        }
    }
    if moved_load == 0 {
        return None;
    }

    let reason = format!(
        "group {} carries more than group {}",
        source.group, target.group
    );
    Some(move_to(target.group, members, &reason))
}

//! Explains why the controller cannot move topics and queues as it should.

use std::cmp::Reverse;

use millrace_model::catalog::Movable;
use millrace_model::{Catalog, GroupId, limit};

use super::admission::move_command;
use super::disks::Disks;
use super::spread::{self, BUSY, Bundle, Pin, Resources, STEP_BYTES_MAX};
use super::state::State;

pub(super) fn warnings(state: &State, resources: &Resources) -> Vec<String> {
    let disks = Disks::of_state(state);
    let mut warnings = Vec::new();
    for strays in &resources.strays {
        if let Some(first) = strays.members.first()
            && let Some(shortage) = disks.shortage(strays.group, strays.bytes)
        {
            warnings.push(format!(
                "transactions or queue limits do not hold until {first} has moved: {shortage}"
            ));
        }
    }

    warnings.extend_from_slice(&resources.refusals);
    warnings.extend(retirement(state, resources));
    warnings.extend(busy_group(state, resources));
    warnings
}

/// Reports a move that is blocked by a full disk at its target. Moves that have begun have already
/// reserved their space.
pub(super) fn full_target(state: &State, catalog: &Catalog) -> Option<String> {
    let disks = Disks::of_state(state);
    let mut moves = catalog.moving();
    let (resource, moving) =
        moves.find(|(_, moving)| !moving.handover_started && disks.is_full(moving.to))?;
    Some(format!(
        "the move of {resource} to group {} is short of disk space: free some, or cancel it with \
         `{}`",
        moving.to,
        move_command(&resource, moving.from)
    ))
}

/// The reason why the retiring group cannot be emptied, if any.
pub(super) fn retirement(state: &State, resources: &Resources) -> Option<String> {
    let stuck = resources.leaving.first()?;
    let group = stuck.group;
    let first = stuck.members.first()?;
    if let Some(other) = spread::unsettled_group(state) {
        return Some(format!(
            "group {group} is not emptied until all replicas of group {other} are up and placed"
        ));
    }
    if spread::evacuate(state, &resources.leaving).is_some() {
        return None;
    }

    let to = spread::open_groups(state).next()?;
    let remedy = match &stuck.pin {
        Some(Pin::Resting) => return None,
        Some(Pin::Tied(_) | Pin::Stalls(_)) => format!(
            "a move would interrupt it, so run `{}` at a suitable time",
            move_command(first, to)
        ),
        _ => cause(state, stuck, to)?,
    };
    Some(format!(
        "group {group} cannot be dissolved while it holds {first}: {remedy}"
    ))
}

/// Explains why one group with several busy resources still carries most of the load.
fn busy_group(state: &State, resources: &Resources) -> Option<String> {
    let bundles = &resources.bundles;
    if spread::unsettled_group(state).is_some() || spread::even_out(state, bundles).is_some() {
        return None;
    }

    let bundles_in = |group: GroupId| bundles.iter().filter(move |bundle| bundle.group == group);
    let load = |group: &GroupId| {
        bundles_in(*group)
            .map(|bundle| bundle.bytes_per_second)
            .sum::<u64>()
    };
    let lightest = spread::open_groups(state).min_by_key(load)?;
    let group = spread::open_groups(state).max_by_key(load)?;
    let highest_load = load(&group);
    if highest_load < BUSY || load(&lightest) * 4 > highest_load {
        return None;
    }

    // A single source of load gains nothing from another group.
    let busiest_source = bundles_in(group)
        .map(|bundle| bundle.busiest_source)
        .max()?;
    let all_sources: u64 = bundles_in(group).map(|bundle| bundle.sources).sum();
    if busiest_source * 4 > all_sources * 3 {
        return None;
    }

    let busiest_bundle = bundles_in(group).min_by_key(|bundle| Reverse(bundle.bytes_per_second))?;
    let cause = cause(state, busiest_bundle, lightest)?;
    Some(format!("group {group} carries most of the load: {cause}"))
}

/// The obstacle to moving a bundle to `to`, with the remedy; `None` if it resolves itself.
fn cause(state: &State, bundle: &Bundle, to: GroupId) -> Option<String> {
    let first = bundle.members.first()?;
    let by_hand =
        |resource: &Movable| format!("run `{}` at a suitable time", move_command(resource, to));

    Some(match &bundle.pin {
        Some(Pin::Resting) => return None,
        Some(Pin::Redrive(resource)) => format!("{resource} stays until its redrive has ended"),
        Some(Pin::Raise(resource)) => {
            format!("{resource} stays until its keys are in its new partitions")
        }
        Some(Pin::Tied(resource)) => format!(
            "transactions or queue limits tie {resource} to other resources; give heavy traffic an \
             account without transactions, or queues that do not refuse messages"
        ),
        Some(Pin::Family(resource)) => format!(
            "dead-letter settings connect {resource} with more than {} queues; give some of them \
             another dead-letter queue",
            limit::MOVE_QUEUES_MAX
        ),
        Some(Pin::Stalls(resource)) => {
            format!(
                "consumers of {resource} would wait for its copy; {}",
                by_hand(resource)
            )
        }
        None => match Disks::of_state(state).shortage(to, bundle.bytes) {
            Some(shortage) => format!("{first} cannot move, since {shortage}"),
            None if bundle.bytes > STEP_BYTES_MAX => format!(
                "{first} and its queues hold more than {} GiB; {}",
                STEP_BYTES_MAX >> 30,
                by_hand(first)
            ),
            None => {
                let hub = bundle.hub.as_ref()?;
                format!(
                    "its topics and queues are connected through {hub}; give each a queue of its \
                     own, or move some with `millrace cluster move`"
                )
            }
        },
    })
}

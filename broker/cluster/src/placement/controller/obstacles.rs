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
    let apart = resources.strays.iter().filter_map(|it| {
        let (first, shortage) = (it.members.first()?, disks.shortage(it.group, it.bytes)?);
        Some(format!(
            "transactions or queue limits do not hold until {first} has moved: {shortage}"
        ))
    });
    let others = retirement(state, resources).into_iter();
    let others = others.chain(busy_group(state, resources));
    apart
        .chain(resources.refusals.clone())
        .chain(others)
        .collect()
}

/// Reports a move that is blocked by a full disk at its target. Moves that have begun have already
/// reserved their space.
pub(super) fn full_target(state: &State, catalog: &Catalog) -> Option<String> {
    let disks = Disks::of_state(state);
    let mut moves = catalog.moving();
    let (resource, moving) = moves.find(|(_, it)| !it.leaves && disks.is_full(it.to))?;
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
    let (group, first) = (stuck.group, stuck.members.first()?);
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
    let held = |group: GroupId| bundles.iter().filter(move |it| it.group == group);
    let load = |group: &GroupId| held(*group).map(|it| it.bytes_per_second).sum::<u64>();
    let to = spread::open_groups(state).min_by_key(load)?;
    let group = spread::open_groups(state).max_by_key(load)?;
    let (most, least) = (load(&group), load(&to));
    // A single source of load gains nothing from another group.
    let busiest = held(group).map(|it| it.busiest_source).max()?;
    let sources: u64 = held(group).map(|it| it.sources).sum();
    if most < BUSY || least * 4 > most || busiest * 4 > sources * 3 {
        return None;
    }
    let mut held: Vec<_> = held(group).collect();
    held.sort_by_key(|it| Reverse(it.bytes_per_second));
    let cause = cause(state, held.first()?, to)?;
    Some(format!("group {group} carries most of the load: {cause}"))
}

/// The obstacle to moving a bundle to `to`, with the remedy; `None` if it resolves itself.
fn cause(state: &State, bundle: &Bundle, to: GroupId) -> Option<String> {
    let first = bundle.members.first()?;
    let by_hand = |it: &Movable| format!("run `{}` at a suitable time", move_command(it, to));
    Some(match &bundle.pin {
        Some(Pin::Resting) => return None,
        Some(Pin::Redrive(it)) => format!("{it} stays until its redrive has ended"),
        Some(Pin::Raise(it)) => format!("{it} stays until its keys are in its new partitions"),
        Some(Pin::Tied(it)) => format!(
            "transactions or queue limits tie {it} to other resources; give heavy traffic an \
             account without transactions, or queues that do not refuse messages"
        ),
        Some(Pin::Family(it)) => format!(
            "dead-letter settings connect {it} with more than {} queues; give some of them \
             another dead-letter queue",
            limit::MOVE_QUEUES_MAX
        ),
        Some(Pin::Stalls(it)) => {
            format!("consumers of {it} would wait for its copy; {}", by_hand(it))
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

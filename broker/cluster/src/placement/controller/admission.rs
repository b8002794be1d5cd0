//! Admission of all topic and queue moves, whoever requests them.
//!
//! It measures what would be copied, picks the side that moves, and checks the target's disks and
//! how long consumers would wait.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use millrace_machine::Machine;
use millrace_model::catalog::{Movable, MoveCause, MoveRequest};
use millrace_model::log::command::CatalogCommand;
use millrace_model::log::query::Footprint;
use millrace_model::ports::ChangeError;
use millrace_model::{
    Catalog, Feature, GroupId, Outcome, Query, QueryResponse, Tables, Timestamp, Unavailable,
};

use super::disks::{Disks, mib};
use super::inventory::Footprints;
use super::spread::STALLING_BYTES_MAX;
use crate::node::Node;
use crate::node::request;

/// The effort of moving an empty resource, in bytes.
const RESOURCE_BYTES: u64 = 64 << 10;

const QUERIES_AT_ONCE: usize = 16;

/// Measures the resources of a request, and those that are moving already.
pub(super) async fn measure(
    node: &Node,
    catalog: &Arc<Catalog>,
    request: &MoveRequest,
) -> Result<Footprints, Unavailable> {
    let is_copied = |resource: &&Movable| request.to.is_none_or(|to| !stays(catalog, resource, to));
    let requested = request.resources.iter().filter(is_copied).cloned();
    let requested: Vec<_> = requested.map(|resource| (resource, true)).collect();
    let moving: Vec<_> = catalog
        .moving()
        .map(|(resource, _)| (resource, false))
        .collect();

    let resources = stream::iter(moving.into_iter().chain(requested));
    let measured = resources.map(|(resource, is_requested)| async move {
        match footprint(node, catalog, &resource).await {
            // Another move that is stuck must not prevent this one.
            Err(_) if !is_requested => Ok((resource, Footprint::default())),
            measured => measured.map(|footprint| (resource, footprint)),
        }
    });
    measured.buffered(QUERIES_AT_ONCE).try_collect().await
}

/// Whether a resource is in `to`, moves there, or has yet to leave it.
fn stays(catalog: &Catalog, resource: &Movable, to: GroupId) -> bool {
    let place = resource.place(catalog).ok();
    place.is_none_or(|(group, moving)| group == to || moving.is_some_and(|moving| moving.to == to))
}

/// Queries the size of a resource from its group. In an older format, estimates it instead.
async fn footprint(
    node: &Node,
    catalog: &Arc<Catalog>,
    resource: &Movable,
) -> Result<Footprint, Unavailable> {
    let is_exact = catalog.has(Feature::MoveQueries);
    let (group, query) = match (catalog.topics.get(resource.name()), resource.queue(catalog)) {
        (_, Some(queue)) if is_exact => (queue.group, Query::QueueFootprint(queue.id)),
        (Some(route), None) if is_exact => {
            let subscriptions = route
                .subscriptions
                .values()
                .map(|subscription| subscription.id)
                .collect();
            let group = route.topic.arriving_from().unwrap_or(route.topic.group);
            (group, Query::TopicFootprint(route.topic.id, subscriptions))
        }
        _ => return Ok(super::inventory::estimate(node, catalog, resource)),
    };

    Ok(match request::query(node, group, query).await? {
        QueryResponse::Footprint(footprint) => footprint,
        _ => Footprint::default(),
    })
}

/// The resources that move and their target, if the move is admitted.
///
/// # Errors
/// The objection to the cheapest option, with its remedy.
pub(super) fn decide(
    catalog: &Arc<Catalog>,
    request: &MoveRequest,
    footprints: &Footprints,
    mut disks: Disks,
) -> Result<(Vec<Movable>, GroupId), ChangeError> {
    let footprint = |resource: &Movable| footprints.get(resource).copied().unwrap_or_default();
    for (resource, moving) in catalog.moving() {
        disks.promise(moving.to, footprint(&resource).bytes);
    }

    // Each possible target, with the resources that would be copied to it, the cheapest first.
    let mut options = Vec::new();
    for to in possible_targets(catalog, request) {
        let copied: Vec<_> = request
            .resources
            .iter()
            .filter(|resource| !stays(catalog, resource, to))
            .map(|resource| (resource.clone(), footprint(resource)))
            .collect();
        options.push((to, copied));
    }
    options.sort_by_key(|(_, copied)| copied.iter().map(|(_, size)| effort(size)).sum::<u64>());

    let mut first_objection = None;
    for (to, copied) in options {
        let mut objection = objection(request.cause, to, &copied, &disks);
        let resources = match request.to {
            Some(_) => request.resources.clone(),
            None => copied.into_iter().map(|(resource, _)| resource).collect(),
        };

        // With an explicit target, the catalog refuses the command itself later.
        if objection.is_none() && request.to.is_none() {
            objection = refusal(catalog, &resources, to);
        }
        if objection.is_none() {
            return Ok((resources, to));
        }
        first_objection = first_objection.or(objection);
    }
    Err(ChangeError::Conflict(first_objection.unwrap_or_default()))
}

/// The request's target. Without one, the open groups that hold any of its resources, or else the
/// first data group.
fn possible_targets(catalog: &Catalog, request: &MoveRequest) -> Vec<GroupId> {
    if let Some(to) = request.to {
        return vec![to];
    }

    let mut targets = Vec::new();
    for resource in &request.resources {
        if let Ok((group, _)) = resource.place(catalog)
            && !catalog.layout.is_closed(group)
            && !targets.contains(&group)
        {
            targets.push(group);
        }
    }
    if targets.is_empty() {
        targets.push(GroupId::DATA);
    }
    targets
}

/// The cost of moving a resource, in bytes. Those that consumers wait for weigh more.
fn effort(footprint: &Footprint) -> u64 {
    RESOURCE_BYTES + footprint.bytes + 4 * footprint.stalling_bytes
}

/// Why the resources must not be `copied` to group `to`: a disk lacks the space, or consumers would
/// wait too long.
fn objection(
    cause: MoveCause,
    to: GroupId,
    copied: &[(Movable, Footprint)],
    disks: &Disks,
) -> Option<String> {
    let (largest, _) = copied.iter().max_by_key(|(_, size)| size.bytes)?;
    let bytes = copied.iter().map(|(_, size)| size.bytes).sum();
    if let Some(shortage) = disks.shortage(to, bytes) {
        return Some(format!("{largest} cannot move: {shortage}"));
    }

    let (slowest, footprint) = copied.iter().max_by_key(|(_, size)| size.stalling_bytes)?;
    let may_stall = matches!(cause, MoveCause::Operator | MoveCause::Ties);
    (!may_stall && footprint.stalling_bytes > STALLING_BYTES_MAX).then(|| {
        format!(
            "{slowest} would have to move, and its new messages would wait for a copy of {} MiB: \
             run `{}` at a suitable time",
            mib(footprint.stalling_bytes),
            move_command(slowest, to)
        )
    })
}

/// The command line that moves a resource.
pub(super) fn move_command(resource: &Movable, to: GroupId) -> String {
    let name = resource.name();
    let account = name.account().filter(|account| !account.is_default());
    let (flag, name) = match account {
        Some(account) => (
            format!(" --account {account}"),
            account.short(name.as_str()),
        ),
        None => (String::new(), name.as_str().into()),
    };

    let what = match resource {
        Movable::Topic(_) => format!("--topic {name}"),
        Movable::Queue(_) => name.into_owned(),
        Movable::Partition(_, index) => format!("--partition {index} {name}"),
    };
    format!("millrace cluster move {what} {to}{flag}")
}

/// The reason why the catalog would refuse a move, if any.
fn refusal(catalog: &Arc<Catalog>, resources: &[Movable], to: GroupId) -> Option<String> {
    let resources = resources.to_vec();
    let mut copy = Machine::<dyn Tables>::copy_catalog(Arc::clone(catalog));
    match copy.change(CatalogCommand::Move { resources, to }, Timestamp(0)) {
        Ok(Outcome::Refused(refusal)) => Some(refusal.to_string()),
        _ => None,
    }
}

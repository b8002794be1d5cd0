//! Admission of all topic and queue moves, whoever requests them.
//!
//! It measures what would be copied, picks the side that moves, and checks the target's disks and
//! how long consumers would wait.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use millrace_machine::Machine;
use millrace_model::catalog::{Movable, MoveCause, MoveRequest};
use millrace_model::log::command::CatalogCommand;
use millrace_model::log::query::Footprint;
use millrace_model::ports::ChangeError;
use millrace_model::{
    Answer, Catalog, Feature, GroupId, Outcome, Query, Tables, Timestamp, Unavailable,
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
    let is_copied = |it: &&Movable| request.to.is_none_or(|to| !stays(catalog, it, to));
    let asked = request.resources.iter().filter(is_copied).cloned();
    let asked: Vec<_> = asked.map(|it| (it, true)).collect();
    let moving: Vec<_> = catalog.moving().map(|(it, _)| (it, false)).collect();
    let measured = stream::iter(moving.into_iter().chain(asked)).map(|(it, is_asked)| async move {
        match footprint(node, catalog, &it).await {
            // Another move that is stuck must not prevent this one.
            Err(_) if !is_asked => Ok((it, Footprint::default())),
            measured => measured.map(|footprint| (it, footprint)),
        }
    });
    measured.buffered(QUERIES_AT_ONCE).try_collect().await
}

/// Whether a resource is in `to`, moves there, or has yet to leave it.
fn stays(catalog: &Catalog, resource: &Movable, to: GroupId) -> bool {
    let place = resource.place(catalog).ok();
    place.is_none_or(|(group, moving)| group == to || moving.is_some_and(|it| it.to == to))
}

async fn footprint(
    node: &Node,
    catalog: &Arc<Catalog>,
    of: &Movable,
) -> Result<Footprint, Unavailable> {
    let is_exact = catalog.has(Feature::MoveQueries);
    let (group, query) = match (catalog.topics.get(of.name()), of.queue(catalog)) {
        (_, Some(queue)) if is_exact => (queue.group, Query::QueueFootprint(queue.id)),
        (Some(route), None) if is_exact => {
            let subscriptions = route.subscriptions.values().map(|it| it.id).collect();
            let group = route.topic.arriving_from().unwrap_or(route.topic.group);
            (group, Query::TopicFootprint(route.topic.id, subscriptions))
        }
        _ => return Ok(super::inventory::estimate(node, catalog, of)),
    };
    Ok(match request::query(node, group, query).await? {
        Answer::Footprint(footprint) => footprint,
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
    let footprint = |it: &Movable| footprints.get(it).copied().unwrap_or_default();
    for (resource, moving) in catalog.moving() {
        disks.promise(moving.to, footprint(&resource).bytes);
    }
    let mut seen = BTreeSet::new();
    let homes = request.resources.iter();
    let homes = homes.filter_map(|it| Some(it.place(catalog).ok()?.0));
    let homes = homes.filter(|it| !catalog.layout.is_closed(*it) && seen.insert(*it));
    let mut targets = request.to.map_or_else(|| homes.collect(), |to| vec![to]);
    targets.extend(targets.is_empty().then_some(GroupId::DATA));
    let mut ways = Vec::from_iter(targets.into_iter().map(|to| {
        let copied = request
            .resources
            .iter()
            .filter(|it| !stays(catalog, it, to));
        let copied: Vec<_> = copied.map(|it| (it.clone(), footprint(it))).collect();
        (to, copied)
    }));
    ways.sort_by_key(|(_, copied)| {
        let effort = |it: &Footprint| RESOURCE_BYTES + it.bytes + 4 * it.stalling_bytes;
        copied.iter().map(|(_, it)| effort(it)).sum::<u64>()
    });
    let mut first_objection = None;
    for (to, copied) in ways {
        let objection = objection(request.cause, to, &copied, &disks);
        let resources = match request.to {
            Some(_) => request.resources.clone(),
            None => copied.into_iter().map(|(it, _)| it).collect(),
        };
        // With an explicit target, the catalog refuses the command itself later.
        let refused = || {
            request
                .to
                .map_or_else(|| refusal(catalog, &resources, to), |_| None)
        };
        match objection.or_else(refused) {
            None => return Ok((resources, to)),
            objection => first_objection = first_objection.or(objection),
        }
    }
    Err(ChangeError::Conflict(first_objection.unwrap_or_default()))
}

fn objection(
    cause: MoveCause,
    to: GroupId,
    copied: &[(Movable, Footprint)],
    disks: &Disks,
) -> Option<String> {
    let (largest, _) = copied.iter().max_by_key(|(_, it)| it.bytes)?;
    let bytes = copied.iter().map(|(_, it)| it.bytes).sum();
    if let Some(shortage) = disks.shortage(to, bytes) {
        return Some(format!("{largest} cannot move: {shortage}"));
    }
    let (slowest, footprint) = copied.iter().max_by_key(|(_, it)| it.stalling_bytes)?;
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
    let account = name.account().filter(|it| !it.is_default());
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

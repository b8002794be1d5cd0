//! Estimates the memory that a plan takes until its event is accepted.

use std::mem::size_of;

use bytes::Bytes;
use millrace_model::Decision;
use millrace_model::log::command::{Delivery, Park};
use millrace_model::router::{Explained, Plan};

use super::Request;

/// A plan keeps room for this many more deliveries, since giving it back costs time.
const SPARE_DELIVERIES_MAX: usize = 8;

/// Shrinks lists of deliveries, whose capacity is charged and can be twice their length.
pub(super) fn release_spare_room(plans: &mut [Plan]) {
    for plan in plans {
        if plan.deliveries.capacity() - plan.deliveries.len() > SPARE_DELIVERIES_MAX {
            plan.deliveries.shrink_to_fit();
        }
    }
}

/// Estimates the bytes that an attempt adds to its request: the admitted events, and the plans.
pub(super) fn attempt_bytes(admitted: Option<&Request>, plans: &[Plan]) -> usize {
    let events = admitted.iter().flat_map(|request| &request.passed.stored);
    events.map(Bytes::len).sum::<usize>() + plans.iter().map(plan_bytes).sum::<usize>()
}

/// Estimates the bytes of memory that a plan takes.
fn plan_bytes(plan: &Plan) -> usize {
    let deliveries = plan.deliveries.capacity() * size_of::<Delivery>();
    let parked = plan.parked.iter().map(parked_bytes);
    let decisions = plan.decisions.iter().map(decision_bytes);
    let explained = plan.explained.iter().map(explained_bytes);
    let bodies = plan.bodies.iter().map(Bytes::len);
    let rest = parked.chain(decisions).chain(explained).chain(bodies);
    deliveries + rest.sum::<usize>()
}

fn decision_bytes(decision: &Decision) -> usize {
    let reason = decision.reason.as_ref().map_or(0, String::len);
    size_of::<Decision>() + size_of_val(&*decision.topics) + reason
}

fn parked_bytes(park: &Park) -> usize {
    let plugin = park.plugin.as_ref().map_or(0, String::len);
    size_of::<Park>() + park.code.len() + park.detail.len() + plugin
}

fn explained_bytes(explained: &Explained) -> usize {
    let to = explained
        .to
        .iter()
        .map(|name| size_of::<String>() + name.len());
    let reason = explained.reason.as_ref().map_or(0, String::len);
    let forms = size_of_val(&explained.forms[..]);
    size_of::<Explained>() + explained.name.len() + reason + to.sum::<usize>() + forms
}

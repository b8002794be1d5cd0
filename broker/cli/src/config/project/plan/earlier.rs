//! Compares the members of an earlier change that is on trial or rolled back. Their records have
//! its new side, and the broker shows its old one, which must not be taken for drift.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::config::fields::trial_field;
use crate::config::project::item::{Action, Item, StoredResource};
use crate::config::project::merge::VersionState;
use crate::config::project::record::{Record, digest};
use crate::config::project::unit::{ChangeState, Membership, ROUTING_FIELDS};

/// Returns the fields and the state of such a change.
fn unpromoted(membership: Option<&Membership>) -> Option<(&[String], VersionState)> {
    let member = membership?;
    match member.state {
        ChangeState::Running => Some((&member.fields, VersionState::OnTrial)),
        ChangeState::RolledBack => Some((&member.fields, VersionState::RolledBack)),
        ChangeState::Promoted => None,
    }
}

/// Returns the record as it would be without that change.
pub(super) fn record_in_force(record: &Record, current: &StoredResource) -> Record {
    let mut record = record.clone();
    let fields = unpromoted(current.membership.as_ref()).map(|(fields, _)| fields);
    for field in fields.unwrap_or_default() {
        match current.fields.values.get(field) {
            Some(value) => record.fields.insert(field.clone(), digest(value)),
            None => record.fields.remove(field),
        };
    }
    record
}

fn has_same_routing(item: &Item, applied: &Record) -> bool {
    let is_same = |field: &&str| item.record.fields.get(*field) == applied.fields.get(*field);
    ROUTING_FIELDS.iter().all(is_same)
}

/// Leaves the routing fields to that change, if the file still has its new side.
pub(super) fn keep_fields(item: &mut Item, applied: &Record) {
    let Some((fields, state)) = unpromoted(item.membership.as_ref()) else {
        return;
    };
    if has_same_routing(item, applied) && fields.iter().any(|field| item.merge.writes(field)) {
        let fields = BTreeSet::from_iter(fields);
        let pending = item
            .merge
            .written
            .extract_if(.., |field| fields.contains(field));
        item.merge.pending = pending.collect();
        item.merge.version_state = Some(state);
    }
}

/// Leaves a dormant resource to the change that adds it, unless the file has changed its routing.
pub(super) fn keep_addition(item: &mut Item, applied: &Record) -> bool {
    let change = unpromoted(item.membership.as_ref()).filter(|_| has_same_routing(item, applied));
    item.merge.version_state = change.map(|(_, state)| state);
    item.action = Action::Keep;
    item.current = None;
    item.merge.version_state.is_some()
}

/// Notes that a resource which the file deletes is already removed by that change.
pub(super) fn keep_removal(item: &mut Item) {
    if let Some(([], state)) = unpromoted(item.membership.as_ref()).filter(|_| !item.is_dormant()) {
        item.merge.version_state = Some(state);
    }
}

/// Returns the canary that shows a change which goes on. A `PUT` without it would roll that back.
pub(super) fn shown_trial(item: &Item) -> Option<Value> {
    let member = item.membership.as_ref().filter(|_| !item.is_replaced)?;
    let canary = member.response.get(trial_field(&item.key.kind)?);
    canary
        .filter(|_| member.state == ChangeState::Running)
        .cloned()
}

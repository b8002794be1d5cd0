//! Compares the members of an earlier change that is on trial or rolled back. Their records have
//! its new side, and the broker shows its old one, which must not be taken for drift.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::config::dry_run::Rollbacks;
use crate::config::fields::trial_field;
use crate::config::key::Key;
use crate::config::project::item::{Action, Item, StoredResource};
use crate::config::project::merge::VersionState;
use crate::config::project::record::LastApplied;
use crate::config::project::unit::{ChangeState, Membership, ROUTING_FIELDS};

/// Returns the fields and state of a change that is on trial or rolled back.
fn unpromoted(membership: Option<&Membership>) -> Option<(&[String], VersionState)> {
    let member = membership?;
    match member.state {
        ChangeState::Running => Some((&member.fields, VersionState::OnTrial)),
        ChangeState::RolledBack => Some((&member.fields, VersionState::RolledBack)),
        ChangeState::Promoted => None,
    }
}

/// Returns the trials that add one of these members. The broker refuses to write such a member
/// during its trial, so a dry run has to roll that back first.
pub(super) fn trials_with_additions<'m>(
    members: impl Iterator<Item = (&'m Key, &'m Membership)>,
) -> Rollbacks {
    members
        .filter(|(_, member)| member.state == ChangeState::Running && member.is_dormant())
        .map(|(key, member)| (key.account.clone(), member.number))
        .collect()
}

/// Returns those of such trials that this apply replaces.
pub(super) fn replaced_with_additions<'i>(items: impl Iterator<Item = &'i Item>) -> Rollbacks {
    let replaced = items.filter(|item| item.is_replaced);
    trials_with_additions(replaced.filter_map(|item| Some((&item.key, item.membership.as_ref()?))))
}

/// Returns the record as it would be without the unpromoted change.
pub(super) fn record_in_force(record: &LastApplied, current: &StoredResource) -> LastApplied {
    let mut record = record.clone();
    let fields = unpromoted(current.membership.as_ref()).map(|(fields, _)| fields);
    record.adopt(fields.unwrap_or_default(), &current.fields);
    record
}

fn has_same_routing(item: &Item, applied: &LastApplied) -> bool {
    let is_same = |field: &&str| item.record.fields.get(*field) == applied.fields.get(*field);
    ROUTING_FIELDS.iter().all(is_same)
}

/// Skips the fields that the unpromoted change already sets, if the file still matches it.
pub(super) fn keep_fields(item: &mut Item, applied: &LastApplied) {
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
pub(super) fn keep_addition(item: &mut Item, applied: &LastApplied) -> bool {
    item.action = Action::Keep;
    item.current = None;

    let Some((_, state)) = unpromoted(item.membership.as_ref()) else {
        return false;
    };
    if !has_same_routing(item, applied) {
        return false;
    }

    item.merge.version_state = Some(state);
    true
}

/// Marks a deletion that is already part of the unpromoted change.
pub(super) fn keep_removal(item: &mut Item) {
    let Some((changed_fields, state)) = unpromoted(item.membership.as_ref()) else {
        return;
    };

    // Additions and removals have no changed fields, and an addition is still dormant.
    let is_removal = changed_fields.is_empty() && !item.is_dormant();
    if is_removal {
        item.merge.version_state = Some(state);
    }
}

/// Returns the canary of a running change. A `PUT` without it would roll the change back.
pub(super) fn shown_trial(item: &Item) -> Option<Value> {
    let member = item.membership.as_ref()?;
    if item.is_replaced || member.state != ChangeState::Running {
        return None;
    }

    let field = trial_field(&item.key.kind)?;
    member.response.get(field).cloned()
}

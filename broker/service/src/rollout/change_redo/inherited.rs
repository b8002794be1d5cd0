//! What a redo takes over from the changes that its own has superseded.
//!
//! Those can no longer be redone themselves. Without their members, nothing would correct an event
//! that one of them has misrouted before or behind the members of the later change.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::rollout::change::ChangeState;
use millrace_model::{Catalog, SubscriptionId};

/// Returns the members of `superseded`, which lists the newest change first, that `change` lacks.
/// The `new` side of each is the one in force.
pub(super) fn members(
    catalog: &Catalog,
    change: &RoutingChange,
    superseded: &[&RoutingChange],
) -> BTreeMap<SubscriptionId, ChangeMember> {
    let mut seen = BTreeSet::from_iter(change.members.values().map(|member| &member.name));
    let mut inherited = BTreeMap::new();

    for earlier in superseded {
        for (id, member) in earlier.members.iter() {
            if !seen.insert(&member.name) {
                continue;
            }

            let mut member = member.clone();
            if earlier.state == ChangeState::RolledBack {
                std::mem::swap(&mut member.old, &mut member.new);
            }
            if is_in_force(catalog, &member) {
                inherited.insert(*id, member);
            }
        }
    }
    inherited
}

/// Returns the latest change of each path through `change`, oldest first. A redo inherits no member
/// that another change has edited, so only the redos of all of them replace that of `change`.
pub(super) fn successors(catalog: &Catalog, change: &RoutingChange) -> Vec<u64> {
    let later = Vec::from_iter(catalog.changes.of(change.account).filter(|other| {
        other.number > change.number
            && other.state != ChangeState::RolledBack
            && catalog.share_a_path(change, other)
    }));

    let mut numbers = Vec::new();
    for (index, other) in later.iter().enumerate().rev() {
        let mut newer = later[..index].iter();
        if !newer.any(|newer| catalog.share_a_path(other, newer)) {
            numbers.push(other.number);
        }
    }
    numbers
}

/// Returns false for a member that was edited since, because nobody has asked to redo that edit.
fn is_in_force(catalog: &Catalog, member: &ChangeMember) -> bool {
    match catalog.member(&member.name) {
        Some(stored) => stored.config.canary().is_none() && stored.rules() == member.new,
        None => member.new.is_none(),
    }
}

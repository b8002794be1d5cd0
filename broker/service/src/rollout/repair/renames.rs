//! Finds the subscriptions that a change has replaced by others, as a rename does.

use std::collections::BTreeSet;

use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::rollout::change::{ChangeState, MemberName, Rules};
use millrace_model::{Account, Catalog, Timestamp};

use super::history::History;

/// Returns the affected subscriptions that were replaced at or after `since`, and their successors.
pub(super) fn renamed_since(
    catalog: &Catalog,
    account: Account,
    history: &History,
    since: Timestamp,
) -> BTreeSet<MemberName> {
    let mut changes = Vec::from_iter(catalog.changes.of(account));
    changes.retain(|change| change.state == ChangeState::Promoted && change.latest.at >= since);

    let mut names = BTreeSet::new();
    for change in changes.into_iter().rev() {
        for removed in change
            .members
            .values()
            .filter(|member| member.new.is_none())
        {
            let index = history.index_by_name(&removed.name);
            let is_affected = index.is_some_and(|index| history.is_affected(index));
            if !is_affected && !names.contains(&removed.name) {
                continue;
            }
            for successor in successors(change, removed) {
                names.extend([removed.name.clone(), successor.name.clone()]);
            }
        }
    }
    names
}

/// Returns the subscriptions that a change adds beside a removed one, with one of its destinations.
fn successors<'c>(
    change: &'c RoutingChange,
    removed: &'c ChangeMember,
) -> impl Iterator<Item = &'c ChangeMember> {
    let served = Vec::from_iter(removed.old.iter().flat_map(Rules::destinations));
    change.members.values().filter(move |added| {
        let mut destinations = added.new.iter().flat_map(Rules::destinations);
        added.old.is_none()
            && added.name.topic == removed.name.topic
            && destinations.any(|destination| served.contains(&destination))
    })
}

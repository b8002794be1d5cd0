//! Each leader changes its group's membership until it matches the layout. Without balancing, every
//! member is a wanted voter.
//!
//! A new member is added as a learner, and votes once it has caught up. No voter leaves before all
//! wanted members vote. The next step follows from the membership alone, never from an event, so a
//! leader continues its predecessor's work whenever and however it took over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::GroupId;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;

use crate::group::Group;
use crate::group::members::{self, GroupChangeError, has_caught_up};
use crate::node::Node;
use crate::node::request;
use crate::raft::types::Member;

const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Polling interval, since the cluster's members can change without a new layout.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

enum Step {
    /// A change of voters stopped between its two steps.
    Finish,
    /// This node was alone before, or has moved.
    CorrectAddress(Member),
    Add(u64, Member),
    Promote(u64),
    Remove(u64),
    /// This node was elected while it was being removed from the voters.
    HandOver(u64),
}

/// Runs for as long as the replica does.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    let mut layouts = node.meta().view().layout.subscribe();
    let mut leaders = group.leadership().subscribe();
    let mut memberships = group.raft().server_metrics();
    loop {
        if let Some(step) = next_step(&node, &group) {
            if let Err(error) = take_step(&node, &group, step).await {
                tracing::debug!(group = %group.id(), %error, "the membership is unchanged");
            }
            tokio::time::sleep(STEP_INTERVAL).await;
            continue;
        }

        tokio::select! {
            _ = layouts.changed() => {}
            _ = leaders.changed() => {}
            // A follower has no steps to take, and its metrics change with each append.
            changed = memberships.changed(), if group.is_leader() => if changed.is_err() { return },
            () = tokio::time::sleep_until(millrace_transport::next_tick(IDLE_INTERVAL)) => {}
        }
    }
}

/// The next change of the group's membership, if this node leads it and one is needed.
fn next_step(node: &Node, group: &Group) -> Option<Step> {
    if !group.is_leader() {
        return None;
    }

    // First repair what an interrupted change or a restart has left behind.
    if members::is_half_done(group) {
        return Some(Step::Finish);
    }
    let (members, voters) = members::settled(group).ok()?;
    if let Some(corrected) = corrected_address(node, &members) {
        return Some(Step::CorrectAddress(corrected));
    }
    if !voters.contains(&node.options().node) {
        return Some(Step::HandOver(members::successor(group)?));
    }

    let catalog = node.catalog();
    let cluster_members = node.membership().members.get();
    let Some(wanted) = catalog.layout.replicas.get(&group.id()) else {
        return promotion(
            group,
            members.keys().filter(|member| !voters.contains(member)),
        );
    };

    // Remove an unwanted learner, except from group 0, which every node observes.
    if group.id() != GroupId::CATALOG
        && let Some(learner) = members
            .keys()
            .find(|member| !voters.contains(member) && !wanted.contains(member))
    {
        return Some(Step::Remove(*learner));
    }

    if let Some(new) = wanted.iter().find(|voter| !members.contains_key(voter)) {
        return Some(Step::Add(*new, cluster_members.get(new)?.clone()));
    }
    if let Some(step) = promotion(group, wanted.difference(&voters)) {
        return Some(step);
    }

    // Remove unresponsive voters first and the leader last, so that its successor stays.
    let surplus = voters.difference(wanted).copied();
    surplus
        .min_by_key(|voter| (*voter == node.options().node, group.is_reachable(*voter)))
        .map(Step::Remove)
}

/// Prefers a learner that has caught up, so that an absent one does not delay the others.
fn promotion<'l>(group: &Group, learners: impl Iterator<Item = &'l u64>) -> Option<Step> {
    let next = learners.min_by_key(|learner| !has_caught_up(group, **learner))?;
    Some(Step::Promote(*next))
}

/// This node with its address from `--cluster`, if the membership has another one.
fn corrected_address(node: &Node, members: &BTreeMap<u64, Member>) -> Option<Member> {
    let local = node.options().node;
    let address = node.membership().founding.list.get(&local)?;
    let stored = members
        .get(&local)
        .filter(|member| member.address != *address)?;
    Some(Member {
        address: address.clone(),
        incarnation: stored.incarnation,
    })
}

/// Carries out `step`, or the one that replaces it once the layout is known to be current.
async fn take_step(node: &Node, group: &Arc<Group>, step: Step) -> Result<(), GroupChangeError> {
    let step = match step {
        Step::Promote(learner) if !has_caught_up(group, learner) => return Ok(()),
        Step::Finish => Some(step),
        // Until a new leader has committed an entry, openraft refuses the change and logs an error.
        Step::CorrectAddress(_) => match group.linear(node.commit_deadline()).await {
            Ok(_) => Some(step),
            Err(_) => None,
        },
        // An outdated layout would undo a finished move.
        _ => match request::fresh(node, node.meta_route()).await {
            Ok(()) => next_step(node, group),
            Err(_) => None,
        },
    };

    let change = match step {
        Some(Step::Finish) => return Ok(members::finish(group).await?),
        Some(Step::CorrectAddress(member)) => {
            ChangeMembers::SetNodes(BTreeMap::from([(node.options().node, member)]))
        }
        Some(Step::Add(new, member)) => ChangeMembers::AddNodes(BTreeMap::from([(new, member)])),
        Some(Step::Promote(learner)) if has_caught_up(group, learner) => {
            let voter = ChangeMembers::AddVoterIds(BTreeSet::from([learner]));
            members::propose(group, voter, true).await?;
            tracing::info!(
                group = %group.id(), node = learner,
                "learner caught up and was promoted to voter"
            );
            return Ok(());
        }
        Some(Step::Remove(old)) => {
            return members::remove(group, old, group.id() == GroupId::CATALOG).await;
        }
        Some(Step::HandOver(to)) => {
            return members::transfer(group, to, members::TRANSFER_MAX).await;
        }
        Some(Step::Promote(_)) | None => return Ok(()),
    };
    Ok(members::propose(group, change, true).await?)
}

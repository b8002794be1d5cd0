//! Each leader changes its group's membership until it matches the layout.
//!
//! A new member is added as a learner, and votes once it has caught up. No voter leaves before all
//! wanted members vote. The next step follows from the membership alone, so a new leader continues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::GroupId;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;

use crate::group::Group;
use crate::group::members::{self, GroupChangeError};
use crate::node::Node;
use crate::node::request;
use crate::raft::types::Member;

const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Polling interval, since the cluster's members can change without a new layout.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

enum Step {
    Add(u64, Member),
    Promote(u64),
    Remove(u64),
    /// This node was elected while it was being removed from the voters.
    HandOver(u64),
}

/// Runs for as long as the replica does.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    node.balanced().await;
    let mut layouts = node.meta().view().layout.subscribe();
    let (mut leaders, mut memberships) = (
        group.leadership().subscribe(),
        group.raft().server_metrics(),
    );
    loop {
        if next_step(&node, &group).is_some() {
            if let Err(error) = take_step(&node, &group).await {
                tracing::debug!(group = %group.id(), %error, "the membership is unchanged");
            }
            tokio::time::sleep(STEP_INTERVAL).await;
            continue;
        }
        tokio::select! {
            _ = layouts.changed() => {}
            _ = leaders.changed() => {}
            changed = memberships.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(millrace_transport::next_tick(IDLE_INTERVAL)) => {}
        }
    }
}

fn next_step(node: &Node, group: &Group) -> Option<Step> {
    if !group.is_leader() {
        return None;
    }
    let (members, voters) = members::settled(group).ok()?;
    if !voters.contains(&node.options().node) {
        return Some(Step::HandOver(members::successor(group)?));
    }
    let (catalog, cluster) = (node.catalog(), node.membership().members.get());
    let wanted = catalog.layout.replicas.get(&group.id())?;
    if group.id() != GroupId::CATALOG
        && let Some(learner) = members
            .keys()
            .find(|it| !voters.contains(it) && !wanted.contains(it))
    {
        return Some(Step::Remove(*learner));
    }
    if let Some(new) = wanted.iter().find(|it| !members.contains_key(it)) {
        return Some(Step::Add(*new, cluster.get(new)?.clone()));
    }
    if let Some(learner) = wanted.difference(&voters).next() {
        return Some(Step::Promote(*learner));
    }
    // Remove unresponsive voters first and the leader last, so that its successor stays.
    let surplus = voters.difference(wanted).copied();
    surplus
        .min_by_key(|it| (*it == node.options().node, group.hears(*it)))
        .map(Step::Remove)
}

async fn take_step(node: &Node, group: &Arc<Group>) -> Result<(), GroupChangeError> {
    // An outdated layout would undo a finished move.
    if request::fresh(node, node.meta_route()).await.is_err() {
        return Ok(());
    }
    let has_caught_up = |learner| {
        group.hears(learner)
            && members::lag(group, learner).is_some_and(|it| it <= members::LAG_MAX)
    };
    let change = match next_step(node, group) {
        Some(Step::Add(new, member)) => ChangeMembers::AddNodes(BTreeMap::from([(new, member)])),
        Some(Step::Promote(learner)) if has_caught_up(learner) => {
            ChangeMembers::AddVoterIds(BTreeSet::from([learner]))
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

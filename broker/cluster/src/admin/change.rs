//! Membership changes, leadership transfers and status queries across all groups.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::ports::{ChangeError, GroupStatus, MemberChange};
use millrace_model::{GroupId, Unavailable};
use tokio::time::Instant;

use crate::admin::version;
use crate::group::members::{GroupChange, GroupChangeError};
use crate::membership::handshake::{self, Purpose};
use crate::node::Node;
use crate::node::request::{ASK_AGAIN, with_leader};
use crate::raft::leadership::Leader;
use crate::raft::types::Member;
use crate::routing::forward::{self, Reply, Request};
use crate::routing::route::Route;

/// Timeout for the status of a group.
const STATUS_MAX: Duration = Duration::from_secs(1);

/// Timeout for a membership change in one group, including forwarding to its leader.
const CHANGE_MAX: Duration = Duration::from_secs(20);

/// The status of a group, from its leader. If the leader does not respond, this node reports which
/// members it reaches itself, so that an operator sees which nodes are missing.
pub(crate) async fn status(node: &Node, group: &Route) -> GroupStatus {
    let mut has_refused = false;
    if let Leader::At(leader) = group.leader() {
        let request = Request::Status { group: group.id() };
        let deadline = Instant::now() + STATUS_MAX;
        let response = forward::send_read(node.peers(), leader, &request, deadline).await;
        if let Ok((Reply::Status(status), _)) = response {
            let applied = group.status().applied;
            return GroupStatus { applied, ..status };
        }
        has_refused = matches!(response, Err(Unavailable::NotReady(_)));
    }

    let mut status = group.status();
    // The node is up, but its replica has halted or is gone.
    status.leader.take_if(|_| has_refused);

    for member in &mut status.members {
        let is_local = member.node == node.options().node;
        let reaches = || is_local || node.peers().reaches(member.node);
        // Raft reports the last known leader even after the quorum is lost.
        if !*member.reachable.get_or_insert_with(reaches) && status.leader == Some(member.node) {
            status.leader = None;
        }
        if member.state == "leader" && status.leader != Some(member.node) {
            "follower".clone_into(&mut member.state);
        }
    }
    status
}

/// Changes the members or leaders of all groups that `change` concerns.
///
/// # Errors
/// [`ChangeError`]. Groups that were already changed stay changed, and the request can be repeated.
pub(crate) async fn change_members(
    node: &Node,
    change: MemberChange,
) -> Result<(), GroupChangeError> {
    let mut groups = node.routes();
    let layout = Arc::clone(&node.catalog().layout);
    let change = match change {
        MemberChange::Add { node: new, address } => {
            if layout.balancing.is_some() {
                // The controller gives the node its data groups.
                groups.truncate(1);
            }
            GroupChange::Add(new, probe(node, new, address).await?)
        }
        MemberChange::Remove { node } => {
            // Remove the node from group 0 last, once all other groups have removed it: connections
            // to a node are kept only while it is a member of group 0.
            groups.reverse();
            GroupChange::Remove(node)
        }
        MemberChange::Transfer { node, group } => {
            groups.retain(|route| group.is_none_or(|group| route.id() == group));
            if groups.is_empty() {
                return Err(ChangeError::Conflict(
                    "there is no such group: `millrace cluster status` lists the groups".to_owned(),
                )
                .into());
            }
            if group.is_none() && layout.replicas.values().any(|nodes| nodes.contains(&node)) {
                groups.retain(|route| layout.assigns(route.id(), node) == Some(true));
            }
            GroupChange::Transfer(node)
        }
    };

    change_all(node, &groups, change).await
}

/// Changes one group at a time. This also finishes an interrupted change that some groups have.
async fn change_all(
    node: &Node,
    groups: &[Arc<Route>],
    change: GroupChange,
) -> Result<(), GroupChangeError> {
    let mut done = 0;
    let mut needless = None;
    let mut refused = None;
    for group in groups {
        // Keep the node in group 0 while another group still has it. The node may lead that group,
        // whose members would lose their connections to it but still get its heartbeats.
        let removes = matches!(change, GroupChange::Remove(_));
        if removes && group.id() == GroupId::CATALOG && refused.is_some() {
            break;
        }
        match change_group(node, group, change.clone()).await {
            Ok(()) => done += 1,
            Err(error @ GroupChangeError::NothingToDo(_)) => {
                needless.get_or_insert(error);
            }
            Err(error @ GroupChangeError::Refused(ChangeError::Conflict(_))) => {
                refused.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }

    if let Some(GroupChangeError::Refused(ChangeError::Conflict(reason))) = &mut refused
        && done > 0
    {
        reason.push_str("; other groups have made the change: repeat the request to finish it");
    }

    // Report an unfinished change first: an operator who is only told that a node is not a member
    // would stop it, and a group would lose its vote.
    match (refused, needless) {
        (Some(error), _) => Err(error),
        (None, Some(error)) if done == 0 => Err(error),
        _ => Ok(()),
    }
}

async fn change_group(
    node: &Node,
    group: &Route,
    change: GroupChange,
) -> Result<(), GroupChangeError> {
    let deadline = Instant::now() + CHANGE_MAX;
    let mut outcome = change_once(node, group, change.clone(), deadline).await;
    // Ask the new leader: the one to be removed has handed over, or a transfer elected the wrong
    // node.
    while outcome == Err(GroupChangeError::LeaderChanged) && Instant::now() < deadline {
        tokio::time::sleep(ASK_AGAIN).await;
        outcome = change_once(node, group, change.clone(), deadline).await;
    }

    if matches!((&change, &outcome), (GroupChange::Transfer(_), Ok(()))) {
        // Repeating the request at the new leader pins the leadership there, so that balancing
        // leaves it alone. The transfer counts as done even if this second request fails.
        let pinned = change_once(node, group, change, deadline).await;
        if let Err(error) = pinned {
            tracing::info!(
                group = %group.id(), %error,
                "the new leader may not keep its leadership"
            );
        }
    }
    outcome
}

pub(crate) async fn change_once(
    node: &Node,
    group: &Route,
    change: GroupChange,
    deadline: Instant,
) -> Result<(), GroupChangeError> {
    let attempt = |leader| {
        let change = change.clone();
        async move {
            let Some(leader) = leader else {
                return Ok(version::change_members(node, &node.group(group.id())?, change).await);
            };

            let group = group.id();
            let request = Request::Change { group, change };
            match forward::send_write(node.peers(), leader, &request, Vec::new(), deadline)
                .await?
                .0
            {
                Reply::Changed(changed) => Ok(changed),
                _ => Err(Unavailable::OutcomeUnknown),
            }
        }
    };

    let changed = with_leader(node, group, deadline, attempt).await;
    changed.map_err(|error| ChangeError::Unavailable(error.to_string()))?
}

/// Checks that the node to be added responds at its address, and gets its incarnation.
async fn probe(node: &Node, new: u64, address: String) -> Result<Member, ChangeError> {
    let membership = node.membership();
    let hello = membership.hello(new, None, Purpose::Greeting);
    let unreachable =
        |reason: String| ChangeError::Unreachable(format!("node {new} at {address}: {reason}"));
    let greeted = handshake::greet(&address, &hello, &membership.encryption).await;
    let (_, welcome) = greeted.map_err(|error| unreachable(error.to_string()))?;

    if welcome.cluster.is_some() && welcome.cluster != membership.own.cluster_now() {
        return Err(unreachable("it belongs to another cluster".to_owned()));
    }
    membership.formats.check_newcomer(new, &welcome.versions)?;
    let incarnation = welcome.incarnation;
    Ok(Member {
        address,
        incarnation,
    })
}

//! Detects this node's removal by polling the leader, since a removed node gets no more entries.
//!
//! A removed node reports its removal and does not stand for election. The leader's response
//! expires, so that a removal that was never committed cannot keep a voter from being elected. The
//! same poll shows a follower that its leader has lost its majority.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::GroupId;
use tokio::time::Instant;

use crate::membership::UnconfirmedLeader;
use crate::node::Node;
use crate::raft::leadership::Leader;
use crate::routing::forward::{self, Reply, Request};

/// Interval at which a follower asks whether it is still a member.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// The shorter interval, used while the node is unready because it doubts the leader.
const ASK_IN_DOUBT: Duration = Duration::from_millis(100);

/// Timeout for one member's response.
const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// How long a reported removal stays valid.
const COUNTS_FOR: Duration = Duration::from_secs(10);

/// Polls whether this node is still a member. Never ends.
pub(crate) async fn run(node: Arc<Node>) {
    let members = &node.membership().members;
    let mut removed_at = None;
    loop {
        let due = Instant::now() + ASK_EVERY;
        while members.doubt().is_some() && Instant::now() < due {
            tokio::time::sleep(ASK_IN_DOUBT).await;
            if node.meta().leader() != Leader::Unknown {
                break;
            }
        }
        if members.doubt().is_none() {
            tokio::time::sleep_until(due).await;
        }

        let verdict = is_member(&node).await;
        removed_at = match verdict {
            Some(true) => None,
            Some(false) => Some(Instant::now()),
            None => removed_at.filter(|at| at.elapsed() < COUNTS_FOR),
        };
        note(&node, removed_at.is_some());
        if verdict.is_some() {
            members.set_doubt(None);
        }
    }
}

fn note(node: &Node, is_removed: bool) {
    if !node.membership().members.set_removed(is_removed) {
        return;
    }
    for group in node.groups() {
        let may_stand = node.membership().own.may_stand(group.id());
        group
            .raft()
            .runtime_config()
            .elect(!is_removed && may_stand && group.is_past_fence());
    }
    if is_removed {
        tracing::warn!("this node was removed from the cluster");
    } else {
        tracing::info!("this node is no longer reported as removed from the cluster");
    }
}

/// Asks the leader of group 0 whether this node is a member; `None` if no leader responds.
async fn is_member(node: &Node) -> Option<bool> {
    let membership = node.membership();
    membership.own.cluster_now()?;
    let leader = match node.meta().leader() {
        Leader::Local | Leader::SoleVoter => return Some(true),
        Leader::At(leader) => Some(leader),
        Leader::Unknown => None,
    };
    let members = membership.members.get();
    let others = members
        .keys()
        .copied()
        .filter(|one| *one != membership.own.node);
    // Ask the presumed leader first.
    let mut others: Vec<_> = others.collect();
    others.sort_by_key(|other| Some(*other) != leader);
    for other in others {
        if let Some(is_member) = ask(node, other).await {
            return Some(is_member);
        }
    }
    None
}

/// Whether this node is a member according to `other`; `None` unless `other` leads.
async fn ask(node: &Node, other: u64) -> Option<bool> {
    let group = GroupId::CATALOG;
    let Reply::Status(status) = answer(node, other, &Request::Status { group }).await? else {
        return None;
    };
    if status.leader != Some(other) {
        if status.leader.is_none() && node.meta().leader() == Leader::At(other) {
            let members = &node.membership().members;
            members.set_doubt(Some(UnconfirmedLeader::NoMajority(other)));
        }
        return None;
    }
    let mut members = status.members.iter();
    if members.any(|member| member.node == node.options().node) {
        return Some(true);
    }
    // A deposed leader's membership may be outdated, so have it confirm its leadership.
    match answer(node, other, &Request::ReadIndex { group }).await? {
        Reply::Index(_) => Some(false),
        _ => None,
    }
}

async fn answer(node: &Node, other: u64, request: &Request) -> Option<Reply> {
    let deadline = Instant::now() + RESPONSE_MAX;
    let answered = forward::ask(node.peers(), other, request, Vec::new(), deadline).await;
    answered.ok().map(|(reply, _)| reply)
}

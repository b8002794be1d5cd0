//! The status of a group, from the metrics of its local replica.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::health::{GroupFacts, MemberFacts, Role};
use millrace_model::ports::{GroupStatus, MemberStatus};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{RaftMetrics, ServerState};

use super::Group;
use crate::raft::types::TypeConfig;

impl Group {
    /// Whether a member has acknowledged a recent heartbeat. Always false on a follower.
    pub(crate) fn hears(&self, node: u64) -> bool {
        heard(&self.raft.metrics().borrow_watched(), node).unwrap_or(false)
    }

    /// The group's status as this node sees it. Only the leader knows the members' progress.
    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let purged = metrics.purged.as_ref().map_or(0, |it| it.index);
        let member = |node: u64| MemberStatus {
            node,
            state: if !voters.contains(&node) && self.is_observer(node) {
                "observer"
            } else if node == metrics.id {
                state(metrics.state)
            } else if metrics.current_leader == Some(node) {
                "leader"
            } else if voters.contains(&node) {
                "follower"
            } else {
                "learner"
            }
            .to_owned(),
            match_index: match &metrics.replication {
                None => None,
                Some(_) if node == metrics.id => metrics.last_log_index,
                Some(replication) => replication
                    .get(&node)
                    .and_then(|matched| matched.as_ref())
                    .map(|matched| matched.index)
                    .filter(|index| *index >= purged || heard(&metrics, node) != Some(true)),
            },
            reachable: heard(&metrics, node),
        };
        // `self.leader()` lags a moment behind the metrics. Do not report the leader of the
        // previous term as the leader of this term.
        let leader = self.leader().node(metrics.id);
        GroupStatus {
            id: self.id,
            leader: leader.filter(|leader| metrics.current_leader == Some(*leader)),
            term: metrics.current_term,
            applied: self.view.applied.load(Ordering::Acquire),
            members: membership.nodes().map(|(node, _)| member(*node)).collect(),
        }
    }
}

/// A group's status as an input of the health model.
pub(crate) fn facts(status: &GroupStatus) -> GroupFacts {
    let members = status.members.iter().map(|member| {
        let role = match member.state.as_str() {
            "learner" => Role::Learner,
            "observer" => Role::Observer,
            _ => Role::Voter,
        };
        let lag = status.lag(member.node);
        (
            member.node,
            MemberFacts {
                role,
                is_heard: member.reachable,
                lag,
            },
        )
    });
    GroupFacts {
        leader: status.leader,
        wanted_voters: 0,
        members: members.collect(),
    }
}

/// Whether a member has acknowledged a recent heartbeat; `None` unless this node leads.
fn heard(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<bool> {
    /// A few heartbeats.
    const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
    let last = metrics.heartbeat.as_ref()?.get(&node);
    let last = last.and_then(Option::as_ref);
    Some(node == metrics.id || last.is_some_and(|at| at.elapsed() < ANSWERED_WITHIN))
}

fn state(state: ServerState) -> &'static str {
    match state {
        ServerState::Leader => "leader",
        ServerState::Follower => "follower",
        ServerState::Candidate => "candidate",
        ServerState::Learner => "learner",
        ServerState::Shutdown => "stopped",
    }
}

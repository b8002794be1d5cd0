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
    pub(crate) fn is_reachable(&self, node: u64) -> bool {
        recent_heartbeat(&self.raft.metrics().borrow_watched(), node).unwrap_or(false)
    }

    /// The sync time of the voter with the fastest disk: no leader could do better.
    pub(crate) fn fastest_sync(&self) -> Duration {
        self.sync_times().into_iter().min().unwrap_or_default()
    }

    /// The sync time of the running voter with the slowest disk.
    pub(crate) fn slowest_sync(&self) -> Duration {
        self.sync_times().into_iter().max().unwrap_or_default()
    }

    fn sync_times(&self) -> Vec<Duration> {
        let voters = self.voters().into_iter();
        Vec::from_iter(voters.filter_map(|voter| self.records.sync_time(voter)))
    }

    /// The voters of the latest membership, even if it is not committed.
    pub(crate) fn voters(&self) -> Vec<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// The group's status as this node sees it. Only the leader knows the members' progress.
    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(&node, _)| MemberStatus {
            node,
            state: self.member_state(&metrics, &voters, node).to_owned(),
            match_index: match_index(&metrics, node),
            reachable: recent_heartbeat(&metrics, node),
        });

        // `self.leader()` lags a moment behind the metrics. Do not report the leader of the
        // previous term as the leader of this term.
        let leader = self.leader().node(metrics.id);
        GroupStatus {
            id: self.id,
            leader: leader.filter(|leader| metrics.current_leader == Some(*leader)),
            term: metrics.current_term,
            applied: self.view.applied.load(Ordering::Acquire),
            members: members.collect(),
        }
    }

    /// The state of member `node`. Only for itself does this node know Raft's actual state; for the
    /// others, it is inferred from the membership.
    fn member_state(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        voters: &BTreeSet<u64>,
        node: u64,
    ) -> &'static str {
        if !voters.contains(&node) && self.is_observer(node) {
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
    }
}

/// The last entry that member `node` is known to have; `None` unless this node leads.
fn match_index(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<u64> {
    let replication = metrics.replication.as_ref()?;
    if node == metrics.id {
        return metrics.last_log_index;
    }
    let matched = replication.get(&node)?.as_ref()?.index;

    // A reachable member that is behind the start of the log needs a snapshot, so its index says
    // nothing about its progress.
    let purged = metrics.purged.as_ref().map_or(0, |entry| entry.index);
    if matched < purged && recent_heartbeat(metrics, node) == Some(true) {
        return None;
    }
    Some(matched)
}

/// A group's status as an input of the health model.
pub(crate) fn facts(status: &GroupStatus) -> GroupFacts {
    let members = status
        .members
        .iter()
        .map(|member| (member.node, member_facts(status, member)));
    GroupFacts {
        leader: status.leader,
        wanted_voters: 0,
        members: members.collect(),
    }
}

/// The status of one `member` of a group as an input of the health model.
fn member_facts(status: &GroupStatus, member: &MemberStatus) -> MemberFacts {
    let role = match member.state.as_str() {
        "learner" => Role::Learner,
        "observer" => Role::Observer,
        _ => Role::Voter,
    };
    MemberFacts {
        role,
        is_heard: member.reachable,
        lag: status.lag(member.node),
    }
}

/// Whether a member has acknowledged a recent heartbeat; `None` unless this node leads.
fn recent_heartbeat(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<bool> {
    /// A few heartbeats.
    const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

    let heartbeats = metrics.heartbeat.as_ref()?;
    let acknowledged_at = heartbeats.get(&node).and_then(Option::as_ref);
    Some(node == metrics.id || acknowledged_at.is_some_and(|at| at.elapsed() < ANSWERED_WITHIN))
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

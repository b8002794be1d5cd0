//! The status of a node and of its Raft groups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admin::health::Health;
use crate::admin::scrub::{NodeScrub, Scrubs};
use crate::admin::time_sync::TimeSync;
use crate::base::id::GroupId;
use crate::base::version::FormatVersion;
use crate::time::Timestamp;

/// The status of a node and its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    /// This node.
    pub node: u64,
    /// Why the node is not ready to serve; empty when it is.
    pub reasons: Vec<String>,
    /// Whether the node was removed from its cluster.
    pub is_removed: bool,
    /// Whether writes of events are refused for lack of space.
    pub storage_full: bool,
    /// The health of all members. A cluster status polls them first.
    pub health: Health,
    /// Whether the cluster is on hold.
    pub is_held: bool,
    /// Whether this node is about to put it on hold.
    pub awaits_hold: bool,
    /// Whether neither a majority nor the time of group 0 confirms its time of day.
    pub is_clock_in_doubt: bool,
    /// Whether its time of day is close to the time that group 0 has kept.
    pub is_clock_steady: bool,
    /// The recorded offset of the time of group 0.
    pub catalog_time: TimeSync,
    /// Its groups.
    pub groups: Vec<GroupStatus>,
    /// The format version of the cluster, as applied here.
    pub version: FormatVersion,
    /// The formats that the members support; only in a cluster status.
    pub nodes: Vec<NodeFormats>,
    /// The peer address of each member; only in a cluster status.
    pub addresses: BTreeMap<u64, String>,
    /// Why a replica on this node has stopped applying its log; only in a cluster status.
    pub halted: BTreeMap<GroupId, String>,
    /// Identifies the data directory of each member.
    pub incarnations: BTreeMap<u64, String>,
}

impl ClusterStatus {
    /// The state of each member's scrub, at the time of day `now`.
    #[must_use]
    pub fn scrubs(&self, scrubs: &Scrubs, now: Timestamp) -> BTreeMap<u64, NodeScrub> {
        let of_member = |(node, incarnation): (&u64, &String)| {
            (*node, scrubs.of_node(*node, incarnation, &self.health, now))
        };
        self.incarnations.iter().map(of_member).collect()
    }
}

/// The formats that a node supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFormats {
    /// The node.
    pub node: u64,
    /// The oldest and the newest; `None` until the node has reported them.
    pub range: Option<(FormatVersion, FormatVersion)>,
}

/// The status of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group.
    pub id: GroupId,
    /// Its leader, if one is known that a majority of the group's replicas follows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
    /// Its members.
    pub members: Vec<MemberStatus>,
}

impl GroupStatus {
    /// The entries of the leader's log that `node` lacks, if that is known.
    #[must_use]
    pub fn lag(&self, node: u64) -> Option<u64> {
        let match_index = |node| {
            self.members
                .iter()
                .find(|member| member.node == node)?
                .match_index
        };
        Some(match_index(self.leader?)?.saturating_sub(match_index(node)?))
    }

    /// The members that respond to the leader, but cannot continue from its log.
    pub fn awaiting_snapshot(&self) -> impl Iterator<Item = u64> {
        // Only a status from the leader has the members' positions.
        let is_from_leader = self.leader.is_some_and(|leader| self.lag(leader).is_some());
        let members: &[_] = if is_from_leader { &self.members } else { &[] };
        members
            .iter()
            .filter(|member| member.reachable == Some(true) && member.match_index.is_none())
            .map(|member| member.node)
    }
}

/// The status of one member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The node.
    pub node: u64,
    /// `leader`, `follower`, `learner`, `candidate`, or `observer` for a node that follows group 0
    /// without a vote.
    pub state: String,
    /// Index of the last entry known to be on it; only the group's leader knows it. `None` while
    /// it awaits a snapshot.
    pub match_index: Option<u64>,
    /// Whether the leader hears from it, or, without a leader, whether this node does.
    pub reachable: Option<bool>,
}

//! The layout of a cluster: which nodes should hold each Raft group.
//!
//! The layout is the desired state, and each group's Raft membership is the actual one. The
//! `cluster` crate reconciles them.

mod plan;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{GroupId, Timestamp};

pub use plan::{
    ClusterPlan, Disk, NodeHealth, PlacementStep, PlannedGroup, PlannedNode, ResourceMove,
    StepAction,
};

/// The part of the catalog that describes nodes and replicas. It changes without a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// Counts the changes.
    pub version: u64,
    /// The highest node number that was used or reserved.
    pub last_node: u64,
    /// Whether the number of groups is derived from the nodes and their cores. Balancing then turns
    /// on as soon as there is a second node.
    pub is_automatic: bool,
    /// `None` until balancing is on: every node then holds every group.
    pub balancing: Option<Balancing>,
    /// The members of the cluster.
    pub nodes: BTreeMap<u64, NodeEntry>,
    /// The nodes that should vote in each group. All other nodes follow group 0 without a vote.
    pub replicas: BTreeMap<GroupId, BTreeSet<u64>>,
    /// The newest group, while it is not yet open to topics and queues.
    pub forming: Option<NewGroup>,
    /// The last [`crate::limit::PLACEMENT_HISTORY_MAX`] steps, oldest first.
    pub history: Vec<(Timestamp, PlacementStep)>,
    /// The group that is being emptied. Once it is empty, nothing is placed in it.
    pub retiring: Option<GroupId>,
    /// The groups that no longer exist. Their numbers are never used again, because the remaining
    /// groups still hold the positions of the deliveries that they exchanged.
    #[serde(default)]
    pub dissolved: BTreeSet<GroupId>,
}

impl Layout {
    /// The highest number of an open group; 0 while balancing is off.
    #[must_use]
    pub fn last_group(&self) -> u32 {
        let mut groups = self.replicas.keys();
        groups
            .nth_back(usize::from(self.forming.is_some()))
            .map_or(0, |group| group.0)
    }

    /// Whether `group` is retiring or dissolved.
    #[must_use]
    pub fn is_closed(&self, group: GroupId) -> bool {
        self.retiring == Some(group) || self.dissolved.contains(&group)
    }

    /// Whether `node` should vote in `group`; `None` if the layout does not cover the group.
    #[must_use]
    pub fn assigns(&self, group: GroupId, node: u64) -> Option<bool> {
        Some(self.replicas.get(&group)?.contains(&node))
    }
}

/// The settings of the placement controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Balancing {
    /// Replicas of each data group: 1, 3 or 5.
    pub replicas: u32,
    /// The number of data groups.
    pub groups: u32,
    /// How long a node may be silent before its replicas are rebuilt on other nodes.
    pub dead_after_seconds: u32,
    /// Whether the controller starts no new moves.
    pub paused: bool,
    /// The limit of each copy of a replica's data to another node, in MiB a second; 0 for none.
    #[serde(default)]
    #[schema(required)]
    pub copy_mib_per_second: u32,
}

/// A change of the controller's settings. Absent fields keep their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancingUpdate {
    /// See [`Balancing::replicas`].
    pub replicas: Option<u32>,
    /// See [`Balancing::groups`]; 0 lets the controller choose.
    pub groups: Option<u32>,
    /// See [`Balancing::dead_after_seconds`].
    pub dead_after_seconds: Option<u32>,
    /// See [`Balancing::paused`].
    pub paused: Option<bool>,
    /// See [`Balancing::copy_mib_per_second`].
    pub copy_mib_per_second: Option<u32>,
}

/// An operator's change of the layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LayoutChange {
    /// Turns balancing on, or changes its settings.
    Balance(BalancingUpdate),
    /// Moves all replicas off a node, and then removes the node.
    Drain(u64),
    /// Ends a drain that has not finished.
    CancelDrain(u64),
    /// Abandons the move of a replica of this group.
    CancelMove(GroupId),
}

/// The facts about a member that must survive its failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    /// Identifies the node's data, so that a later node with the same number starts afresh.
    pub incarnation: String,
    /// The zone that the node reported last.
    pub zone: Option<String>,
    /// Whether the node is being emptied and removed.
    pub draining: bool,
}

/// A new data group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroup {
    /// One more than the highest number so far.
    pub group: GroupId,
    /// The first Raft membership, encoded by `cluster`. All founders must write the same one.
    pub founders: String,
}

//! The placement controller's view of a cluster, and its steps.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Balancing;
use crate::Timestamp;
use crate::admin::health::Health;

/// The current placement, and the steps that would improve it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterPlan {
    /// `None` while balancing is off. The steps then assume the default settings.
    pub balancing: Option<Balancing>,
    /// The members, by number.
    pub nodes: Vec<PlannedNode>,
    /// All groups, starting with group 0.
    pub groups: Vec<PlannedGroup>,
    /// The steps that follow the moves in progress.
    pub steps: Vec<PlacementStep>,
    /// Problems that no step can fix.
    pub warnings: Vec<String>,
    /// Recent steps with their start times, oldest first.
    pub history: Vec<(Timestamp, PlacementStep)>,
    /// The first topics and queues that are moving between groups.
    pub moves: Vec<ResourceMove>,
    /// The health of the members. The node that serves the request adds it.
    #[serde(skip)]
    pub health: Health,
}

/// A topic, queue or partition that is moving to another group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResourceMove {
    /// Its kind and name, such as `topic orders`.
    pub resource: String,
    /// The source group.
    pub from: u32,
    /// The target group.
    pub to: u32,
}

/// A node as the controller sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedNode {
    /// The node's number.
    pub node: u64,
    /// Its peer address.
    pub address: String,
    /// The value of `serve --zone`.
    pub zone: Option<String>,
    /// Whether it responds.
    pub health: NodeHealth,
    /// Whether it is being emptied and removed.
    pub draining: bool,
    /// Its last reported disk space.
    pub disk: Disk,
}

/// The space of a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disk {
    /// Total bytes.
    pub size: u64,
    /// Free bytes.
    pub free: u64,
}

/// Whether a node responds to the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeHealth {
    /// It responds.
    #[default]
    Up,
    /// It was silent recently, and gets no new replicas yet.
    Recovering,
    /// It does not respond.
    Silent,
    /// It has been silent for `dead_after_seconds`.
    Dead,
}

/// A group as the controller sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedGroup {
    /// The group's number.
    pub group: u32,
    /// Its leader, if one responded.
    pub leader: Option<u64>,
    /// The nodes that should vote in it.
    pub nodes: Vec<u64>,
    /// Those of `nodes` that are still catching up.
    pub joining: Vec<u64>,
    /// Other nodes that are still members.
    pub leaving: Vec<u64>,
    /// Bytes in its queues and topics.
    pub bytes: u64,
    /// Bytes written to its log, averaged over about a minute.
    pub bytes_per_second: u64,
}

/// One step of the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlacementStep {
    /// The kind of step.
    pub action: StepAction,
    /// The group that changes.
    pub group: u32,
    /// The nodes that lose a replica or the leadership, or leave the cluster.
    pub from: Vec<u64>,
    /// The nodes that gain a replica or the leadership.
    pub to: Vec<u64>,
    /// Why the step is taken.
    pub reason: String,
}

/// The kind of a controller step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepAction {
    /// Gives a group one more replica.
    AddReplica,
    /// Removes a surplus replica.
    RemoveReplica,
    /// Adds a replica, and removes another once the new one votes.
    MoveReplica,
    /// Abandons the move of a replica.
    CancelMove,
    /// Makes another voter the leader.
    TransferLeader,
    /// Starts a new data group.
    CreateGroup,
    /// Removes a drained node from the cluster.
    RemoveNode,
    /// Moves topics and queues into the group.
    MoveResources,
    /// Gives a busy queue of the group more partitions.
    AddPartitions,
    /// Starts to empty a surplus group.
    RetireGroup,
    /// Keeps a retiring group, because it is needed again.
    KeepGroup,
    /// Deletes an empty group.
    DissolveGroup,
}

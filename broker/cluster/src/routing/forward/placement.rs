//! Peer messages of clusters in which a node holds only some of the groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use millrace_model::admin::layout::{ClusterPlan, Disk, LayoutChange};
use millrace_model::observe::board::StatsKey;
use millrace_model::ports::{ChangeError, GroupStatus};
use millrace_model::{GroupId, Revision};
use serde::{Deserialize, Serialize};

use crate::raft::fence::Fence;

/// Variants are only ever added at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PlacementRequest {
    /// Lists the groups that the node leads, once its change counter differs from `seen`.
    Claims { seen: Option<u64> },
    /// Reports the node's zone, disk and groups to the controller.
    Survey,
    /// Calls the controller, at the leader of group 0.
    Control(Control),
    /// Confirms that `node` is not a member of the group.
    Excludes { group: GroupId, node: u64 },
    /// Waits until the groups `to` have accepted everything in the outboxes of `group`.
    Flush { group: GroupId, to: Vec<GroupId> },
    /// Reads one page of the statistics of the group's queues and topics.
    Statistics {
        group: GroupId,
        after: Option<StatsKey>,
    },
    /// Pauses the group's deliveries to other groups for a backup, or resumes them.
    PauseRelays { group: GroupId, is_paused: bool },
    /// Takes a snapshot for a backup.
    OpenExport { group: GroupId },
    /// Reads the next chunk of that snapshot.
    ReadExport(u64),
    /// Releases that snapshot.
    CloseExport(u64),
    /// Takes a snapshot of any intact replica, once it has applied entry `at_least`. It is read and
    /// released as one for a backup. Releases up to 0.5.0 refuse it.
    OpenCopy { group: GroupId, at_least: u64 },
}

/// Variants are only ever added at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PlacementReply {
    Done,
    Claims {
        counter: u64,
        claims: Vec<Claim>,
    },
    Survey(NodeSurvey),
    Plan(Result<ClusterPlan, ChangeError>),
    Reserved(Result<u64, ChangeError>),
    /// `None` if the node is a member.
    Excluded(Option<Fence>),
    Statistics(Vec<(StatsKey, Vec<u64>)>),
    Export {
        node: u64,
        id: u64,
        marks: Marks,
    },
    Copy {
        id: u64,
        applied: u64,
    },
}

/// A call of the controller.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    Plan(Option<LayoutChange>),
    /// Removes a node without first replacing its replicas.
    Evict(u64),
    /// Picks the number of a joining node, or checks the one that it has.
    Reserve(Option<u64>),
}

/// A node's statement that it leads a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) status: GroupStatus,
    /// The catalog revision that the group has adopted.
    pub(crate) revision: Revision,
    /// Bytes of events that the group's topics retain.
    pub(crate) kept_bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeSurvey {
    pub(crate) zone: Option<String>,
    pub(crate) disk: Disk,
    pub(crate) led: BTreeMap<GroupId, GroupSurvey>,
    /// See [`crate::ClusterOptions::groups_led`].
    pub(crate) groups_led: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupSurvey {
    pub(crate) term: u64,
    pub(crate) voters: BTreeSet<u64>,
    /// Voters and learners, of the committed membership and of the latest one.
    pub(crate) members: BTreeSet<u64>,
    /// Whether an operator has chosen the leader.
    pub(crate) is_pinned: bool,
    pub(crate) bytes: u64,
    /// Bytes of log entries that the leader has applied since it started.
    pub(crate) written: u64,
}

/// The positions of a snapshot that must agree with those of the other groups in a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marks {
    pub(crate) group: GroupId,
    pub(crate) revision: Revision,
    /// The open groups in the layout; only group 0 has one.
    pub(crate) groups: Vec<GroupId>,
    /// By target, the sequences at which the target may continue.
    pub(crate) outboxes: BTreeMap<GroupId, RangeInclusive<u64>>,
    /// By source, the last accepted sequence.
    pub(crate) inboxes: BTreeMap<GroupId, u64>,
}

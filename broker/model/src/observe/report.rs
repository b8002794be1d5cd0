//! The report of a node: facts that the node alone knows. Each node asks all others every few
//! seconds.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, SubscriptionId, TopicId};
use crate::observe::histogram::Spent;
use crate::observe::metric::{
    ArrivalFigures, GroupFigures, NodeFigures, PluginFigures, ReceiverFigures, SubscriptionFigures,
};
use crate::time::Timestamp;

/// What a node tells of itself, and of what it leads and plans.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Its time of day.
    pub at: Timestamp,
    /// When it started: what it counts began at 0 then.
    pub started_at: Timestamp,
    /// The figures of the node. The receiver of the report computes those that need two readings:
    /// the clock offset and the recent activity. Until then, `sync_micros` is the duration of the
    /// write in progress.
    pub node: NodeFigures,
    /// The processor time, memory and files that the node has taken of its machine.
    pub usage: Usage,
    /// The groups that it leads.
    pub groups: Vec<(GroupId, GroupFigures)>,
    /// The batches of commands that it has committed to each group since its start.
    pub commits: BTreeMap<GroupId, Spent>,
    /// The subscriptions that have parked events in these groups.
    pub parked: Vec<(SubscriptionId, u64)>,
    /// The subscriptions that run over events of these groups: how many events each is behind, and
    /// how many it has missed.
    pub followers: Vec<(SubscriptionId, u64, u64)>,
    /// The figures of the consumers whose receives this node answers. At most
    /// [`crate::limit::REPORT_COUNTS_MAX`].
    pub receivers: BTreeMap<QueueId, ReceiverFigures>,
    /// Counts of subscriptions, topics and plugins.
    pub counts: Counts,
}

/// What a node takes of its machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Processor time of the process, in microseconds.
    pub cpu_micros: u64,
    /// Memory of the process that is in RAM, in bytes.
    pub memory_bytes: u64,
    /// Files and connections that are open.
    pub open_files: u64,
    /// How many may be; 0 if that is not known.
    pub open_files_max: u64,
    /// Syncs of the log.
    pub syncs: Spent,
}

/// What a node has counted since its start. At most [`crate::limit::REPORT_COUNTS_MAX`] of each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// What subscriptions did with published events.
    pub subscriptions: BTreeMap<SubscriptionId, SubscriptionFigures>,
    /// What became of events that came to topics.
    pub topics: BTreeMap<TopicId, ArrivalFigures>,
    /// What the versions of plugins did, by `NAME@VERSION`.
    pub plugins: BTreeMap<String, PluginFigures>,
}

/// Knows when the certificates of this node end. Implemented by `broker/server`.
pub trait Expiry: Debug + Send + Sync + 'static {
    /// When the first of them ends, in seconds since 1970.
    fn first_end(&self) -> Option<u64>;
}

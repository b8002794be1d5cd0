//! Node reports: data that only one node has. Each node polls all others every few seconds.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, SubscriptionId, TopicId};
use crate::observe::histogram::Spent;
use crate::observe::metric::{
    ArrivalStats, GroupStats, NodeStats, PluginStats, ReceiverStats, SubscriptionStats,
};
use crate::time::Timestamp;

/// A node's stats of itself, the groups that it leads, and the events that it plans.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Its wall-clock time.
    pub at: Timestamp,
    /// When it started, and its counters began at 0.
    pub started_at: Timestamp,
    /// The stats of the node. The receiver of the report computes those that need two readings: the
    /// clock offset and the recent activity. Until then, `sync_micros` is the duration of the write
    /// in progress.
    pub node: NodeStats,
    /// Its CPU, memory and file usage.
    pub usage: Usage,
    /// The groups that it leads.
    pub groups: Vec<(GroupId, GroupStats)>,
    /// The batches of commands that it has committed to each group since its start.
    pub commits: BTreeMap<GroupId, Spent>,
    /// The subscriptions that have parked events in these groups.
    pub parked: Vec<(SubscriptionId, u64)>,
    /// The subscriptions that process retained events of these groups, each with its lag and its
    /// number of missed events.
    #[serde(rename = "followers")]
    pub cursor_lags: Vec<(SubscriptionId, u64, u64)>,
    /// The stats of the receives that this node serves. At most
    /// [`crate::limit::REPORT_COUNTS_MAX`].
    pub receivers: BTreeMap<QueueId, ReceiverStats>,
    /// Counts of subscriptions, topics and plugins.
    pub counts: Counts,
}

/// The resource usage of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Processor time of the process, in microseconds.
    pub cpu_micros: u64,
    /// The resident memory of the process, in bytes.
    pub memory_bytes: u64,
    /// Files and connections that are open.
    pub open_files: u64,
    /// The limit of open files; 0 if unknown.
    pub open_files_max: u64,
    /// Syncs of the log.
    pub syncs: Spent,
}

/// A node's counters since its start. At most [`crate::limit::REPORT_COUNTS_MAX`] of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// The decisions of subscriptions about published events.
    pub subscriptions: BTreeMap<SubscriptionId, SubscriptionStats>,
    /// The refused and unmatched events of topics.
    pub topics: BTreeMap<TopicId, ArrivalStats>,
    /// The stats of plugin versions, by `NAME@VERSION`.
    pub plugins: BTreeMap<String, PluginStats>,
}

/// Reports when this node's certificates expire. Implemented by `broker/server`.
pub trait Expiry: Debug + Send + Sync + 'static {
    /// When the first of them expires, in seconds since 1970.
    fn first_end(&self) -> Option<u64>;
}

//! Backtests that run in the background. Each lives in the memory of the node that started it. A
//! backtest changes nothing, so a lost one can be started again.

use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use super::BacktestReport;
use crate::base::id::SubscriptionId;
use crate::base::name::Name;
use crate::jobs::cursor::BlockReason;
use crate::jobs::job::{JobState, long_job};
use crate::time::Timestamp;

/// A running or finished background backtest.
///
/// Invariants: `processed <= total`; it runs exactly while `ended_at` is `None`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BacktestTask {
    /// Its id, unique in the cluster.
    pub id: u64,
    /// The subscription whose plugin is compared with another one.
    pub subscription: SubscriptionId,
    /// Its status.
    pub state: JobState,
    /// The number of sequences processed.
    pub processed: u64,
    /// The number of sequences in its range.
    pub total: u64,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended, if it has.
    pub ended_at: Option<Timestamp>,
    /// Why it has failed.
    pub obstacle: Option<BlockReason>,
    /// The findings so far.
    pub report: BacktestReport,
    /// The lookups of the new version, whose rows it may have printed.
    #[serde(default)]
    pub lookups: Vec<Name>,
}

long_job!(BacktestTask);

/// A query for a node's backtests.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BacktestsWanted {
    /// Only backtests of this subscription.
    pub subscription: SubscriptionId,
    /// Only this one.
    pub id: Option<u64>,
    /// If set, cancels them as of this time.
    pub cancelled_at: Option<Timestamp>,
}

/// The backtests of this node, which the cluster reads when a node asks for them.
pub trait LocalBacktests: Debug + Send + Sync {
    /// Returns the wanted backtests, oldest first, and cancels them if `wanted` says so.
    fn query(&self, wanted: &BacktestsWanted) -> Vec<BacktestTask>;
}

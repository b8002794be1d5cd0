//! Collects data that is not replicated, and so must be requested from each node.

use std::collections::BTreeMap;

use crate::base::future::BoxFuture;
use crate::base::id::{QueueId, Revision, TopicId};
use crate::observe::key_uses::{KeyUses, LastUses};
use crate::observe::plugin_log::{LogQuery, NodeLog};
use crate::observe::push_status::PushHistory;
use crate::observe::refusals::{RecentRefusals, RefusalCounts, RefusalsByTopic};
use crate::observe::report::Report;
use crate::rollout::backtest::{BacktestTask, BacktestsWanted};
use crate::rollout::change::{ChangeScore, ChangeScores};
use crate::rollout::score::{DeploymentId, Score};

/// One result for each node id; `None` for a node that did not respond in time.
pub type ByNode<T> = BTreeMap<u64, Option<T>>;

/// The compiled plugins of this node. Implemented by `plugins/host`, and read by `cluster`.
pub trait LocalPlugins: Send + Sync {
    /// Whether the component with this digest is still to be compiled here. For the digest of a
    /// secret lookup, whether this node lacks its sealing key.
    fn lacks(&self, digest: &str) -> bool;

    /// Whether [`crate::Router::loading`] names a plugin. `catalog` must be current.
    fn is_loading(&self, catalog: &crate::Catalog) -> bool;

    /// How many instances a minute are dropped because others need their memory.
    fn evictions_per_minute(&self) -> u64;
}

/// Queries that go to every node. Their results cover all accounts.
pub trait NodeReports: Send + Sync + 'static {
    /// The log lines of plugins.
    fn plugin_logs(&self, query: LogQuery) -> BoxFuture<'_, ByNode<NodeLog>>;

    /// The scores of a deployment's versions.
    fn scores(&self, deployment: DeploymentId) -> BoxFuture<'_, ByNode<Score>>;

    /// Where this node keeps the scores of changes.
    fn own_change_scores(&self) -> &ChangeScores;

    /// The scores of the step of a change that began at this revision.
    fn change_scores(&self, step: Revision) -> BoxFuture<'_, ByNode<ChangeScore>>;

    /// Lists backtests, and cancels them if `wanted` says so.
    fn backtests(&self, wanted: BacktestsWanted) -> BoxFuture<'_, ByNode<Vec<BacktestTask>>>;

    /// The recent attempts of a push queue. At format 1, only this node reports them.
    fn push_attempts(&self, queue: QueueId) -> BoxFuture<'_, ByNode<PushHistory>>;

    /// Ends the pauses of a push queue on every node. Requires [`crate::Feature::Pressure`].
    fn resume_pushes(&self, queue: QueueId) -> BoxFuture<'_, ()>;

    /// Where this node records the publishes that it refuses whole.
    fn own_request_refusals(&self) -> &RecentRefusals;

    /// The publishes that were recently refused whole. Before format 6, only this node reports them.
    fn request_refusals(&self) -> BoxFuture<'_, ByNode<RefusalsByTopic>>;

    /// Where this node records the webhook deliveries that it refuses.
    fn own_webhook_refusals(&self) -> &RecentRefusals;

    /// The recent refusals of a topic's webhook. Before format 5, only this node reports them.
    fn webhook_refusals(&self, topic: TopicId) -> BoxFuture<'_, ByNode<RefusalCounts>>;

    /// Where this node records the uses of expiring keys.
    fn own_key_uses(&self) -> &KeyUses;

    /// The uses of expiring keys that each node knows. Requires [`crate::Feature::Health`].
    fn key_uses(&self) -> BoxFuture<'_, ByNode<LastUses>>;

    /// Each node's statistics, including the offset of its clock from that of this node.
    fn reports(&self) -> BoxFuture<'_, ByNode<Report>>;

    /// Whether each node still has to compile one of these components. Requires
    /// [`crate::Feature::CompileQueries`].
    fn lacks_plugins(&self, digests: Vec<String>) -> BoxFuture<'_, ByNode<bool>>;

    /// The links that each node runs or has run. Requires [`crate::Feature::Links`].
    fn links(&self) -> BoxFuture<'_, ByNode<BTreeMap<u64, crate::config::link::Activity>>>;
}

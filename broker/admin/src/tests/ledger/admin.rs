//! The membership and the reports of the node in memory.

use super::MemoryLedger;
use bytes::Bytes;
use millrace_model::GroupId;
use millrace_model::admin::layout::{ClusterPlan, LayoutChange};
use millrace_model::catalog::{Movable, MoveRequest};
use millrace_model::config::link::Activity;
use millrace_model::observe::key_uses::{KeyUses, LastUses};
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::observe::refusals::{RecentRefusals, RefusalCounts, RefusalsByTopic};
use millrace_model::observe::report::Report;
use millrace_model::ports::{ByNode, ChangeError, ClusterStatus, MemberChange, Pieces};
use millrace_model::rollout::backtest::{BacktestTask, BacktestsWanted, LocalBacktests as _};
use millrace_model::rollout::change::{ChangeScore, ChangeScores};
use millrace_model::rollout::score::{DeploymentId, Score};
use millrace_model::{
    BoxFuture, ClusterAdmin, Fault, NodeReports, QueueId, ReplicatedLog, Revision, TopicId,
    Unavailable,
};
use std::collections::BTreeMap;

impl ClusterAdmin for MemoryLedger {
    fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async { self.status() })
    }

    /// An in-memory ledger has an empty backup.
    fn backup(&self) -> BoxFuture<'_, Result<Box<dyn Pieces>, Unavailable>> {
        struct Nothing;
        impl Pieces for Nothing {
            fn next(&mut self) -> BoxFuture<'_, Option<Result<Bytes, Fault>>> {
                Box::pin(async { None })
            }
        }
        Box::pin(async { Ok(Box::new(Nothing) as _) })
    }

    fn plan(&self, _: Option<LayoutChange>) -> BoxFuture<'_, Result<ClusterPlan, ChangeError>> {
        Box::pin(async { Ok(ClusterPlan::default()) })
    }

    fn admit_move(
        &self,
        request: MoveRequest,
    ) -> BoxFuture<'_, Result<(Vec<Movable>, GroupId), ChangeError>> {
        let to = request.to.unwrap_or(GroupId::DATA);
        Box::pin(async move { Ok((request.resources, to)) })
    }

    /// Simulates a single node: each membership change has a fixed result.
    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>> {
        let answer = match change {
            MemberChange::Add { node: 2, .. } => Ok(()),
            MemberChange::Add { node, .. } => {
                Err(ChangeError::Unreachable(format!("node {node} is away")))
            }
            MemberChange::Remove { node: 1 } => Err(ChangeError::Conflict("the only one".into())),
            MemberChange::Remove { node } => Err(ChangeError::NotFound(node)),
            MemberChange::Transfer { node: 1, .. } => Ok(()),
            MemberChange::Transfer { .. } => Err(ChangeError::Unavailable("no leader".into())),
        };
        Box::pin(async { answer })
    }
}

impl NodeReports for MemoryLedger {
    /// No plugin runs here.
    fn plugin_logs(&self, _: LogQuery) -> BoxFuture<'_, ByNode<NodeLog>> {
        Box::pin(async { BTreeMap::from([(1, Some(NodeLog::default()))]) })
    }

    fn lacks_plugins(&self, _: Vec<String>) -> BoxFuture<'_, ByNode<bool>> {
        Box::pin(async { BTreeMap::new() })
    }

    fn links(&self) -> BoxFuture<'_, ByNode<BTreeMap<u64, Activity>>> {
        Box::pin(async { BTreeMap::new() })
    }

    fn push_attempts(&self, _: QueueId) -> BoxFuture<'_, ByNode<PushHistory>> {
        Box::pin(async { BTreeMap::from([(1, Some(PushHistory::default()))]) })
    }

    fn scores(&self, _: DeploymentId) -> BoxFuture<'_, ByNode<Score>> {
        Box::pin(async { BTreeMap::from([(1, Some(Score::default()))]) })
    }

    fn backtests(&self, wanted: BacktestsWanted) -> BoxFuture<'_, ByNode<Vec<BacktestTask>>> {
        let own = self.backtests.query(&wanted);
        Box::pin(async { BTreeMap::from([(1, Some(own))]) })
    }

    fn own_change_scores(&self) -> &ChangeScores {
        &self.change_scores
    }

    fn change_scores(&self, step: Revision) -> BoxFuture<'_, ByNode<ChangeScore>> {
        Box::pin(async move { [(1, Some(self.change_scores.get(step)))].into() })
    }

    fn own_key_uses(&self) -> &KeyUses {
        &self.key_uses
    }

    fn key_uses(&self) -> BoxFuture<'_, ByNode<LastUses>> {
        Box::pin(async { BTreeMap::new() })
    }

    fn resume_pushes(&self, _: QueueId) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn own_request_refusals(&self) -> &RecentRefusals {
        &self.request_refusals
    }

    fn request_refusals(&self) -> BoxFuture<'_, ByNode<RefusalsByTopic>> {
        Box::pin(async { BTreeMap::new() })
    }

    fn own_webhook_refusals(&self) -> &RecentRefusals {
        &self.webhook_refusals
    }

    fn webhook_refusals(&self, _: TopicId) -> BoxFuture<'_, ByNode<RefusalCounts>> {
        Box::pin(async { BTreeMap::new() })
    }

    fn reports(&self) -> BoxFuture<'_, ByNode<Report>> {
        Box::pin(std::future::ready(BTreeMap::new()))
    }
}

//! `…/backtests` of a subscription or of a topic's admission: plugin versions are compared with the
//! current one, and nothing is delivered.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::{json, rfc3339};
use millrace_model::jobs::job::JobState;
use millrace_model::rollout::backtest::{Backtest, BacktestReport, BacktestTask};
use millrace_service::{PluginTarget, Principal, Service, ServiceError};
use serde::Serialize;
use utoipa::ToSchema;

use super::target;
use crate::api::jobs::cursor::ObstacleView;
use crate::api::jobs::progress::{self, Followed};
use crate::api::reply::{Reply, accepted, ok, single_page};

/// A backtest, running or finished.
#[derive(Serialize, ToSchema)]
#[schema(as = BacktestTask)]
pub(crate) struct BacktestView<'a> {
    /// The id.
    id: u64,
    /// `backtest`.
    kind: &'static str,
    state: JobState,
    /// Number of events processed, including those skipped by sampling.
    processed: u64,
    /// Total number of events.
    total: u64,
    #[schema(format = DateTime)]
    started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    ended_at: Option<String>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    obstacle: Option<ObstacleView<'a>>,
    /// The findings so far.
    report: &'a BacktestReport,
}

impl<'a> From<&'a BacktestTask> for BacktestView<'a> {
    fn from(task: &'a BacktestTask) -> Self {
        Self {
            id: task.id,
            kind: "backtest",
            state: task.state,
            processed: task.processed,
            total: task.total,
            started_at: rfc3339::text(task.started_at),
            ended_at: task.ended_at.map(rfc3339::text),
            obstacle: task.obstacle.as_ref().map(ObstacleView::from),
            report: &task.report,
        }
    }
}

impl Followed for BacktestTask {
    fn is_over(&self) -> bool {
        !self.is_running()
    }

    fn text(&self) -> Vec<u8> {
        json::text(&BacktestView::from(self), 0)
    }

    async fn after(
        &self,
        service: &Service,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Option<Self>, ServiceError> {
        let rollout = service.rollout();
        rollout.backtest_after(principal, target, self).await
    }
}

/// Begins a backtest.
pub(crate) async fn start(mut call: Call) -> Reply {
    let wanted: Backtest = json::exact_body(&mut call).await?;
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let task = rollout
        .start_backtest(call.principal, target, wanted)
        .await?;
    Ok(accepted(&BacktestView::from(&task)))
}

/// Lists the last backtests.
pub(crate) async fn list(call: Call) -> Reply {
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let tasks = rollout.backtests(call.principal, target).await?;
    let page = single_page(tasks.iter().map(BacktestView::from));
    let text = json::text(&page, 0);
    let charge = call.service().context().charge(text.len()).await?;
    Ok(json::charged(charge, text))
}

/// Shows a backtest, or streams what becomes of it.
pub(crate) async fn show(call: Call) -> Reply {
    let id = call.sequence()?;
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let task = rollout.backtest(call.principal, target, id).await?;
    progress::respond(&call, target, task)
}

/// Cancels a backtest.
pub(crate) async fn stop(call: Call) -> Reply {
    let id = call.sequence()?;
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let task = rollout.stop_backtest(call.principal, target, id);
    Ok(ok(&BacktestView::from(&task.await?)))
}

//! Waits for a long job in the broker, such as a redrive, a backtest or the move of a queue.

use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::{ProgressBar, ProgressFinish};
use serde::Deserialize;
use serde_json::Value;

use super::response::{Obstacle, decode};
use super::{Client, Endpoint};
use crate::{failure, output};

/// The pause between polls is a twentieth of the time waited so far, within these bounds.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The delay before [`Wait::hint`] is printed. Most jobs end sooner.
const HINT_AFTER: Duration = Duration::from_secs(5);

/// Options of [`wait_for_job`].
#[derive(Debug, Default)]
pub struct Wait {
    /// The label of a progress bar, if one is to be shown.
    pub label: Option<&'static str>,
    /// When to stop waiting for a job that is still running.
    pub deadline: Option<Instant>,
    /// A note to print once if the job takes long.
    pub hint: Option<String>,
}

/// The progress of a running job.
#[derive(Debug, Default)]
pub struct Progress {
    /// Completed units of work.
    pub done: u64,
    /// All units of work.
    pub total: u64,
}

/// Polls a job until it ends or the deadline passes, and returns its last status. `poll` returns
/// the status, with the progress if the job is still running.
///
/// # Errors
/// The first error of `poll`.
pub async fn wait_for_job<T>(
    mut wait: Wait,
    mut poll: impl AsyncFnMut() -> Result<(T, Option<Progress>)>,
) -> Result<T> {
    let bar = wait.label.map(|label| output::progress(0, "items", label));
    let bar = bar.unwrap_or_else(ProgressBar::hidden);
    let bar = bar.with_finish(ProgressFinish::AndClear);

    let began = Instant::now();
    loop {
        let (status, progress) = poll().await?;
        let Some(Progress { done, total }) = progress else {
            return Ok(status);
        };
        if wait
            .deadline
            .is_some_and(|deadline| Instant::now() >= deadline)
        {
            return Ok(status);
        }

        bar.set_length(total);
        bar.set_position(done);
        if let Some(hint) = wait.hint.take_if(|_| began.elapsed() > HINT_AFTER) {
            bar.suspend(|| failure::note(&hint));
        }
        let pause = (began.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
        tokio::time::sleep(pause).await;
    }
}

/// The fields that redrives, redos and backtests share.
#[derive(Deserialize)]
pub(crate) struct Task {
    pub(crate) id: u64,
    pub(crate) state: TaskState,
    pub(crate) processed: u64,
    pub(crate) total: u64,
    pub(crate) obstacle: Option<Obstacle>,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskState {
    Running,
    Done,
    Cancelled,
    Failed,
}

impl Task {
    /// Returns the reason why the task failed, or an empty string.
    pub(crate) fn failure(&self) -> &str {
        self.obstacle.as_ref().map_or("", |reason| &reason.detail)
    }
}

/// Waits for the task at `endpoint`. `started` is the response to the request that started it.
pub(crate) async fn wait_for_task(
    client: &mut Client,
    endpoint: Endpoint,
    started: Value,
    wait: Wait,
) -> Result<Value> {
    let mut started = Some(started);
    let poll = async || {
        let json = match started.take() {
            Some(json) => json,
            None => client.get_events(endpoint.clone()).await?.view(),
        };
        let task: Task = decode(&json)?;
        let is_running = task.state == TaskState::Running;
        let progress = Progress {
            done: task.processed,
            total: task.total,
        };
        Ok((json, is_running.then_some(progress)))
    };
    wait_for_job(wait, poll).await
}

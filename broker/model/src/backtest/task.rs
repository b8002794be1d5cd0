//! Backtests that run in the background. Each lives in the memory of the node that started it. A
//! backtest changes nothing, so a lost one can be started again.

use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use super::BacktestReport;
use crate::cursor::Obstacle;
use crate::id::SubscriptionId;
use crate::limit;
use crate::redrive::RedriveState;
use crate::time::Timestamp;

/// A backtest that goes on, or went on, by itself.
///
/// Invariants: `processed <= total`; it runs exactly while `ended_at` is `None`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BacktestTask {
    /// Its number: no other backtest of the cluster has it.
    pub id: u64,
    /// The subscription whose plugin is compared with another one.
    pub subscription: SubscriptionId,
    /// How it stands.
    pub state: RedriveState,
    /// Sequences that it has passed.
    pub processed: u64,
    /// Sequences of its range.
    pub total: u64,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended, if it has.
    pub ended_at: Option<Timestamp>,
    /// Why it has failed.
    pub obstacle: Option<Obstacle>,
    /// The findings so far.
    pub report: BacktestReport,
}

impl BacktestTask {
    /// Whether it goes on.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state == RedriveState::Running
    }

    fn end(&mut self, at: Timestamp, state: RedriveState) {
        (self.state, self.ended_at) = (state, Some(at));
    }
}

/// What one node asks another about its backtests.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BacktestsWanted {
    /// Only backtests of this subscription.
    pub subscription: SubscriptionId,
    /// Only this one.
    pub id: Option<u64>,
    /// Whether they are to end, and when that is.
    pub cancelled_at: Option<Timestamp>,
}

/// The backtests of one node: at most [`limit::BACKTESTS_RUNNING_MAX`] that run, and the last
/// [`limit::BACKTESTS_KEPT_MAX`] that have ended.
#[derive(Debug, Default)]
pub struct Backtests(Mutex<Vec<BacktestTask>>);

impl Backtests {
    /// Starts a backtest over the range of `report`, and returns it. `None` when too many run.
    #[must_use]
    pub fn begin(
        &self,
        (node, at): (u64, Timestamp),
        subscription: SubscriptionId,
        report: BacktestReport,
    ) -> Option<BacktestTask> {
        /// Nodes that begin one in the same millisecond give it different numbers.
        const NODES: u64 = 1_000;
        let mut tasks = self.lock();
        if tasks.iter().filter(|task| task.is_running()).count() >= limit::BACKTESTS_RUNNING_MAX {
            return None;
        }
        let next = tasks.last().map_or(0, |last| last.id + NODES);
        let task = BacktestTask {
            id: next.max(at.0 * NODES + node % NODES),
            subscription,
            state: RedriveState::Running,
            processed: 0,
            total: report.to_sequence + 1 - report.from_sequence,
            started_at: at,
            ended_at: None,
            obstacle: None,
            report,
        };
        tasks.push(task.clone());
        Some(task)
    }

    /// Records the progress and findings of a backtest. Returns whether it is to go on.
    pub fn note(&self, id: u64, processed: u64, report: &BacktestReport) -> bool {
        let mut tasks = self.lock();
        let mut running = tasks.iter_mut().filter(|task| task.is_running());
        let Some(task) = running.find(|task| task.id == id) else {
            return false;
        };
        task.processed = processed;
        task.report.clone_from(report);
        true
    }

    /// Ends a backtest, unless it was cancelled. `obstacle` is why it has failed.
    pub fn end(&self, id: u64, at: Timestamp, obstacle: Option<Obstacle>) {
        let mut tasks = self.lock();
        let mut running = tasks.iter_mut().filter(|task| task.is_running());
        if let Some(task) = running.find(|task| task.id == id) {
            let has_failed = obstacle.is_some();
            task.obstacle = obstacle;
            task.end(
                at,
                if has_failed {
                    RedriveState::Failed
                } else {
                    RedriveState::Done
                },
            );
        }
        forget(&mut tasks);
    }

    /// Returns the wanted backtests, the oldest first, and cancels them if that is asked for.
    #[must_use]
    pub fn ask(&self, wanted: &BacktestsWanted) -> Vec<BacktestTask> {
        let mut tasks = self.lock();
        let is_wanted = |task: &&mut BacktestTask| {
            task.subscription == wanted.subscription && wanted.id.is_none_or(|id| id == task.id)
        };
        let mut found = Vec::new();
        for task in tasks.iter_mut().filter(is_wanted) {
            if let Some(at) = wanted.cancelled_at.filter(|_| task.is_running()) {
                task.end(at, RedriveState::Cancelled);
            }
            found.push(task.clone());
        }
        forget(&mut tasks);
        found
    }

    fn lock(&self) -> MutexGuard<'_, Vec<BacktestTask>> {
        // The list is consistent between any two statements, so a poisoned lock is harmless.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Drops the oldest of those that have ended, when there are too many.
fn forget(tasks: &mut Vec<BacktestTask>) {
    let ended = tasks.iter().filter(|task| !task.is_running()).count();
    let mut left = ended.saturating_sub(limit::BACKTESTS_KEPT_MAX);
    tasks.retain(|task| {
        let stays = task.is_running() || left == 0;
        left -= usize::from(!stays);
        stays
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> BacktestReport {
        BacktestReport {
            from_sequence: 11,
            to_sequence: 20,
            ..BacktestReport::default()
        }
    }

    fn of(subscription: u32, id: Option<u64>, cancelled_at: Option<Timestamp>) -> BacktestsWanted {
        BacktestsWanted {
            subscription: SubscriptionId(subscription),
            id,
            cancelled_at,
        }
    }

    #[test]
    fn some_run_and_the_last_ones_that_ended_are_remembered() {
        let all = Backtests::default();
        let begin = |subscription| {
            let begun = all.begin((2, Timestamp(5)), SubscriptionId(subscription), report());
            begun.map(|task| task.id)
        };
        let first = begin(1).expect("there is room");
        assert_eq!((first, begin(1)), (5_002, Some(6_002)));
        for _ in 2..limit::BACKTESTS_RUNNING_MAX {
            begin(2).expect("there is room");
        }
        assert_eq!(begin(2), None);
        assert!(all.note(first, 3, &report()));
        let cancelled = all.ask(&of(1, Some(first), Some(Timestamp(7))));
        assert_eq!(cancelled.len(), 1, "{cancelled:?}");
        assert_eq!(cancelled[0].state, RedriveState::Cancelled);
        assert_eq!((cancelled[0].processed, cancelled[0].total), (3, 10));
        assert!(!all.note(first, 4, &report()), "it is not to go on");
        all.end(first, Timestamp(8), None);
        assert_eq!(all.ask(&of(1, Some(first), None)), cancelled);
        for _ in 0..limit::BACKTESTS_KEPT_MAX {
            let id = begin(1).expect("there is room again");
            all.end(id, Timestamp(9), None);
        }
        let left = all.ask(&of(1, None, None));
        assert_eq!(left.len(), limit::BACKTESTS_KEPT_MAX + 1, "one runs");
        assert!(left.iter().all(|task| task.id != first));
    }
}

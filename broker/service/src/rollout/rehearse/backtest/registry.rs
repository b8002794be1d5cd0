//! The in-memory registry of this node's running and recent backtests.

use std::collections::BTreeMap;

use millrace_model::jobs::cursor::BlockReason;
use millrace_model::jobs::job::JobState;
use millrace_model::rollout::backtest::{
    BacktestReport, BacktestTask, BacktestsWanted, LocalBacktests,
};
use millrace_model::{Account, Name, SubscriptionId, Timestamp, limit};
use parking_lot::Mutex;

/// The hard limit on running backtests, including the one that each account may start beyond the
/// usual limit.
const RUNNING_MAX: usize = 4 * limit::BACKTESTS_RUNNING_MAX;

/// The backtests of one node: at most [`limit::BACKTESTS_RUNNING_MAX`] running ones, and the last
/// [`limit::BACKTESTS_KEPT_MAX`] that have ended. An account without a running backtest may start
/// one beyond the first limit.
#[derive(Debug, Default)]
pub struct Backtests {
    tasks: Mutex<Vec<BacktestTask>>,
    /// The accounts of the running backtests, by id. It is locked after `tasks`.
    accounts: Mutex<BTreeMap<u64, Account>>,
}

impl Backtests {
    /// Registers a backtest over the range of `report`. Returns `None` if too many are running.
    #[must_use]
    pub(crate) fn begin(
        &self,
        node: u64,
        at: Timestamp,
        account: Account,
        subscription: SubscriptionId,
        report: BacktestReport,
        lookups: Vec<Name>,
    ) -> Option<BacktestTask> {
        /// An id ends with the node's number, so that ids of the same millisecond differ.
        const NODES: u64 = 1_000;

        let mut tasks = self.tasks.lock();
        let mut accounts = self.accounts.lock();
        accounts.retain(|id, _| tasks.iter().any(|task| task.id == *id && task.is_running()));

        // An account that already runs a backtest has another limit than one that starts its first.
        let max = if accounts.values().any(|running| *running == account) {
            limit::BACKTESTS_RUNNING_MAX
        } else {
            RUNNING_MAX
        };
        if accounts.len() >= max {
            return None;
        }

        let next = tasks.last().map_or(0, |last| last.id + NODES);
        let task = BacktestTask {
            id: next.max(at.0 * NODES + node % NODES),
            subscription,
            state: JobState::Running,
            processed: 0,
            total: report.to_sequence + 1 - report.from_sequence,
            started_at: at,
            ended_at: None,
            obstacle: None,
            report,
            lookups,
        };
        accounts.insert(task.id, account);
        tasks.push(task.clone());
        Some(task)
    }

    /// Records the progress and findings of a backtest. Returns whether it should continue.
    pub(crate) fn note(&self, id: u64, processed: u64, report: &BacktestReport) -> bool {
        let mut tasks = self.tasks.lock();
        let mut running = tasks.iter_mut().filter(|task| task.is_running());
        let Some(task) = running.find(|task| task.id == id) else {
            return false;
        };
        task.processed = processed;
        task.report.clone_from(report);
        task.obstacle = None;
        true
    }

    /// Notes why a running backtest waits, until its next progress.
    pub(crate) fn note_wait(&self, id: u64, block_reason: BlockReason) {
        let mut tasks = self.tasks.lock();
        let mut running = tasks.iter_mut().filter(|task| task.is_running());
        if let Some(task) = running.find(|task| task.id == id) {
            task.obstacle = Some(block_reason);
        }
    }

    /// Ends a backtest, unless it was cancelled. With a `block_reason`, it has failed.
    pub(crate) fn end(&self, id: u64, at: Timestamp, block_reason: Option<BlockReason>) {
        let mut tasks = self.tasks.lock();
        let mut running = tasks.iter_mut().filter(|task| task.is_running());
        if let Some(task) = running.find(|task| task.id == id) {
            let has_failed = block_reason.is_some();
            task.obstacle = block_reason;
            task.end(
                at,
                if has_failed {
                    JobState::Failed
                } else {
                    JobState::Done
                },
            );
        }
        prune(&mut tasks);
    }
}

impl LocalBacktests for Backtests {
    fn query(&self, wanted: &BacktestsWanted) -> Vec<BacktestTask> {
        let mut tasks = self.tasks.lock();
        let is_wanted = |task: &&mut BacktestTask| {
            task.subscription == wanted.subscription && wanted.id.is_none_or(|id| id == task.id)
        };

        let mut selected = Vec::new();
        for task in tasks.iter_mut().filter(is_wanted) {
            if task.is_running()
                && let Some(at) = wanted.cancelled_at
            {
                task.obstacle = None;
                task.end(at, JobState::Cancelled);
            }
            selected.push(task.clone());
        }
        prune(&mut tasks);
        selected
    }
}

/// Drops the results beyond the limit that ended first. By their start, a slow backtest would be
/// dropped before anyone could read it.
fn prune(tasks: &mut Vec<BacktestTask>) {
    let ended = tasks.iter().filter(|task| !task.is_running());
    let mut by_end = Vec::from_iter(ended.map(|task| (task.ended_at, task.id)));
    by_end.sort_unstable();

    let excess = &by_end[..by_end.len().saturating_sub(limit::BACKTESTS_KEPT_MAX)];
    tasks.retain(|task| !excess.contains(&(task.ended_at, task.id)));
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
    fn a_slow_backtest_outlasts_the_quick_ones_that_ended_before_it() {
        let registry = Backtests::default();
        let begin = || {
            let task = registry.begin(
                2,
                Timestamp(5),
                Account::DEFAULT,
                SubscriptionId(1),
                report(),
                Vec::new(),
            );
            task.expect("a slot is free").id
        };

        let slow = begin();
        for _ in 0..limit::BACKTESTS_KEPT_MAX {
            registry.end(begin(), Timestamp(6), None);
        }
        registry.end(slow, Timestamp(7), None);

        let kept = registry.query(&of(1, None, None));
        assert_eq!((kept[0].id, kept.len()), (slow, limit::BACKTESTS_KEPT_MAX));
    }

    #[test]
    fn running_and_finished_backtests_are_limited() {
        let all = Backtests::default();
        let begin = |subscription| {
            let begun = all.begin(
                2,
                Timestamp(5),
                Account::DEFAULT,
                SubscriptionId(subscription),
                report(),
                Vec::new(),
            );
            begun.map(|task| task.id)
        };
        let first = begin(1).expect("a slot is free");
        assert_eq!((first, begin(1)), (5_002, Some(6_002)));
        for _ in 2..limit::BACKTESTS_RUNNING_MAX {
            begin(2).expect("a slot is free");
        }
        assert_eq!(begin(2), None);
        let other = "111111111111".parse().expect("a number");
        let begin_other = || {
            all.begin(
                2,
                Timestamp(5),
                other,
                SubscriptionId(3),
                report(),
                Vec::new(),
            )
        };
        let beyond = begin_other().expect("another account is not locked out");
        assert!(begin_other().is_none());
        all.end(beyond.id, Timestamp(6), None);
        assert!(all.note(first, 3, &report()));
        let cancelled = all.query(&of(1, Some(first), Some(Timestamp(7))));
        assert_eq!(cancelled.len(), 1, "{cancelled:?}");
        assert_eq!(cancelled[0].state, JobState::Cancelled);
        assert_eq!((cancelled[0].processed, cancelled[0].total), (3, 10));
        assert!(!all.note(first, 4, &report()), "it is not to go on");
        all.end(first, Timestamp(8), None);
        assert_eq!(all.query(&of(1, Some(first), None)), cancelled);
        for _ in 0..limit::BACKTESTS_KEPT_MAX {
            let id = begin(1).expect("a slot is free again");
            all.end(id, Timestamp(9), None);
        }
        let left = all.query(&of(1, None, None));
        assert_eq!(left.len(), limit::BACKTESTS_KEPT_MAX + 1, "one runs");
        assert!(left.iter().all(|task| task.id != first));
    }

    #[test]
    fn the_obstacle_of_a_wait_ends_with_progress_or_cancellation() {
        let (backtests, at) = (Backtests::default(), Timestamp(1));
        let id = backtests
            .begin(
                1,
                at,
                Account::default(),
                SubscriptionId(1),
                report(),
                Vec::new(),
            )
            .expect("begun")
            .id;
        let block_reason = BlockReason {
            code: "queue_moving".to_owned(),
            detail: String::new(),
            plugin: None,
        };
        let shown = |cancelled_at| backtests.query(&of(1, Some(id), cancelled_at)).remove(0);
        backtests.note_wait(id, block_reason.clone());
        assert_eq!(shown(None).obstacle, Some(block_reason.clone()));
        assert!(backtests.note(id, 1, &report()));
        assert_eq!(shown(None).obstacle, None);
        backtests.note_wait(id, block_reason);
        assert_eq!(shown(Some(at)).obstacle, None);
    }
}

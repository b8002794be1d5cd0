//! [`ScoreBoard`]: the counters of plugins and subscriptions on this node, and the scores that
//! compare the versions of each deployment.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use millrace_model::config::guard::Guard;
use millrace_model::observe::report::Counts;
use millrace_model::rollout::score::{DeploymentId, Score, Scores};
use parking_lot::{Mutex, MutexGuard};

use crate::observe::stats::AllStats;
use crate::observe::tally::Tallies;

/// The time that the first failure of a new version waits for the previous version, which may fail
/// on the same event.
const GRACE: Duration = Duration::from_secs(2);

/// The score of one deployment.
#[derive(Clone, Debug)]
pub(crate) struct SharedScore(Arc<Mutex<Counter>>);

#[derive(Debug, Default)]
struct Counter {
    /// The events that were compared or skipped.
    score: Score,
    guard: Guard,
    /// The events that wait for the other version, and on how many the new version has failed.
    waiting: u64,
    waiting_failures: u64,
    first_failure: Option<Instant>,
}

/// Events that wait for the other version. If it is dropped before the end, they count as skipped.
pub(crate) struct Pending {
    counted: SharedScore,
    events: u64,
    failures: u64,
    /// Whether the new version's first failure is among them.
    pub(crate) has_first_failure: bool,
}

impl SharedScore {
    /// Changes the score.
    pub(crate) fn count(&self, count: impl FnOnce(&mut Score)) {
        count(&mut self.lock().score);
    }

    /// Notes events that wait for the other version. The new one has failed on `failures` of them.
    pub(crate) fn pending(&self, events: u64, failures: u64) -> Pending {
        let mut counter = self.lock();
        counter.waiting += events;
        counter.waiting_failures += failures;
        let has_first_failure = failures > 0 && counter.first_failure.is_none();
        if has_first_failure {
            counter.first_failure = Some(Instant::now());
        }
        Pending {
            counted: self.clone(),
            events,
            failures,
            has_first_failure,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Counter> {
        self.0.lock()
    }
}

impl Pending {
    /// Adds the score of the finished comparison.
    pub(crate) fn end(mut self, run: &Score) {
        self.settle(run);
    }

    fn settle(&mut self, run: &Score) {
        let mut counter = self.counted.lock();
        counter.waiting -= std::mem::take(&mut self.events);
        counter.waiting_failures -= std::mem::take(&mut self.failures);
        counter.score.add(run);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.settle(&Score {
            skipped: self.events,
            ..Score::default()
        });
    }
}

impl Counter {
    /// The score. It includes the waiting events if the new version's failures on them break the
    /// guard, so that a rollback does not depend on the speed of the previous version. The previous
    /// version is presumed to fail on the same fraction of these as of the compared failures.
    fn report(&self, now: Instant) -> Score {
        let score = &self.score;
        let new_failures = score.to.failed;
        let is_due = new_failures > 0 || self.first_failure.is_some_and(|at| now >= at + GRACE);

        let failures_of_both = new_failures.saturating_sub(score.newly_failed);
        let presumed =
            (self.waiting_failures.saturating_mul(failures_of_both)).div_ceil(new_failures.max(1));
        let mut with_waiting = score.clone();
        with_waiting.events += self.waiting;
        with_waiting.to.failed += self.waiting_failures;
        with_waiting.newly_failed += self.waiting_failures.saturating_sub(presumed);

        let is_broken = self.guard.has_enough(&with_waiting)
            && self
                .guard
                .failures_percent
                .is_passed_by(with_waiting.newly_failed, with_waiting.events);
        if is_due && self.waiting_failures > 0 && is_broken {
            with_waiting
        } else {
            score.clone()
        }
    }
}

/// The scores of running deployments, and the counters of plugins and subscriptions. A score is
/// dropped with its deployment.
#[derive(Debug, Default)]
pub struct ScoreBoard {
    scores: Mutex<HashMap<DeploymentId, Weak<Mutex<Counter>>>>,
    pub(crate) plugins: Arc<AllStats>,
    pub(crate) tallies: Tallies,
}

impl ScoreBoard {
    /// The score of a deployment, shared with any current users.
    pub(crate) fn of(&self, deployment: DeploymentId, guard: &Guard) -> SharedScore {
        let mut all = self.scores.lock();
        all.retain(|_, score| score.strong_count() > 0);
        let known = all.get(&deployment).and_then(Weak::upgrade);
        let counted = SharedScore(known.unwrap_or_default());
        all.insert(deployment, Arc::downgrade(&counted.0));
        counted.lock().guard = guard.clone();
        counted
    }
}

impl Scores for ScoreBoard {
    fn score(&self, deployment: DeploymentId) -> Score {
        let all = self.scores.lock();
        let counter = all.get(&deployment).and_then(Weak::upgrade);
        drop(all);
        counter.map_or_else(Score::default, |counter| {
            SharedScore(counter).lock().report(Instant::now())
        })
    }

    fn counts(&self) -> Counts {
        Counts {
            subscriptions: self.tallies.subscription_stats(),
            topics: self.tallies.topic_stats(),
            plugins: self.plugins.snapshot(),
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::SubscriptionId;

    use super::*;

    #[test]
    fn a_score_lives_as_long_as_somebody_counts() {
        let board = ScoreBoard::default();
        let deployment = DeploymentId {
            subscription: SubscriptionId(1),
            number: 2,
        };
        let guard = Guard::default();
        let score = board.of(deployment, &guard);
        board.of(deployment, &guard).count(|score| score.events = 7);
        assert_eq!(board.score(deployment).events, 7);
        drop(score);
        assert_eq!(board.score(deployment), Score::default());
    }

    /// The reported events and new failures, when 100 failures wait for the previous version, and
    /// `from` and `to` failures of the two versions were compared.
    fn reported((from, to): (u64, u64), waited: Duration) -> (u64, u64) {
        let counted = SharedScore(Arc::default());
        let _pending = counted.pending(100, 100);
        counted.count(|it| (it.events, it.from.failed, it.to.failed) = (to, from, to));
        counted.count(|it| it.newly_failed = to - from);
        let counter = counted.lock();
        let score = counter.report(counter.first_failure.expect("a failure") + waited);
        (score.events, score.to.failed)
    }

    #[test]
    fn failures_count_before_they_are_compared_unless_both_versions_fail() {
        assert_eq!(reported((0, 1), Duration::ZERO), (101, 101));
        assert_eq!(reported((0, 0), GRACE), (100, 100));
        assert_eq!(reported((0, 0), Duration::ZERO), (0, 0));
        assert_eq!(reported((1, 1), GRACE), (1, 1));
    }
}

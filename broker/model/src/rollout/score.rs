//! Scores of two plugin versions on the same events, and the conditions for a rollback.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::SubscriptionId;
use crate::config::guard::Guard;
use crate::observe::report::Counts;
use crate::rollout::hazard::Hazards;

impl Guard {
    /// Whether there are enough events to judge by.
    #[must_use]
    pub fn has_enough(&self, score: &Score) -> bool {
        score.events >= self.min_events
    }

    /// Whether the events suffice for a promotion. Those on which both versions fail prove nothing,
    /// and may all be retries of one event.
    #[must_use]
    pub fn is_proven_by(&self, score: &Score) -> bool {
        let shared = score.to.failed.saturating_sub(score.newly_failed);
        score.events.saturating_sub(shared) >= self.min_events
    }

    /// Whether the timers suffice for a promotion. Until one that was set during the trial fires,
    /// no event has passed all stages of the new version.
    #[must_use]
    pub fn is_proven_by_timers(&self, timers: TimerScore) -> bool {
        let is_clean =
            timers.newly_failed == 0 && (timers.drifted == 0 || self.drift_percent.is_none());
        timers.fired > timers.inherited && (is_clean || timers.fired >= self.min_events)
    }

    /// Applies the thresholds to timers only, so that a high event count cannot hide failures.
    fn broken_by_timers(&self, timers: TimerScore) -> Option<String> {
        let TimerScore {
            fired,
            drifted,
            newly_failed,
            ..
        } = timers;
        if fired < self.min_events {
            return None;
        }
        if self.failures_percent.is_passed_by(newly_failed, fired) {
            return Some(format!(
                "only the new version failed on {newly_failed} of {fired} timers"
            ));
        }

        if !self.drift_percent?.is_passed_by(drifted, fired) {
            return None;
        }
        Some(format!("{drifted} of {fired} timers had different results"))
    }

    /// The reason for a rollback, if the score violates the guard.
    #[must_use]
    pub fn broken_by(&self, score: &Score) -> Option<String> {
        if !self.has_enough(score) {
            return None;
        }
        if score.is_impure {
            return Some("its results depend on other events".to_owned());
        }

        self.broken_by_failures(score)
            .or_else(|| self.broken_by_drift(score))
            .or_else(|| self.broken_by_timers(score.timers))
            .or_else(|| self.broken_by_fuel(score))
    }

    /// The reason for a rollback, if too many events fail only with the new version.
    fn broken_by_failures(&self, score: &Score) -> Option<String> {
        let Score {
            events,
            newly_failed,
            ..
        } = *score;
        if !self.failures_percent.is_passed_by(newly_failed, events) {
            return None;
        }

        let failed = score.to.failed;
        let failed_before = score.from.failed;
        let reason = format!(
            "it failed on {failed} of {events} events, and the previous version on {failed_before}"
        );

        // If the new version has also fixed failures, the two totals understate the new ones.
        if newly_failed + failed_before > failed {
            return Some(format!(
                "{reason}; {newly_failed} events failed only with the new one"
            ));
        }
        Some(reason)
    }

    /// The reason for a rollback, if too many events have different results.
    fn broken_by_drift(&self, score: &Score) -> Option<String> {
        let Score {
            events, drifted, ..
        } = *score;
        if !self.drift_percent?.is_passed_by(drifted, events) {
            return None;
        }
        Some(format!(
            "{drifted} of {events} events had different results"
        ))
    }

    /// The reason for a rollback, if the 99th percentile of the instructions has grown too much.
    fn broken_by_fuel(&self, score: &Score) -> Option<String> {
        let ratio_max = self.fuel_p99_ratio?;
        let fuel = score.to.fuel.percentile(99);
        let fuel_before = score.from.fuel.percentile(99);

        let allowed_thousandths = u128::from(fuel_before) * u128::from(ratio_max.thousandths());
        if fuel_before == 0 || u128::from(fuel) * 1_000 <= allowed_thousandths {
            return None;
        }
        Some(format!(
            "an event took up to {fuel} instructions, and {fuel_before} with the previous version"
        ))
    }
}

/// The counters of a deployment, on one node since its start or summed over all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Score {
    /// Events that both versions ran on.
    pub events: u64,
    /// Events that the versions routed or transformed differently.
    pub drifted: u64,
    /// Events that were not compared, for lack of time.
    pub skipped: u64,
    /// Whether a result of the new version was seen to depend on other events.
    pub is_impure: bool,
    /// The current version.
    pub from: VersionCounters,
    /// The new version.
    pub to: VersionCounters,
    /// Events on which only the new version failed. Peers send it beside the score, whose wire
    /// form is that of format 2.
    #[serde(skip)]
    pub newly_failed: u64,
    /// The timers among the events. Peers send them in the same way.
    #[serde(skip)]
    pub timers: TimerScore,
    /// The total losses among the events. Peers send them in the same way.
    #[serde(skip)]
    pub hazards: Hazards,
}

/// The timers that fired in the new version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerScore {
    /// All of them.
    pub fired: u64,
    /// Those that were set before the trial.
    pub inherited: u64,
    /// Those with other results than in the current version.
    pub drifted: u64,
    /// Those on which only the new version failed.
    pub newly_failed: u64,
}

/// The counters of one version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionCounters {
    /// Events that it failed on.
    pub failed: u64,
    /// The instructions that it used per event.
    pub fuel: CostHistogram,
}

impl Score {
    /// Adds what another node has counted.
    pub fn add(&mut self, other: &Self) {
        self.events += other.events;
        self.drifted += other.drifted;
        self.skipped += other.skipped;
        self.newly_failed += other.newly_failed;
        self.timers.fired += other.timers.fired;
        self.timers.inherited += other.timers.inherited;
        self.timers.drifted += other.timers.drifted;
        self.timers.newly_failed += other.timers.newly_failed;
        self.hazards.add(&other.hazards);
        self.is_impure |= other.is_impure;
        for (own, others) in [(&mut self.from, &other.from), (&mut self.to, &other.to)] {
            own.failed += others.failed;
            own.fuel.add(&others.fuel);
        }
    }

    /// The summary that users see.
    #[must_use]
    pub fn figures(&self) -> Figures {
        let of = |figure: fn(&VersionCounters) -> u64| Both {
            from: figure(&self.from),
            to: figure(&self.to),
        };
        Figures {
            events: self.events,
            drifted: self.drifted,
            skipped: self.skipped,
            failed: of(|tally| tally.failed),
            fuel_p99: of(|tally| tally.fuel.percentile(99)),
        }
    }
}

/// A histogram of the instructions or nanoseconds that events took. Each bucket ends about a
/// quarter higher than the one before. Empty before the first event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CostHistogram(Vec<u64>);

/// The number of buckets: enough for more instructions than a call may take.
const BUCKETS: usize = 64;

/// The first bucket ends here.
const FIRST_BUCKET: f64 = 512.0;

/// Buckets for each doubling of the value.
const BUCKETS_EACH_OCTAVE: f64 = 3.0;

impl CostHistogram {
    /// Counts an event.
    pub fn count(&mut self, taken: u64) {
        self.0.resize(BUCKETS, 0);
        let octaves = (taken as f64 / FIRST_BUCKET).max(1.0).log2();
        let bucket = (octaves * BUCKETS_EACH_OCTAVE).ceil() as usize;
        self.0[bucket.min(BUCKETS - 1)] += 1;
    }

    fn add(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        for (own, others) in self.0.iter_mut().zip(&other.0) {
            *own += others;
        }
    }

    /// A percentile, rounded up to the end of its bucket. 0 before the first event.
    #[must_use]
    pub fn percentile(&self, percent: u8) -> u64 {
        let total: u64 = self.0.iter().sum();
        let mut left = (total * u64::from(percent)).div_ceil(100);
        for (bucket, count) in self.0.iter().enumerate() {
            if left <= *count && left > 0 {
                let octaves = bucket as f64 / BUCKETS_EACH_OCTAVE;
                return (FIRST_BUCKET * octaves.exp2()) as u64;
            }
            left -= count;
        }
        0
    }
}

/// How the versions of a deployment performed on the same events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = DeploymentScore)]
pub struct Figures {
    /// Events that both versions ran on.
    pub events: u64,
    /// Events that the versions routed or transformed differently.
    pub drifted: u64,
    /// Events that were not compared, because comparison is limited to a quarter of one core.
    pub skipped: u64,
    /// Events that each version failed on.
    pub failed: Both,
    /// 99th-percentile instruction count per event, with a resolution of 25 percent.
    pub fuel_p99: Both,
}

/// A value for each of the two versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BothVersions)]
pub struct Both {
    /// The current version.
    pub from: u64,
    /// The new version.
    pub to: u64,
}

/// Identifies a deployment across all subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeploymentId {
    /// The subscription, or [`crate::catalog::Topic::admission_id`].
    pub subscription: SubscriptionId,
    /// Its number in the subscription.
    pub number: u64,
}

/// Keeps the scores and other counters of one node. Implemented by `plugins/host`.
pub trait Scores: std::fmt::Debug + Send + Sync + 'static {
    /// The score of a deployment; an empty one when nothing was compared here.
    fn score(&self, deployment: DeploymentId) -> Score;

    /// The stats of subscriptions and plugins on this node.
    fn counts(&self) -> Counts;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn score(events: u64, drifted: u64, failed: [u64; 2], fuel: [u64; 2]) -> Score {
        let tally = |at: usize| {
            let mut tally = VersionCounters {
                failed: failed[at],
                ..VersionCounters::default()
            };
            (0..events).for_each(|_| tally.fuel.count(fuel[at]));
            tally
        };
        Score {
            events,
            drifted,
            newly_failed: failed[1].saturating_sub(failed[0]),
            from: tally(0),
            to: tally(1),
            ..Score::default()
        }
    }

    fn broken(guard: &str, score: &Score) -> Option<String> {
        let guard: Guard = serde_json::from_str(guard).expect("a guard");
        assert!(guard.problems().is_empty());
        guard.broken_by(score)
    }

    #[test]
    fn a_new_version_may_fail_a_little_more_often() {
        let judged = |events, failed| broken("{}", &score(events, 0, [20, failed], [1, 1]));
        assert_eq!(judged(19, 19), None, "too few events to tell");
        assert_eq!(judged(1_000, 30), None, "2 % as before, and 1 % more");
        let reason = judged(1_000, 31).expect("more than that");
        assert!(
            reason.starts_with("it failed on 31 of 1000 events"),
            "{reason}"
        );
    }

    #[test]
    fn fixed_events_do_not_make_up_for_broken_ones() {
        let traded = Score {
            newly_failed: 50,
            ..score(100, 0, [50, 50], [1, 1])
        };
        let reason = broken("{}", &traded).expect("a rollback");
        assert!(
            reason.ends_with("50 events failed only with the new one"),
            "{reason}"
        );
    }

    #[test]
    fn drift_and_fuel_count_when_they_are_asked_for() {
        let drifts = score(200, 3, [0, 0], [1_000, 1_000]);
        assert_eq!(broken("{}", &drifts), None);
        assert_eq!(broken(r#"{"drift_percent": 1.5}"#, &drifts), None);
        assert!(broken(r#"{"drift_percent": 1.4}"#, &drifts).is_some());
        let slow = score(200, 0, [0, 0], [10_000, 20_000]);
        assert_eq!(broken(r#"{"fuel_p99_ratio": 2.5}"#, &slow), None);
        assert!(broken(r#"{"fuel_p99_ratio": 1.5}"#, &slow).is_some());
        let same = score(200, 0, [0, 0], [10_000, 10_000]);
        assert_eq!(broken(r#"{"fuel_p99_ratio": 1}"#, &same), None);
    }

    #[test]
    fn scores_of_nodes_add_up() {
        let mut all = score(10, 1, [1, 2], [1_000, 5_000]);
        all.add(&score(90, 2, [3, 4], [1_000, 5_000]));
        assert_eq!(all, score(100, 3, [4, 6], [1_000, 5_000]));
        let Both { from, to } = all.figures().fuel_p99;
        assert!((1_000..1_300).contains(&from) && (5_000..6_500).contains(&to));
        assert_eq!(Score::default().figures(), Figures::default());
    }

    #[test]
    fn the_99th_of_a_hundred_counts() {
        let mut fuel = CostHistogram::default();
        (0..99).for_each(|_| fuel.count(1_000));
        fuel.count(1_000_000);
        assert!(fuel.percentile(99) < 1_300);
        fuel.count(1_000_000);
        assert!(fuel.percentile(99) > 999_999, "{}", fuel.percentile(99));
    }
}

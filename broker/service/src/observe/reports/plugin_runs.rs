//! Plugin activity in the last minute, for the diagnosis. The history cannot serve: it has no
//! sample from before a plugin's first run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use millrace_model::SubscriptionId;
use millrace_model::observe::metric::PluginStats;
use parking_lot::Mutex;

use crate::observe::survey::RECENT;

/// The runs of a period.
#[derive(Default)]
pub(in crate::observe) struct Runs {
    /// The events and failures of each plugin version, by its full name.
    pub(in crate::observe) plugins: BTreeMap<String, (u64, u64)>,
    /// The subscriptions that dropped or rejected events while a plugin failed.
    pub(in crate::observe) losing: BTreeSet<SubscriptionId>,
}

/// The runs of the last rounds of reports, each with its time in seconds since 1970.
#[derive(Default)]
pub(in crate::observe) struct RecentRuns(Mutex<VecDeque<(u64, Runs)>>);

impl RecentRuns {
    pub(super) fn add(
        &self,
        at: u64,
        plugins: &BTreeMap<String, PluginStats>,
        mut losing: BTreeSet<SubscriptionId>,
    ) {
        if plugins.values().all(|stats| stats.failures == 0) {
            losing.clear();
        }
        let called = plugins
            .iter()
            .filter(|(_, stats)| stats.events > 0 || stats.failures > 0);
        let plugins = called
            .map(|(name, stats)| (name.clone(), (stats.events, stats.failures)))
            .collect();

        let mut rounds = self.0.lock();
        rounds.retain(|(then, _)| then + RECENT > at);
        rounds.push_back((at, Runs { plugins, losing }));
    }

    pub(in crate::observe) fn sum(&self) -> Runs {
        let mut sum = Runs::default();
        for (_, round) in &*self.0.lock() {
            sum.losing.extend(&round.losing);
            for (name, (events, failures)) in &round.plugins {
                let (total_events, total_failures) = sum.plugins.entry(name.clone()).or_default();
                *total_events += events;
                *total_failures += failures;
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_burst_of_failures_is_remembered_for_a_minute() {
        let burst = PluginStats {
            events: 20,
            failures: 20,
            ..PluginStats::default()
        };
        let runs = RecentRuns::default();
        runs.add(
            100,
            &[("p@1".to_owned(), burst)].into(),
            [SubscriptionId(7)].into(),
        );
        runs.add(155, &BTreeMap::new(), [SubscriptionId(8)].into());
        assert_eq!(runs.sum().plugins["p@1"], (20, 20));
        assert_eq!(runs.sum().losing, [SubscriptionId(7)].into());
        runs.add(160, &BTreeMap::new(), BTreeSet::new());
        assert!(runs.sum().plugins.is_empty());
    }
}

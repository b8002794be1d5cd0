//! Derives the versions of a subscription or admission that has stored none.
//!
//! The switch to format 5 stores the result, so this is replicated behaviour and must not change.

use super::{HasTimers, LegacyTimerOwner, Versions};
use crate::config::canary::Canary;
use crate::config::routing::Routing;
use crate::rollout::deployment::Deployment;

impl Versions {
    /// Numbers a history, oldest first, and then the present configuration. The history has no
    /// filters, so each version gets the present one.
    #[must_use]
    pub fn derive(
        history: &mut [Deployment],
        (baseline, canary): (Routing, Option<&Canary>),
        has_timers: HasTimers<'_>,
    ) -> Self {
        let mut versions = Self::default();
        let since = |history: &[Deployment], place: usize, stages| {
            let mut later = history[place..].iter();
            let to = later.find_map(|it| it.previous_to.clone());
            Routing {
                filter: baseline.filter.clone(),
                stages,
                to: to.or_else(|| baseline.to.clone()),
            }
        };
        if history.first().is_some_and(|it| it.follows_no_plugin) {
            versions.select(since(history, 0, [][..].into()), None, has_timers);
        }
        for place in 0..history.len() {
            let before = (!versions.is_empty()).then_some(versions.baseline);
            let routing = since(history, place + 1, history[place].pipeline.clone());
            versions.select(routing, history[place].canary.as_ref(), has_timers);
            versions.record_in(&mut history[place], before);
        }
        versions.select(baseline, canary, has_timers);
        versions.assign_unnumbered_timers();
        versions
    }

    /// Timers without numbers belong to the last version that had timers for their key.
    fn assign_unnumbered_timers(&mut self) {
        let last = self.with_timers.last().copied();
        self.adopt_timers();
        if self.with_timers.is_empty() {
            self.with_timers.extend(last);
        }
        let canary = self.trial.filter(|_| self.with_timers.len() > 1);
        self.heir = self.with_timers.first().map(|version| LegacyTimerOwner {
            version: *version,
            canary,
            has_mixed_input: false,
        });
    }
}

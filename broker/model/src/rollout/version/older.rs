//! Derives the versions of a subscription or admission that has stored none.
//!
//! The switch to format 5 stores the result, so this is replicated behaviour and must not change.

use super::{HasTimers, Heir, Versions};
use crate::config::canary::Canary;
use crate::config::routing::Routing;
use crate::rollout::deployment::Deployment;

impl Versions {
    /// Numbers a history, oldest first, and then the present configuration. The history has no
    /// filters, so each version gets the present one.
    #[must_use]
    pub fn derive(
        history: &mut [Deployment],
        (in_force, canary): (Routing, Option<&Canary>),
        has_timers: HasTimers<'_>,
    ) -> Self {
        let mut versions = Self::default();
        let since = |history: &[Deployment], place: usize, stages| {
            let mut later = history[place..].iter();
            let to = later.find_map(|it| it.previous_to.clone());
            Routing {
                filter: in_force.filter.clone(),
                stages,
                to: to.or_else(|| in_force.to.clone()),
            }
        };
        if history.first().is_some_and(|it| it.follows_no_plugin) {
            versions.select(since(history, 0, [][..].into()), None, has_timers);
        }
        for place in 0..history.len() {
            let before = (!versions.is_empty()).then_some(versions.in_force);
            let routing = since(history, place + 1, history[place].pipeline.clone());
            versions.select(routing, history[place].canary.as_ref(), has_timers);
            versions.describe(&mut history[place], before);
        }
        versions.select(in_force, canary, has_timers);
        versions.assign_unnumbered_timers();
        versions
    }

    /// Timers without numbers belong to the last version that had timers for their key.
    fn assign_unnumbered_timers(&mut self) {
        let last = self.timed.last().copied();
        self.adopt_timers();
        if self.timed.is_empty() {
            self.timed.extend(last);
        }
        let canary = self.trial.filter(|_| self.timed.len() > 1);
        self.heir = self.timed.first().map(|version| Heir {
            version: *version,
            canary,
            has_mixed_input: false,
        });
    }
}

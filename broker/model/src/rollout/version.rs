//! The numbered versions of a subscription, or of a topic's admission.
//!
//! Every write of a configuration selects its versions: a kept one with equal content, or a new
//! one. A number never changes its content. The fields `filter`, `plugin`, `to` and `canary` of the
//! configuration always show the selected versions.

mod older;
mod timers;

use serde::{Deserialize, Serialize};

use crate::config::canary::Canary;
use crate::config::pipeline::PluginBinding;
use crate::config::routing::Routing;
use crate::limit;
use crate::rollout::deployment::Deployment;

pub use timers::Heir;

/// Whether a plugin imports the interface `timers`. Only the catalog knows that.
pub type HasTimers<'h> = &'h dyn Fn(&PluginBinding) -> bool;

/// An immutable version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Its number: the first of a subscription is 1.
    pub number: u64,
    /// Its content.
    pub routing: Routing,
    /// The index of the stage that has timers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timers_at: Option<usize>,
}

/// The version on trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// Its number.
    pub version: u64,
    /// As [`Canary::share_percent`].
    pub share_percent: u8,
}

/// The versions that are kept, and their roles. The default has none.
///
/// Invariant: every number in a field is that of a kept version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// In the order of their numbers.
    pub kept: Vec<Version>,
    /// The highest number so far.
    pub last: u64,
    /// The version that remains if the trial fails.
    pub in_force: u64,
    /// The version on trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// The versions that may have timers, in the order in which they last handled events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timed: Vec<u64>,
    /// The owner of the timers that name none of those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heir: Option<Heir>,
}

impl Versions {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// A version, if it is kept.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&Version> {
        let at = self.kept.binary_search_by_key(&number, |it| it.number);
        Some(&self.kept[at.ok()?])
    }

    /// The number of the kept version with this content.
    #[must_use]
    pub fn number_of(&self, routing: &Routing) -> Option<u64> {
        let found = self.kept.iter().rfind(|it| it.routing == *routing);
        found.map(|it| it.number)
    }

    /// The versions that handle new events: one, or two during a canary. The trial is last.
    pub fn deciding(&self) -> impl Iterator<Item = u64> + use<> {
        let share = self.trial.map_or(0, |it| it.share_percent);
        let in_force = (share < 100).then_some(self.in_force);
        let trial = self.trial.filter(|_| share > 0).map(|it| it.version);
        in_force.into_iter().chain(trial)
    }

    /// Puts `in_force` in force, and `canary` on trial.
    pub fn select(&mut self, in_force: Routing, canary: Option<&Canary>, timers: HasTimers<'_>) {
        let tried = canary.map(|it| (it.routing(&in_force), it.share_percent));
        self.in_force = self.keep(in_force, timers);
        self.trial = tried.map(|(routing, share_percent)| Trial {
            version: self.keep(routing, timers),
            share_percent,
        });
        self.note_timed();
    }

    fn keep(&mut self, routing: Routing, has_timers: HasTimers<'_>) -> u64 {
        // A plugin can be deleted, and uploaded again with another component.
        let timers_at = routing.stages.iter().position(has_timers);
        let is_same = |it: &&Version| it.routing == routing && it.timers_at == timers_at;
        if let Some(kept) = self.kept.iter().find(is_same) {
            return kept.number;
        }
        self.last += 1;
        self.kept.push(Version {
            number: self.last,
            routing,
            timers_at,
        });
        self.last
    }

    /// Records in a new deployment which versions it has selected. `before` was in force until
    /// then.
    pub fn describe(&self, deployment: &mut Deployment, before: Option<u64>) {
        (deployment.version, deployment.previous_version) = match self.trial {
            Some(trial) => (Some(trial.version), Some(self.in_force)),
            None => (Some(self.in_force), before),
        };
    }

    /// Drops the oldest versions that neither the history nor a timer needs. If the others are too
    /// large, the oldest deployments go too; the last two stay.
    pub fn trim(&mut self, history: &mut Vec<Deployment>) {
        let mut sizes = Vec::from_iter(self.kept.iter().map(|it| it.routing.bytes()));
        loop {
            let is_needed = |number: u64| {
                let names = |it: &Deployment| [it.version, it.previous_version];
                number == self.in_force
                    || self.trial.is_some_and(|it| it.version == number)
                    || self.timed.contains(&number)
                    || history.iter().any(|it| names(it).contains(&Some(number)))
            };
            let others = (0..self.kept.len()).filter(|at| !is_needed(self.kept[*at].number));
            let others = Vec::from_iter(others);
            let is_large = sizes.iter().sum::<usize>() > limit::VERSIONS_BYTES_MAX;
            match others.first() {
                Some(at) if is_large || others.len() > limit::OTHER_VERSIONS_KEPT_MAX => {
                    self.kept.remove(*at);
                    sizes.remove(*at);
                }
                None if is_large && history.len() > 2 => drop(history.remove(0)),
                _ => return,
            }
        }
    }

    /// Whether they say nothing that the configuration does not. Such versions are not stored.
    #[must_use]
    pub fn are_implied(&self) -> bool {
        self.last == 1 && self.trial.is_none() && self.kept[0].routing.stages.is_empty()
    }

    /// Whether the roles are those of a configuration, and all their versions are kept.
    #[must_use]
    pub fn match_with(&self, in_force: &Routing, canary: Option<&Canary>) -> bool {
        let routing = |number| self.get(number).map(|it| &it.routing);
        let tried = canary.map(|it| it.routing(in_force));
        routing(self.in_force) == Some(in_force)
            && self.trial.and_then(|it| routing(it.version)) == tried.as_ref()
            && self.timed.iter().all(|it| self.get(*it).is_some())
    }
}

#[cfg(test)]
mod tests;

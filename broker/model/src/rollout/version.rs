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

pub use timers::LegacyTimerOwner;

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
pub struct VersionOnTrial {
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
    /// The version for the events outside the trial's share. It remains if the trial fails.
    #[serde(rename = "in_force")]
    pub baseline: u64,
    /// The version on trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<VersionOnTrial>,
    /// The versions that may have timers, in the order in which they last handled events.
    #[serde(rename = "timed", default, skip_serializing_if = "Vec::is_empty")]
    pub with_timers: Vec<u64>,
    /// The legacy owner: the version that owns the timers which name none of those versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heir: Option<LegacyTimerOwner>,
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
        let index = self
            .kept
            .binary_search_by_key(&number, |version| version.number)
            .ok()?;
        Some(&self.kept[index])
    }

    /// The number of the newest kept version with this content.
    #[must_use]
    pub fn number_of(&self, routing: &Routing) -> Option<u64> {
        let version = self
            .kept
            .iter()
            .rfind(|version| version.routing == *routing)?;
        Some(version.number)
    }

    /// The *active* versions, which handle new events: one, or two during a canary. The trial is
    /// last. A version whose share is 0 % is not active.
    pub fn active_versions(&self) -> impl Iterator<Item = u64> + use<> {
        let trial_percent = self.trial.map_or(0, |trial| trial.share_percent);
        let baseline = (trial_percent < 100).then_some(self.baseline);
        let on_trial = match self.trial {
            Some(trial) if trial_percent > 0 => Some(trial.version),
            _ => None,
        };
        baseline.into_iter().chain(on_trial)
    }

    /// Puts `baseline` in force, and `canary` on trial. Each gets the number of a kept version with
    /// the same content, or else a new number.
    pub fn select(
        &mut self,
        baseline: Routing,
        canary: Option<&Canary>,
        has_timers: HasTimers<'_>,
    ) {
        let on_trial = canary.map(|canary| (canary.routing(&baseline), canary.share_percent));

        self.baseline = self.find_or_add(baseline, has_timers);
        self.trial = on_trial.map(|(routing, share_percent)| VersionOnTrial {
            version: self.find_or_add(routing, has_timers),
            share_percent,
        });
        self.note_timed();
    }

    /// Returns the number of the kept version with this content, which is added if there is none.
    fn find_or_add(&mut self, routing: Routing, has_timers: HasTimers<'_>) -> u64 {
        // Equal routing is not enough: a plugin can be deleted, and uploaded again with a component
        // that differs in whether it has timers.
        let timers_at = routing.stages.iter().position(has_timers);
        let existing = self
            .kept
            .iter()
            .find(|version| version.routing == routing && version.timers_at == timers_at);
        if let Some(version) = existing {
            return version.number;
        }

        self.last += 1;
        self.kept.push(Version {
            number: self.last,
            routing,
            timers_at,
        });
        self.last
    }

    /// Records in a new deployment which version it introduces, and which one that replaces.
    /// `in_force_before` is the version that was in force until this deployment.
    pub fn record_in(&self, deployment: &mut Deployment, in_force_before: Option<u64>) {
        if let Some(trial) = self.trial {
            deployment.version = Some(trial.version);
            deployment.previous_version = Some(self.baseline);
        } else {
            deployment.version = Some(self.baseline);
            deployment.previous_version = in_force_before;
        }
    }

    /// Drops unneeded versions, oldest first, while there are too many of them, or all versions
    /// together are too large. If the needed versions alone are too large, it drops the oldest
    /// deployments of `history` to free their versions. The last two deployments always stay.
    pub fn trim(&mut self, history: &mut Vec<Deployment>) {
        // Measured once, and kept parallel to the versions.
        let mut sizes = Vec::from_iter(self.kept.iter().map(|version| version.routing.bytes()));

        loop {
            let unneeded_indexes: Vec<usize> = (0..self.kept.len())
                .filter(|index| !self.is_needed(self.kept[*index].number, history))
                .collect();
            let are_too_many = unneeded_indexes.len() > limit::OTHER_VERSIONS_KEPT_MAX;
            let are_too_large = sizes.iter().sum::<usize>() > limit::VERSIONS_BYTES_MAX;

            match unneeded_indexes.first() {
                Some(&oldest) if are_too_large || are_too_many => {
                    self.kept.remove(oldest);
                    sizes.remove(oldest);
                }
                None if are_too_large && history.len() > 2 => {
                    history.remove(0);
                }
                _ => return,
            }
        }
    }

    /// Whether a version is in force, is on trial, may have timers, or is named by a deployment.
    fn is_needed(&self, number: u64, history: &[Deployment]) -> bool {
        number == self.baseline
            || self.trial.is_some_and(|trial| trial.version == number)
            || self.with_timers.contains(&number)
            || history.iter().any(|deployment| {
                deployment.version == Some(number) || deployment.previous_version == Some(number)
            })
    }

    /// Whether the configuration implies them: there has only ever been one version, and it has no
    /// plugin. Such versions are not stored.
    #[must_use]
    pub fn are_implied(&self) -> bool {
        self.last == 1 && self.trial.is_none() && self.kept[0].routing.stages.is_empty()
    }

    /// Whether the versions in force and on trial have the content that a configuration gives them,
    /// and every version that may have timers is kept.
    #[must_use]
    pub fn match_with(&self, baseline: &Routing, canary: Option<&Canary>) -> bool {
        let routing_of = |number| self.get(number).map(|version| &version.routing);
        let configured_trial = canary.map(|canary| canary.routing(baseline));
        let stored_trial = self.trial.and_then(|trial| routing_of(trial.version));

        routing_of(self.baseline) == Some(baseline)
            && stored_trial == configured_trial.as_ref()
            && self
                .with_timers
                .iter()
                .all(|number| self.get(*number).is_some())
    }
}

#[cfg(test)]
mod tests;

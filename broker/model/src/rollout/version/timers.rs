//! Chooses the version of a subscription that fires a timer.
//!
//! A version with timers has three *parts*:
//!
//! 1. the input: its filter, and the stages before its stateful stage;
//! 2. the stateful stage, which sets the timers;
//! 3. the output: the stages after it.
//!
//! Two versions *fit* if they differ in at most one part, so that a window which both have handled
//! is still the result of one whole version. A timer names the versions that have set it, its
//! *origins*. Its firing, and any event that sets it again, runs in the newest version that fits
//! all its origins.
//!
//! A timer from before format 5 names no origin. It belongs to the *legacy owner*: see
//! [`LegacyTimerOwner`].

use serde::{Deserialize, Serialize};

use super::{Version, VersionOnTrial, Versions};
use crate::base::digest::Digester;
use crate::config::canary::Canary;
use crate::config::guard::Guard;
use crate::config::pipeline::PluginBinding;
use crate::event::Event;
use crate::messaging::timer;

/// The version that owns the timers from before format 5, and those that it has adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LegacyTimerOwner {
    /// Its number.
    pub version: u64,
    /// The canary that was open at the switch to format 5. It owns the timers of its share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<VersionOnTrial>,
    /// Whether its timers may hold events that passed the input stages of another version. They
    /// then need all its output stages, which may redact them. Since [`crate::Feature::Health`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_mixed_input: bool,
}

/// The parts in which two versions with timers differ.
#[derive(Clone, Copy)]
struct ChangedParts {
    input: bool,
    stateful_stage: bool,
    output: bool,
}

impl ChangedParts {
    fn count(self) -> usize {
        let parts = [self.input, self.stateful_stage, self.output];
        parts.into_iter().filter(|is_changed| *is_changed).count()
    }
}

/// Whether two versions fit, judged by their [`Version::digest`] alone. Their inputs must be equal:
/// a later change would otherwise rely on a redaction that the timer has not passed.
pub(super) fn digests_fit(one: &str, other: &str) -> bool {
    let mut part_pairs = one.split('.').zip(other.split('.'));
    let has_same_input = part_pairs.next().is_some_and(|(left, right)| left == right);

    // Of the two remaining parts, one may differ.
    has_same_input && part_pairs.any(|(left, right)| left == right)
}

/// Eight characters that identify a list of stages with their settings.
fn digest_of_stages(stages: &[PluginBinding]) -> String {
    let mut digester = Digester::default();
    for stage in stages {
        digester.row(
            stage.to_string().as_bytes(),
            stage.settings_text().as_bytes(),
        );
    }
    digester.finish().to_string()[..8].to_owned()
}

impl Version {
    /// A digest of the stages of each of its three parts, joined by dots. Unlike its number, this
    /// identifies the version in another subscription or cluster too. `None` without timers.
    #[must_use]
    pub fn digest(&self) -> Option<String> {
        let stateful_index = self.timers_at?;
        let stages = &self.routing.stages;
        let parts = [
            &stages[..stateful_index],
            &stages[stateful_index..=stateful_index],
            &stages[stateful_index + 1..],
        ];
        Some(parts.map(digest_of_stages).join("."))
    }

    /// The stages before the one with timers; `None` without timers.
    fn input_stages(&self) -> Option<&[PluginBinding]> {
        Some(&self.routing.stages[..self.timers_at?])
    }

    /// The stage with timers, if there is one.
    fn stateful_stage(&self) -> Option<&PluginBinding> {
        Some(&self.routing.stages[self.timers_at?])
    }

    /// The stages after the one with timers; `None` without timers.
    fn output_stages(&self) -> Option<&[PluginBinding]> {
        Some(&self.routing.stages[self.timers_at? + 1..])
    }

    /// The parts in which it differs from `other`; `None` unless both have timers.
    fn changed_parts(&self, other: &Self) -> Option<ChangedParts> {
        let stateful_stage = self.stateful_stage()? != other.stateful_stage()?;
        let input = self.routing.filter != other.routing.filter
            || self.input_stages() != other.input_stages();

        // Destinations do not depend on how the stateful stage stores a window, so a change of
        // them counts only together with a change of the input.
        let output = self.output_stages() != other.output_stages()
            || (input && self.routing.to != other.routing.to);

        Some(ChangedParts {
            input,
            stateful_stage,
            output,
        })
    }
}

impl Versions {
    /// The parts in which two versions differ; `None` unless both are kept and have timers.
    fn changed_parts(&self, one: u64, other: u64) -> Option<ChangedParts> {
        self.get(one)?.changed_parts(self.get(other)?)
    }

    /// Whether a version has a stage with timers.
    #[must_use]
    pub fn has_timers(&self, number: u64) -> bool {
        self.get(number)
            .is_some_and(|version| version.timers_at.is_some())
    }

    /// Whether a version may fire a timer that the versions `origins` have set.
    #[must_use]
    pub fn fits(&self, number: u64, origins: &[u64]) -> bool {
        self.has_timers(number)
            && origins
                .iter()
                .all(|origin| self.differs_in_at_most_one_part(number, *origin))
            && !origins
                .iter()
                .any(|origin| self.drops_needed_stage(number, *origin))
    }

    fn differs_in_at_most_one_part(&self, number: u64, origin: u64) -> bool {
        number == origin
            || self
                .changed_parts(number, origin)
                .is_some_and(|changed| changed.count() <= 1)
    }

    /// Whether a version lacks an output stage that the timers of `origin` need, because they have
    /// [mixed input](LegacyTimerOwner::has_mixed_input).
    fn drops_needed_stage(&self, number: u64, origin: u64) -> bool {
        if !self.owns_mixed_input(origin) {
            return false;
        }

        let output_stages = |version| self.get(version).and_then(Version::output_stages);
        let needed_stages = output_stages(origin).unwrap_or_default();
        let present_stages = output_stages(number).unwrap_or_default();
        needed_stages
            .iter()
            .any(|stage| !present_stages.contains(stage))
    }

    /// Whether a version is the legacy owner, or its canary, of timers with mixed input.
    fn owns_mixed_input(&self, number: u64) -> bool {
        let Some(owner) = self.heir else {
            return false;
        };
        let is_canary = owner.canary.is_some_and(|trial| trial.version == number);
        owner.has_mixed_input && (owner.version == number || is_canary)
    }

    /// Sets [`LegacyTimerOwner::has_mixed_input`] for a history from before format 5. Any of its
    /// versions may have set the timers, so their input is mixed unless all have the same input
    /// stages.
    pub fn note_mixed_input(&mut self) {
        let mut inputs = self.kept.iter().filter_map(Version::input_stages);
        if let Some(owner) = &mut self.heir
            && let Some(first_input) = inputs.next()
        {
            owner.has_mixed_input = inputs.any(|input| input != first_input);
        }
    }

    /// Whether one of `origins` has another filter or other input stages than a version, so that
    /// new events may no longer find its timers.
    #[must_use]
    pub fn has_other_input(&self, number: u64, origins: &[u64]) -> bool {
        origins
            .iter()
            .filter_map(|origin| self.changed_parts(number, *origin))
            .any(|changed| changed.input)
    }

    /// The origins of a timer, given its event: the versions that it names, as far as they may
    /// still have timers. The legacy owner stands in for the others, and if it names none.
    #[must_use]
    pub fn origin_versions(&self, timer: &Event) -> Vec<u64> {
        let mut origins = timer::versions(timer);
        let named_count = origins.len();
        origins.retain(|origin| self.with_timers.contains(origin));

        let needs_legacy_owner = origins.is_empty() || origins.len() < named_count;
        if needs_legacy_owner
            && let Some(owner) = self.legacy_owner_of(timer)
            && !origins.contains(&owner)
        {
            origins.push(owner);
        }
        origins
    }

    /// The legacy owner, or its canary if the timer is in the canary's share.
    fn legacy_owner_of(&self, timer: &Event) -> Option<u64> {
        let owner = self.heir?;
        match owner.canary {
            Some(trial) if self.is_in_share(trial, timer) => Some(trial.version),
            _ => Some(owner.version),
        }
    }

    /// Whether an event is in the share of a trial.
    fn is_in_share(&self, trial: VersionOnTrial, event: &Event) -> bool {
        let Some(version) = self.get(trial.version) else {
            return false;
        };
        let stages = version.routing.stages.clone();
        Canary::new(stages, trial.share_percent, Guard::default()).takes(event)
    }

    /// The origins that an imported timer gets here, given the digests of those that it had.
    ///
    /// An origin maps to the version with the same digest, if that may have timers. Otherwise it
    /// maps to the first active version with timers, and the result is `None` if that does not fit
    /// it. The list is empty if no active version has timers.
    #[must_use]
    pub fn imported_setters(&self, digests: &[String]) -> Option<Vec<u64>> {
        let digest_of = |number: u64| self.get(number)?.digest();
        let active_with_timers = self
            .active_versions()
            .find_map(|number| Some((number, digest_of(number)?)));
        let Some((active, active_digest)) = active_with_timers else {
            return Some(Vec::new());
        };
        if digests.is_empty() {
            return Some(vec![active]);
        }

        let mut origins = Vec::new();
        for digest in digests {
            let newest_first = self.with_timers.iter().rev().copied();
            let identical = std::iter::once(active)
                .chain(newest_first)
                .find(|number| digest_of(*number).as_ref() == Some(digest));
            match identical {
                Some(number) => origins.push(number),
                None if digests_fit(digest, &active_digest) => origins.push(active),
                None => return None,
            }
        }

        origins.sort_unstable();
        origins.dedup();
        Some(origins)
    }

    /// Whether the trial is the first choice for a timer: it has a share, and either it has set the
    /// timer, or the timer's key is in that share.
    #[must_use]
    pub fn is_for_trial(&self, timer: &Event, origins: &[u64]) -> bool {
        let Some(trial) = self.trial else {
            return false;
        };
        trial.share_percent > 0
            && (origins.contains(&trial.version) || self.is_in_share(trial, timer))
    }

    /// Whether a stateful canary selects its share by the key that its stateful stage gets. One
    /// that was open at the switch to format 5 keeps selecting by the published event.
    #[must_use]
    pub fn draws_by_stateful_key(&self) -> bool {
        let legacy_canary = self.heir.and_then(|owner| owner.canary);
        self.trial.is_some() && self.trial != legacy_canary
    }

    /// The versions that can fire a timer which `origins` have set, the best first: `preferred`,
    /// which handles new events of the timer's key, and then the others from newest to oldest.
    pub fn versions_able_to_fire<'v>(
        &'v self,
        preferred: u64,
        origins: &'v [u64],
    ) -> impl Iterator<Item = u64> {
        // A trial handles no more than its share, so it is a fallback only for its own timers.
        let newest_first = self.with_timers.iter().rev().copied();
        let fallbacks = newest_first.filter(move |number| {
            let is_trial = self.trial.is_some_and(|trial| trial.version == *number);
            !is_trial || origins.contains(number)
        });

        std::iter::once(preferred)
            .chain(fallbacks)
            .filter(move |number| self.fits(*number, origins))
    }

    /// Whether a timer may have to fire in an older version, because an active version does not fit
    /// all versions that may have timers.
    #[must_use]
    pub fn may_hold_timers_back(&self) -> bool {
        self.with_timers.len() > 1
            && self
                .active_versions()
                .any(|active| self.has_timers(active) && !self.fits(active, &self.with_timers))
    }

    /// The versions in which timers may have to fire, or none if the active versions can fire them
    /// all. Their plugins and queues stay in use.
    pub fn held(&self) -> impl Iterator<Item = &Version> {
        let numbers: &[u64] = if self.may_hold_timers_back() {
            &self.with_timers
        } else {
            &[]
        };
        numbers.iter().filter_map(|number| self.get(*number))
    }

    /// The versions that may have timers, but are not active, and so set no new ones.
    pub fn former_timed(&self) -> impl Iterator<Item = u64> {
        let with_timers = self.with_timers.iter().copied();
        with_timers.filter(|number| self.active_versions().all(|active| active != *number))
    }

    /// Moves the active versions with timers to the end of those that may have timers, and makes
    /// sure that the legacy owner is in that list.
    pub(super) fn note_timed(&mut self) {
        for active in self.active_versions() {
            if self.has_timers(active) {
                self.with_timers.retain(|number| *number != active);
                self.with_timers.push(active);
            }
        }

        self.heir = self.next_legacy_owner();
    }

    /// Chooses the legacy owner among the versions that may have timers.
    fn next_legacy_owner(&self) -> Option<LegacyTimerOwner> {
        // The present owner stays for as long as it may have timers, and so does its canary.
        if let Some(mut owner) = self.heir
            && self.with_timers.contains(&owner.version)
        {
            owner
                .canary
                .take_if(|trial| !self.with_timers.contains(&trial.version));
            return Some(owner);
        }

        // If only the canary's share of those timers is left, that version owns them all.
        // Otherwise the oldest version does.
        let version = match self.heir.and_then(|owner| owner.canary) {
            Some(trial) if self.with_timers.contains(&trial.version) => trial.version,
            _ => *self.with_timers.first()?,
        };
        Some(LegacyTimerOwner {
            version,
            canary: None,
            has_mixed_input: self.owns_mixed_input(version),
        })
    }

    /// Assigns all timers to the active version, whichever versions have set them.
    pub fn adopt_timers(&mut self) {
        self.with_timers = Vec::new();
        self.heir = None;
        self.note_timed();
    }

    /// Notes that no timer needs these versions any more.
    pub fn release(&mut self, numbers: &[u64]) {
        self.with_timers.retain(|number| !numbers.contains(number));
        self.note_timed();
    }
}

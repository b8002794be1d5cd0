//! Which version finishes a timer.
//!
//! A version with timers has three parts: what precedes its stateful stage, that stage, and what
//! follows it. Two versions *fit* if they differ in at most one part, so that a window which both
//! have handled is still the result of one whole version. A timer names the versions that have set
//! it, its *setters*. Its firing, and any event that sets it again, runs in the newest version that
//! fits them all.

use serde::{Deserialize, Serialize};

use super::{Trial, Version, Versions};
use crate::base::digest::Digester;
use crate::config::canary::Canary;
use crate::config::guard::Guard;
use crate::config::pipeline::PluginBinding;
use crate::event::Event;
use crate::messaging::timer;

/// The version that owns the timers from before format 5, and those that it has adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heir {
    /// Its number.
    pub version: u64,
    /// The canary that was open at the switch to format 5. It owns the timers of its share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Trial>,
    /// Whether its timers may hold events that passed other earlier stages than its own. They then
    /// need all its later stages, which may redact them. Since [`crate::Feature::Health`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_mixed_input: bool,
}

/// Whether one result of [`Version::digest`] can stand for another. The first parts must be equal:
/// a later change would otherwise rely on a redaction that the timer has not passed.
pub(super) fn digests_fit(one: &str, other: &str) -> bool {
    let mut same = one.split('.').zip(other.split('.')).map(|(a, b)| a == b);
    same.next() == Some(true) && same.any(|it| it)
}

impl Version {
    /// Identifies the stages of its three parts, also in another subscription or cluster. `None`
    /// without timers.
    #[must_use]
    pub fn digest(&self) -> Option<String> {
        let (at, stages) = (self.timers_at?, &self.routing.stages);
        let parts = [&stages[..at], &stages[at..=at], &stages[at + 1..]].map(|part| {
            let mut digester = Digester::default();
            for stage in part {
                digester.row(
                    stage.to_string().as_bytes(),
                    stage.settings_text().as_bytes(),
                );
            }
            digester.finish().to_string()[..8].to_owned()
        });
        Some(parts.join("."))
    }

    /// The stages before the one with timers; `None` without timers.
    fn earlier_stages(&self) -> Option<&[PluginBinding]> {
        Some(&self.routing.stages[..self.timers_at?])
    }

    /// The stages after the one with timers; `None` without timers.
    fn later_stages(&self) -> Option<&[PluginBinding]> {
        Some(&self.routing.stages[self.timers_at? + 1..])
    }

    /// Whether each of the three parts differs; `None` unless both versions have timers. Other
    /// destinations count only with another first part: they do not depend on the form of a window.
    fn differences(&self, other: &Self) -> Option<[bool; 3]> {
        let (one, two) = (&self.routing, &other.routing);
        let (at, other_at) = (self.timers_at?, other.timers_at?);
        let input = (&one.filter, &one.stages[..at]) != (&two.filter, &two.stages[..other_at]);
        Some([
            input,
            one.stages[at] != two.stages[other_at],
            one.stages[at + 1..] != two.stages[other_at + 1..] || (input && one.to != two.to),
        ])
    }
}

impl Versions {
    fn differences(&self, one: u64, other: u64) -> Option<[bool; 3]> {
        self.get(one)?.differences(self.get(other)?)
    }

    /// Whether a version has timers.
    #[must_use]
    pub fn has_timers(&self, number: u64) -> bool {
        self.get(number).is_some_and(|it| it.timers_at.is_some())
    }

    /// Whether a version may finish a timer that `setters` have set.
    #[must_use]
    pub fn fits(&self, number: u64, setters: &[u64]) -> bool {
        let fits = |other: &u64| {
            let differences = || self.differences(number, *other);
            *other == number
                || differences().is_some_and(|it| it.map(u8::from).iter().sum::<u8>() <= 1)
        };
        self.has_timers(number)
            && setters.iter().all(fits)
            && !setters
                .iter()
                .any(|setter| self.drops_needed_stage(number, *setter))
    }

    /// Whether a version lacks a stage that the timers of `setter` need for their mixed input.
    fn drops_needed_stage(&self, number: u64, setter: u64) -> bool {
        if !self.owns_mixed_input(setter) {
            return false;
        }
        let later_stages = |version| self.get(version).and_then(Version::later_stages);
        let needed = later_stages(setter).unwrap_or_default();
        let present = later_stages(number).unwrap_or_default();
        needed.iter().any(|stage| !present.contains(stage))
    }

    fn owns_mixed_input(&self, number: u64) -> bool {
        self.heir.is_some_and(|heir| {
            let is_canary = heir.canary.is_some_and(|trial| trial.version == number);
            heir.has_mixed_input && (heir.version == number || is_canary)
        })
    }

    /// Sets [`Heir::has_mixed_input`] for a history from before format 5, in which any version may
    /// have set the timers.
    pub fn note_mixed_input(&mut self) {
        let mut inputs = self.kept.iter().filter_map(Version::earlier_stages);
        if let Some(heir) = &mut self.heir
            && let Some(first) = inputs.next()
        {
            heir.has_mixed_input = inputs.any(|stages| stages != first);
        }
    }

    /// Whether one of `setters` has another filter or other earlier stages than a version, so that
    /// new events may no longer find its timers.
    #[must_use]
    pub fn has_other_input(&self, number: u64, setters: &[u64]) -> bool {
        let mut differences = setters
            .iter()
            .filter_map(|it| self.differences(number, *it));
        differences.any(|[input, ..]| input)
    }

    /// The versions that have set a timer, given its event.
    #[must_use]
    pub fn setters(&self, timer: &Event) -> Vec<u64> {
        let mut all = timer::versions(timer);
        let named = all.len();
        all.retain(|it| self.timed.contains(it));
        if all.is_empty() || all.len() < named {
            all.extend(self.heir_of(timer).filter(|it| !all.contains(it)));
        }
        all
    }

    fn heir_of(&self, timer: &Event) -> Option<u64> {
        let heir = self.heir?;
        let canary = heir.canary.filter(|it| self.takes(*it, timer));
        Some(canary.map_or(heir.version, |it| it.version))
    }

    fn takes(&self, trial: Trial, event: &Event) -> bool {
        self.get(trial.version).is_some_and(|it| {
            let stages = it.routing.stages.clone();
            Canary::new(stages, trial.share_percent, Guard::default()).takes(event)
        })
    }

    /// The setters of an imported timer, given the digests of those that it had. It keeps the ones
    /// that still have timers here. `None` if the version in force does not fit the others.
    #[must_use]
    pub fn imported_setters(&self, digests: &[String]) -> Option<Vec<u64>> {
        let digest = |number: u64| self.get(number)?.digest();
        let Some((owner, own)) = self.deciding().find_map(|it| Some((it, digest(it)?))) else {
            return Some(Vec::new());
        };
        let fitting = digests.iter().map(|wanted| {
            let mut timed = std::iter::once(owner).chain(self.timed.iter().rev().copied());
            let same = timed.find(|it| digest(*it).as_ref() == Some(wanted));
            same.or(digests_fit(wanted, &own).then_some(owner))
        });
        let mut all = fitting.collect::<Option<Vec<_>>>()?;
        all.extend(digests.is_empty().then_some(owner));
        all.sort_unstable();
        all.dedup();
        Some(all)
    }

    /// Whether the trial comes first for a timer: it has set the timer, or its share has the key.
    #[must_use]
    pub fn is_for_trial(&self, timer: &Event, setters: &[u64]) -> bool {
        let trial = self.trial.filter(|it| it.share_percent > 0);
        trial.is_some_and(|it| setters.contains(&it.version) || self.takes(it, timer))
    }

    /// Whether a stateful canary draws by the key that its stateful stage gets. One that was open
    /// at the switch to format 5 keeps drawing by the published event.
    #[must_use]
    pub fn draws_by_stateful_key(&self) -> bool {
        self.trial.is_some() && self.heir.and_then(|it| it.canary) != self.trial
    }

    /// The versions that can finish a timer of `setters`, the best first. `drawn` is the version
    /// that handles new events of its key.
    pub fn finishers<'v>(&'v self, drawn: u64, setters: &'v [u64]) -> impl Iterator<Item = u64> {
        // A trial handles no more than its share.
        let is_allowed = move |number: &u64| {
            self.trial.is_none_or(|it| it.version != *number) || setters.contains(number)
        };
        let others = self.timed.iter().rev().copied().filter(is_allowed);
        let all = std::iter::once(drawn).chain(others);
        all.filter(move |number| self.fits(*number, setters))
    }

    /// Whether a timer can need another version than those that handle new events.
    #[must_use]
    pub fn may_hold_timers_back(&self) -> bool {
        let mut deciding = self.deciding().filter(|it| self.has_timers(*it));
        self.timed.len() > 1 && deciding.any(|it| !self.fits(it, &self.timed))
    }

    /// The versions in which timers may have to finish. Their plugins and queues stay in use.
    pub fn held(&self) -> impl Iterator<Item = &Version> {
        let timed = self.may_hold_timers_back().then_some(&self.timed);
        timed.into_iter().flatten().filter_map(|it| self.get(*it))
    }

    /// The versions that may have timers, but set no new ones.
    pub fn former_timed(&self) -> impl Iterator<Item = u64> {
        let timed = self.timed.iter().copied();
        timed.filter(|number| self.deciding().all(|it| it != *number))
    }

    /// Adds the deciding versions to those that may have timers.
    pub(super) fn note_timed(&mut self) {
        for number in self.deciding() {
            if self.has_timers(number) {
                self.timed.retain(|it| *it != number);
                self.timed.push(number);
            }
        }
        let is_timed = |number: &u64| self.timed.contains(number);
        let mut heir = self.heir.filter(|it| is_timed(&it.version));
        if let Some(heir) = &mut heir {
            heir.canary.take_if(|it| !is_timed(&it.version));
        }
        // If only the canary's share of those timers is left, that version owns them all.
        let canary = self.heir.and_then(|it| it.canary).map(|it| it.version);
        let version = canary.filter(is_timed).or(self.timed.first().copied());
        self.heir = heir.or(version.map(|version| Heir {
            version,
            canary: None,
            has_mixed_input: self.owns_mixed_input(version),
        }));
    }

    /// Assigns all timers to the deciding version.
    pub fn adopt_timers(&mut self) {
        (self.timed, self.heir) = (Vec::new(), None);
        self.note_timed();
    }

    /// Notes that no timer needs these versions any more.
    pub fn release(&mut self, numbers: &[u64]) {
        self.timed.retain(|it| !numbers.contains(it));
        self.note_timed();
    }
}

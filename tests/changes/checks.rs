//! The invariants that outcomes show. The scenarios check the others as they go.

use std::collections::{BTreeMap, BTreeSet};

use crate::oracle::{Observed, Outcome};
use crate::routing::{BYSTANDER, EDITED, Routing};
use crate::traffic::{KEYS, NEW_FLAW, OLD_FLAW, Promise, Published, SAMPLES, VARIANTS};

pub(crate) const EXAMPLES_MAX: usize = 3;

/// The outcome of each sample on each side.
pub(crate) struct Allowed {
    pub(crate) old: Vec<Outcome>,
    pub(crate) new: Vec<Outcome>,
    /// The subscriptions that fail on each sample, whether they park it or skip it.
    pub(crate) old_failures: Vec<Vec<String>>,
    pub(crate) new_failures: Vec<Vec<String>>,
}

/// The side whose outcome an event has.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Side {
    Old,
    New,
    Both,
    Neither,
}

pub(crate) struct Evidence<'a> {
    pub(crate) new: &'a Routing,
    pub(crate) allowed: &'a Allowed,
    pub(crate) events: &'a [Published],
    pub(crate) observed: Observed,
    /// Subscriptions whose parked events may be destroyed.
    pub(crate) given_up: BTreeSet<String>,
    /// The first event after the edit by hand.
    pub(crate) edited_from: Option<usize>,
}

impl Evidence<'_> {
    /// Describes each violated invariant, with a few of its events.
    pub(crate) fn violations(&self) -> Vec<String> {
        let findings = [
            (1, "have neither outcome", self.mixed()),
            (
                2,
                "lack the old outcome",
                self.having(Promise::Old, Side::New),
            ),
            (
                2,
                "lack the new outcome",
                self.having(Promise::New, Side::Old),
            ),
            (3, "did not fall back", self.parked_despite_fallback()),
            (4, "left their key's side", self.off_their_keys_side()),
            (4, "were overtaken", self.overtaken()),
            (
                5,
                "got a refused change",
                self.having(Promise::Unchanged, Side::New),
            ),
            (9, "missed the edit by hand", self.missing_the_edit()),
        ];

        let mut violations = Vec::new();
        for (invariant, fault, events) in findings {
            if !events.is_empty() {
                let share = format!("{} of {}", events.len(), self.events.len());
                let mut text = format!("invariant {invariant}: {share} events {fault}");
                text.extend(
                    events
                        .iter()
                        .take(EXAMPLES_MAX)
                        .map(|&event| self.describe(event)),
                );
                violations.push(text);
            }
        }
        violations
    }

    pub(crate) fn side(&self, event: usize) -> Side {
        let actual = self.observed.outcomes[event].without_parks_of(&self.given_up);
        let is_of =
            |side: &[Outcome]| side[event % SAMPLES].without_parks_of(&self.given_up) == actual;

        match (is_of(&self.allowed.old), is_of(&self.allowed.new)) {
            (true, true) => Side::Both,
            (true, false) => Side::Old,
            (false, true) => Side::New,
            (false, false) => Side::Neither,
        }
    }

    /// The events of a canary that the new side would park during their publish, and that the old
    /// side accepts without a failure.
    pub(crate) fn needing_fallback(&self) -> impl Iterator<Item = usize> {
        self.promised(Promise::Canary).filter(|event| {
            event % VARIANTS == NEW_FLAW
                && self.parks_at_publish(&self.allowed.new[event % SAMPLES])
        })
    }

    fn parks_at_publish(&self, outcome: &Outcome) -> bool {
        self.new.subscriptions.iter().any(|subscription| {
            self.new.runs_at_publish(subscription)
                && outcome.parks.contains(&self.new.full_name(subscription))
        })
    }

    fn promised(&self, promise: Promise) -> impl Iterator<Item = usize> {
        (0..self.events.len()).filter(move |&event| self.events[event].promise == promise)
    }

    fn mixed(&self) -> Vec<usize> {
        (0..self.events.len())
            .filter(|&event| self.side(event) == Side::Neither)
            .collect()
    }

    fn having(&self, promise: Promise, side: Side) -> Vec<usize> {
        self.promised(promise)
            .filter(|&event| self.side(event) == side)
            .collect()
    }

    fn parked_despite_fallback(&self) -> Vec<usize> {
        self.needing_fallback()
            .filter(|&event| self.parks_at_publish(&self.observed.outcomes[event]))
            .collect()
    }

    fn off_their_keys_side(&self) -> Vec<usize> {
        if !self.new.has_keys {
            return Vec::new();
        }

        let mut side_by_key = BTreeMap::new();
        let differs = |&event: &usize| {
            let side = self.side(event);
            let may_fall_back = [OLD_FLAW, NEW_FLAW].contains(&(event % VARIANTS));
            let shows_draw = side == Side::New || (side == Side::Old && !may_fall_back);
            shows_draw && *side_by_key.entry(event % KEYS).or_insert(side) != side
        };
        self.promised(Promise::Canary).filter(differs).collect()
    }

    fn overtaken(&self) -> Vec<usize> {
        let mut latest = BTreeMap::new();
        let mut overtaken = Vec::new();
        for message in &self.observed.messages {
            let path_and_key = (message.queue, &message.via, message.event % KEYS);
            let previous = latest.insert(path_and_key, message.event);
            if self.new.is_fifo(message.queue) && previous > Some(message.event) {
                overtaken.push(message.event);
            }
        }
        overtaken
    }

    fn missing_the_edit(&self) -> Vec<usize> {
        let wrong_queue = |event| match self.edited_from {
            Some(first) if event >= first => BYSTANDER,
            _ => EDITED,
        };
        self.observed
            .messages
            .iter()
            .filter(|message| message.queue == wrong_queue(message.event))
            .map(|message| message.event)
            .collect()
    }

    fn describe(&self, event: usize) -> String {
        format!(
            "\n  event {event}, key {}, promised {:?}\n    got {}\n    old {}\n    new {}",
            event % KEYS,
            self.events[event].promise,
            self.observed.outcomes[event],
            self.allowed.old[event % SAMPLES],
            self.allowed.new[event % SAMPLES],
        )
    }
}

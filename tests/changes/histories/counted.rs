//! Invariant 8: each wrong event is corrected, or counted under a reason that fits it.

use std::collections::{BTreeMap, BTreeSet};

use super::case::{Case, copies};
use super::effect::Alternatives;
use super::ledger::{State, outputs_of, standing};
use super::rules::{Outputs, destinations, differing, renamed, route};

/// A redo has no other cause to leave a wrong event of a history.
const REASONS: [&str; 6] = [
    "forbidden",
    "consumed",
    "edited",
    "later_subscription",
    "unreplaced",
    "other_routing",
];

pub(super) type Reasons = BTreeSet<&'static str>;

/// What has become of an event that was wrong.
pub(super) enum Fate {
    Corrected,
    /// With the reasons that fit it.
    Left(Reasons),
    /// No reason fits the delivery of this subscription.
    Neglected(String),
}

impl Case<'_> {
    /// Returns `None` if the event was not wrong.
    pub(super) fn fate(&self) -> Option<Fate> {
        let before = outputs_of(standing(&self.record.messages));
        let after = outputs_of(self.difference.after());
        let mut was_wrong = false;
        let mut reasons = Reasons::new();

        for mistake in self.mistakes {
            let Some(alternatives) = &mistake.alternatives[self.record.revision] else {
                continue;
            };
            let wrong_before = self.wrong_deliveries(alternatives, &before);
            was_wrong |= !wrong_before.is_empty();

            for name in &wrong_before & &self.wrong_deliveries(alternatives, &after) {
                let fitting = self.reasons_to_leave(&name, alternatives, &before);
                if fitting.is_empty() {
                    return Some(Fate::Neglected(name));
                }
                reasons.extend(fitting);
            }
        }

        if !reasons.is_empty() {
            return Some(Fate::Left(reasons));
        }
        was_wrong.then_some(Fate::Corrected)
    }

    /// The subscriptions that still have the mistake's result, although neither today's form of
    /// the members nor the whole of today's routing gives it.
    fn wrong_deliveries(&self, alternatives: &Alternatives, present: &Outputs) -> BTreeSet<String> {
        let first = route(&alternatives.actual, &self.record.event);
        let ideal = route(&alternatives.ideal, &self.record.event);
        let current = route(&alternatives.current, &self.record.event);

        // If a wrong value matters only through a later edit, the change's sides do not show it.
        let bad = route(&alternatives.bad, &self.record.event);
        let good = route(&alternatives.good, &self.record.event);
        let mut names = &differing(&first, &ideal) & &differing(&bad, &good);
        names = &names - &renamed(&bad, &good);

        names.retain(|name| {
            let mut redone = self.record.redone.iter();
            let is_as_published =
                present.get(name) == first.get(name) && redone.all(|(other, _)| other != name);
            let is_move = queue_of(&first, name) != queue_of(&ideal, name);

            is_as_published
                && !has_same_result(&first, &current, name, is_move)
                && !has_same_result(&first, &self.today, name, is_move)
                && !self.is_right_under_another_name(name, present)
        });
        names
    }

    /// A renamed subscription makes the same messages as before.
    fn is_right_under_another_name(&self, name: &str, present: &Outputs) -> bool {
        match self.today.get(name) {
            Some(wanted) => present.values().any(|output| output == wanted),
            None => self.today.values().any(|output| present[name] == *output),
        }
    }

    fn reasons_to_leave(
        &self,
        name: &str,
        alternatives: &Alternatives,
        before: &Outputs,
    ) -> Reasons {
        let part = self.part_of(name, before);
        let any = |holds: &dyn Fn(&str) -> bool| part.iter().any(|name| holds(name));
        let leaving = part.iter().filter(|name| !self.today.contains_key(**name));
        let arriving = part.iter().filter(|name| !before.contains_key(**name));
        let is_edited = any(&|name| self.is_edited(name, alternatives));
        let is_unmet = self.is_unmet(&part, alternatives);

        // Without a rollback, a message is deleted only for another.
        let has_surplus = leaving.count() > arriving.count()
            && any(&|name| !self.today.contains_key(name) && !self.effect.disowned.contains(name));

        let mut reasons = Reasons::new();
        for (reason, fits) in [
            ("forbidden", any(&|name| self.is_forbidden(name))),
            ("consumed", self.is_held_by_consumer(&part)),
            ("edited", is_edited),
            ("later_subscription", any(&|name| self.is_newcomer(name))),
            ("unreplaced", is_unmet || has_surplus),
            (
                "other_routing",
                is_unmet || any(&|name| self.has_copy(name)),
            ),
        ] {
            if fits {
                reasons.insert(reason);
            }
        }
        reasons
    }

    /// The deliveries that are corrected together or not at all: a subscription's own edit or move,
    /// or else all that the event gains and loses.
    fn part_of<'a>(&'a self, name: &'a str, before: &Outputs) -> BTreeSet<&'a str> {
        let comes_or_goes = |name: &str| before.contains_key(name) != self.today.contains_key(name);
        if !comes_or_goes(name) {
            return BTreeSet::from([name]);
        }

        let affected = self.effect.affected.iter().map(String::as_str);
        affected.filter(|name| comes_or_goes(name)).collect()
    }

    /// With `--include-consumed`, only a consumed message that nothing replaces is left.
    fn is_held_by_consumer(&self, part: &BTreeSet<&str>) -> bool {
        self.difference.kept.iter().any(|message| {
            let name = message.subscription.as_str();
            let is_correctable = self.redo.includes_consumed && self.today.contains_key(name);
            message.state == State::Consumed && part.contains(name) && !is_correctable
        })
    }

    /// Whether a version between the event and the change did not give it the bad result, or
    /// today's version gives it that again.
    fn is_edited(&self, name: &str, alternatives: &Alternatives) -> bool {
        let bad = route(&alternatives.bad, &self.record.event);
        let good = route(&alternatives.good, &self.record.event);
        let current = route(&alternatives.current, &self.record.event);
        let is_move = queue_of(&bad, name) != queue_of(&good, name);

        // A move is recognized by all destinations of the event, and an edit by its message.
        let breaks_period = |version| {
            let outputs = route(version, &self.record.event);
            if is_move {
                destinations(&outputs) != destinations(&bad)
            } else {
                outputs.get(name) != bad.get(name)
            }
        };

        let is_unedited =
            alternatives.actual == alternatives.bad && alternatives.current == alternatives.good;
        alternatives.versions.iter().any(breaks_period)
            || (!is_unedited && bad.get(name) == good.get(name))
            || (!is_unedited && has_same_result(&current, &bad, name, is_move))
    }

    /// Whether later edits have retired a subscription of the part, or taken the event from one
    /// that deserved it.
    fn is_unmet(&self, part: &BTreeSet<&str>, alternatives: &Alternatives) -> bool {
        let ideal = route(&alternatives.ideal, &self.record.event);
        let good = route(&alternatives.good, &self.record.event);
        let is_denied = |name: &String| {
            let is_deserved = ideal.contains_key(name) || good.contains_key(name);
            is_deserved && !self.today.contains_key(name)
        };
        let is_retired = |name: &&str| {
            !self.timeline.today().contains_key(*name) && !self.effect.disowned.contains(*name)
        };

        let loses_a_message = part.iter().any(|name| !self.today.contains_key(*name));
        loses_a_message
            && (self.effect.affected.iter().any(is_denied) || part.iter().any(is_retired))
    }

    fn is_newcomer(&self, name: &str) -> bool {
        !self.existed(name) && !self.effect.restored.contains(name)
    }

    /// Whether the subscription's queue has the event from another one.
    fn has_copy(&self, name: &str) -> bool {
        let others = self.difference.after();
        let others = others.filter(|message| message.subscription != name);
        queue_of(&self.today, name).is_some_and(|queue| copies(others, queue) > 0)
    }
}

fn queue_of<'a>(outputs: &'a Outputs, name: &str) -> Option<&'a str> {
    outputs.get(name).map(|output| output.queue.as_str())
}

/// The result of a move is the queue, and that of an edit the whole message.
fn has_same_result(one: &Outputs, other: &Outputs, name: &str, is_move: bool) -> bool {
    if is_move {
        queue_of(one, name) == queue_of(other, name)
    } else {
        one.get(name) == other.get(name)
    }
}

/// Returns reasons whose counts are too low for the events that no other reason fits.
///
/// A report lists no events. But if no set of reasons falls short, each event can be assigned to
/// a count that fits it.
pub(super) fn undercounted(
    left: &BTreeMap<usize, Reasons>,
    counts: &BTreeMap<&str, usize>,
) -> Option<(Reasons, Vec<usize>)> {
    (1..1_u32 << REASONS.len()).find_map(|subset| {
        let chosen = (0..REASONS.len()).filter(|bit| subset >> bit & 1 == 1);
        let reasons = Reasons::from_iter(chosen.map(|bit| REASONS[bit]));
        let counted: usize = reasons.iter().filter_map(|reason| counts.get(reason)).sum();

        let mut events = Vec::from_iter(left.keys().copied());
        events.retain(|event| left[event].is_subset(&reasons));
        (events.len() > counted).then_some((reasons, events))
    })
}

/// The reason under which the totals list an event.
pub(super) fn main_reason(fitting: &Reasons, counts: &BTreeMap<&str, usize>) -> &'static str {
    let is_counted = |reason: &&str| fitting.contains(reason) && counts.get(reason) > Some(&0);
    REASONS.into_iter().find(is_counted).unwrap_or("uncounted")
}

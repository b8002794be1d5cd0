//! Invariant 8: a redo leaves each event correct, or counted and with no queue worse off.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::checks::{EXAMPLES_MAX, Evidence, Side};
use crate::counts::{number, rows, unknown};
use crate::oracle::{Observed, Outcome};
use crate::routing::queues;
use crate::traffic::{Promise, SAMPLES, TYPES};

/// The events that a redo's report counts as left, by reason.
pub(crate) fn left(report: &Value) -> BTreeMap<&str, usize> {
    let mut counts = unknown(report);
    counts
        .extend(["consumed", "failed", "earlier"].map(|reason| (reason, number(&report[reason]))));
    counts
}

/// What is known before a redo.
pub(crate) struct Repair<'a> {
    pub(crate) before: Evidence<'a>,
    pub(crate) in_force: Side,
    pub(crate) changes_the_admission: bool,
    pub(crate) has_groups: bool,
    /// The events of which a consumer holds a message, with its queue.
    pub(crate) received: BTreeMap<usize, &'static str>,
    /// The report of the dry run.
    pub(crate) predicted: Value,
}

impl Repair<'_> {
    pub(crate) fn violations(&self, after: &Observed) -> Vec<String> {
        let touched = self.before.observed.events_differing_from(after);
        let (spoiled, left): (Vec<_>, Vec<_>) = self.wrong(after).partition(|&event| {
            touched.contains(&event) && !self.is_corrected_in_part(event, after)
        });

        let mut faults = Vec::new();
        for (fault, events) in [
            ("were changed, and are wrong", spoiled),
            ("stay wrong, and are not counted", self.uncounted(&left)),
        ] {
            if !events.is_empty() {
                let mut text = format!("events {fault} ({})", events.len());
                text.extend(
                    events
                        .iter()
                        .take(EXAMPLES_MAX)
                        .map(|&event| self.describe(event, after)),
                );
                faults.push(text);
            }
        }

        let corrected = &touched - &BTreeSet::from_iter(left);
        faults.extend(self.unfounded_counts(&corrected));
        faults.extend(self.miscounted_events(&touched));
        faults.extend(queues().filter_map(|queue| self.miscounted_messages(queue, after)));
        faults
            .iter()
            .map(|fault| format!("invariant 8: {fault}"))
            .collect()
    }

    /// The retained events that lack the outcome of the routing in force.
    pub(crate) fn wrong(&self, observed: &Observed) -> impl Iterator<Item = usize> {
        let given_up = &self.before.given_up;
        self.retained().filter(move |&event| {
            observed.outcomes[event].without_parks_of(given_up)
                != self.wanted(event).without_parks_of(given_up)
        })
    }

    /// A received message holds back its own queue, and a move that this queue takes part in.
    fn is_corrected_in_part(&self, event: usize, after: &Observed) -> bool {
        let Some(&held_queue) = self.received.get(&event) else {
            return false;
        };
        let old = &self.before.observed.outcomes[event];
        let (new, wanted) = (&after.outcomes[event], self.wanted(event));
        let is_untouched = |queue: &str| new.messages_in(queue) == old.messages_in(queue);
        let is_right = |queue: &str| new.messages_in(queue) == wanted.messages_in(queue);
        let growth = |queue: &str| {
            wanted
                .messages_in(queue)
                .len()
                .cmp(&old.messages_in(queue).len())
        };

        let is_move = growth(held_queue).is_ne()
            && queues().any(|queue| growth(queue) == growth(held_queue).reverse());
        queues().all(|queue| {
            let must_stay = queue == held_queue || (is_move && growth(queue).is_ne());
            is_untouched(queue) || (!must_stay && is_right(queue))
        })
    }

    fn retained(&self) -> impl Iterator<Item = usize> {
        let events = self.before.events;
        (0..events.len()).filter(move |&event| events[event].refusal.is_none())
    }

    fn wanted(&self, event: usize) -> &Outcome {
        let allowed = self.before.allowed;
        let side = if self.in_force == Side::New {
            &allowed.new
        } else {
            &allowed.old
        };
        &side[event % SAMPLES]
    }

    /// The subscriptions that park an event on either side.
    fn possible_parks(&self, event: usize) -> impl Iterator<Item = &String> {
        let allowed = self.before.allowed;
        allowed.old[event % SAMPLES]
            .parks
            .iter()
            .chain(&allowed.new[event % SAMPLES].parks)
    }

    /// The reasons for which a redo may leave an event.
    fn excuses(&self, event: usize) -> BTreeSet<&'static str> {
        let allowed = self.before.allowed;
        let (failures, winning_promise) = match self.in_force {
            Side::New => (&allowed.new_failures, Promise::New),
            _ => (&allowed.old_failures, Promise::Old),
        };
        let fails = !failures[event % SAMPLES].is_empty() || self.wanted(event).refusal.is_some();
        let may_have_lost = self.before.events[event].promise != winning_promise;
        let may_be_parked = self.possible_parks(event).next().is_some();

        [
            ("consumed", self.received.contains_key(&event)),
            ("failed", fails),
            // Only a revert has events from before the routing that it replaces.
            (
                "earlier",
                self.in_force == Side::Old && self.before.side(event) != Side::New,
            ),
            (
                "other_admission",
                self.changes_the_admission && may_have_lost,
            ),
            (
                "after_admission",
                self.changes_the_admission && may_have_lost,
            ),
            (
                "other_routing",
                self.before.edited_from > Some(event) && event.is_multiple_of(TYPES),
            ),
            ("parked_elsewhere", self.has_groups && may_be_parked),
        ]
        .into_iter()
        .filter_map(|(reason, applies)| applies.then_some(reason))
        .collect()
    }

    /// A report names no events. So this looks for some that outnumber the counts of their excuses.
    fn uncounted(&self, wrong: &[usize]) -> Vec<usize> {
        let counts = left(&self.predicted);
        let mut combinations = BTreeSet::from_iter(wrong.iter().map(|&event| self.excuses(event)));
        combinations.insert(combinations.iter().flatten().copied().collect());

        for reasons in combinations {
            let mut events = wrong.to_vec();
            events.retain(|&event| self.excuses(event).is_subset(&reasons));
            let counted: usize = reasons.iter().filter_map(|reason| counts.get(reason)).sum();
            if events.len() > counted {
                return events;
            }
        }
        Vec::new()
    }

    /// Keeps a redo from passing by counting every event as left.
    fn unfounded_counts(&self, corrected: &BTreeSet<usize>) -> Vec<String> {
        let mut faults = Vec::new();
        for (reason, count) in left(&self.predicted) {
            let possible = self
                .retained()
                .filter(|event| !corrected.contains(event) && self.excuses(*event).contains(reason))
                .count();
            if count > possible {
                faults.push(format!(
                    "{count} events count as {reason}, which fits only {possible}"
                ));
            }
        }
        faults
    }

    fn miscounted_events(&self, touched: &BTreeSet<usize>) -> Option<String> {
        // The correction of a park that was destroyed with its subscription may not show.
        let invisible = self.retained().filter(|event| {
            !touched.contains(event)
                && self
                    .possible_parks(*event)
                    .any(|name| self.before.given_up.contains(name))
        });

        let visible = touched.len();
        let counted = number(&self.predicted["changed"]);
        (!(visible..=visible + invisible.count()).contains(&counted))
            .then(|| format!("{counted} events count as corrected, but {visible} have changed"))
    }

    fn miscounted_messages(&self, queue: &str, after: &Observed) -> Option<String> {
        let old = self.before.observed.messages_of(queue);
        let new = after.messages_of(queue);
        let name = self.before.new.scoped(queue);
        let actual = [(&new - &old).len(), (&old - &new).len()];
        let held: usize = (self.received.iter())
            .filter(|(_, held_queue)| **held_queue == queue)
            .map(|(&event, _)| {
                self.before.observed.outcomes[event]
                    .messages_in(queue)
                    .len()
            })
            .sum();

        let row = rows(&self.predicted["queues"])
            .iter()
            .find(|row| row["queue"] == name);
        let [sent, retracted, consumed] =
            ["sent", "retracted", "consumed"].map(|field| row.map_or(0, |row| number(&row[field])));
        ([sent, retracted] != actual || consumed > held).then(|| {
            format!(
                "the report has {}, but {name} gained and lost {actual:?}, with {held} received",
                json!(row),
            )
        })
    }

    fn describe(&self, event: usize, after: &Observed) -> String {
        format!(
            "\n  event {event}, excuses {:?}\n    before {}\n    after  {}\n    wanted {}",
            self.excuses(event),
            self.before.observed.outcomes[event],
            after.outcomes[event],
            self.wanted(event),
        )
    }
}

//! Invariant 7: the counts of a plan are the difference between the two brokers.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::checks::Allowed;
use crate::generator::Pair;
use crate::oracle::Outcome;
use crate::routing::{ENTRY, queues};
use crate::traffic::SAMPLES;

pub(crate) fn number(value: &Value) -> usize {
    value.as_u64().expect("a count") as usize
}

pub(crate) fn rows(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

/// The counts in a report's `unknown`, by reason.
pub(crate) fn unknown(report: &Value) -> BTreeMap<&str, usize> {
    rows(&report["unknown"])
        .iter()
        .map(|gap| {
            (
                gap["reason"].as_str().expect("a reason"),
                number(&gap["count"]),
            )
        })
        .collect()
}

/// Checks the `outcomes` of a plan that was made after each sample had been published once.
pub(crate) fn violations(pair: &Pair, allowed: &Allowed, outcomes: &Value) -> Vec<String> {
    let mut samples =
        Vec::from_iter((0..SAMPLES).filter(|&sample| allowed.old[sample].refusal.is_none()));

    // Only a replaced admission hides anything here, and it treats all events alike.
    let gaps = unknown(outcomes);
    let is_excused = |reason| {
        pair.changes_the_admission()
            && !pair.old.entry_topic()["admission"].is_null()
            && gaps == BTreeMap::from([(reason, samples.len())])
    };
    let knows_contents = gaps.is_empty();
    if is_excused("other_admission") && pair.old.admission_renames {
        samples.clear();
    } else if !knows_contents && !is_excused("after_admission") {
        return vec![format!("invariant 7: unknown without a cause: {gaps:?}")];
    }

    let mut comparison = Comparison {
        pair,
        allowed,
        outcomes,
        samples,
        violations: Vec::new(),
    };
    comparison.check_events();
    comparison.check_failures();
    for queue in queues() {
        comparison.check_queue(queue, knows_contents);
    }
    comparison.violations
}

struct Comparison<'a> {
    pair: &'a Pair,
    allowed: &'a Allowed,
    outcomes: &'a Value,
    /// Those that the plan must have compared.
    samples: Vec<usize>,
    violations: Vec<String>,
}

impl Comparison<'_> {
    fn check_events(&mut self) {
        let Allowed {
            old,
            new,
            new_failures,
            ..
        } = self.allowed;
        let nowhere = self.count(|sample| {
            !old[sample].messages.is_empty()
                && new[sample] == Outcome::default()
                && new_failures[sample].is_empty()
        });
        let refused = match self.count(|sample| new[sample].refusal.is_some()) {
            0 => json!([]),
            count => json!([{"name": self.pair.old.scoped(ENTRY), "before": 0, "after": count}]),
        };

        for (field, expected) in [
            ("events", json!(self.samples.len())),
            ("nowhere", json!(nowhere)),
            ("refused", refused),
        ] {
            self.compare(field, &self.outcomes[field], &expected);
        }
    }

    fn check_failures(&mut self) {
        let Allowed {
            old_failures,
            new_failures,
            ..
        } = self.allowed;
        let listed = rows(&self.outcomes["failing"]);
        let mut names =
            BTreeSet::from_iter(old_failures.iter().chain(new_failures).flatten().cloned());
        names.extend(
            listed
                .iter()
                .map(|row| row["name"].as_str().expect("a name").to_owned()),
        );

        for name in names {
            let before = self.count(|sample| old_failures[sample].contains(&name));
            let after = self.count(|sample| new_failures[sample].contains(&name));
            let row = listed.iter().find(|row| row["name"] == name);
            if row.is_some() || before != after {
                let expected = json!({"name": name, "before": before, "after": after});
                self.compare("failing", &json!(row), &expected);
            }
        }
    }

    /// A queue without a row must be the same on both sides.
    fn check_queue(&mut self, queue: &str, knows_contents: bool) {
        let mut sums = BTreeMap::<&str, usize>::new();
        let mut differs = false;
        for &sample in &self.samples {
            let old = self.allowed.old[sample].messages_in(queue);
            let new = self.allowed.new[sample].messages_in(queue);
            let shared = old.len().min(new.len());
            differs |= old != new;

            for (column, count) in [
                ("before", old.len()),
                ("after", new.len()),
                ("gained", new.len() - shared),
                ("lost", old.len() - shared),
                ("edited", shared - count_equal(&old, &new)),
            ] {
                *sums.entry(column).or_default() += count;
            }
        }

        let name = self.pair.old.scoped(queue);
        let row = json!(
            rows(&self.outcomes["queues"])
                .iter()
                .find(|row| row["queue"] == name)
        );
        let mut expected = json!(sums);
        expected["queue"] = json!(name);
        if !knows_contents {
            expected["edited"] = row["edited"].clone();
        }
        if differs || !row.is_null() {
            self.compare("a queue", &row, &expected);
        }
    }

    fn count(&self, holds: impl Fn(usize) -> bool) -> usize {
        self.samples.iter().filter(|&&sample| holds(sample)).count()
    }

    fn compare(&mut self, what: &str, planned: &Value, expected: &Value) {
        if planned != expected {
            self.violations.push(format!(
                "invariant 7: {what} is {planned} in the plan, and {expected} on the brokers"
            ));
        }
    }
}

/// The number of pairs of equal messages.
fn count_equal(old: &[&str], new: &[&str]) -> usize {
    let copies = |side: &[&str], data: &str| side.iter().filter(|other| **other == data).count();
    BTreeSet::from_iter(old)
        .into_iter()
        .map(|data| copies(old, data).min(copies(new, data)))
        .sum()
}

//! Judges a redo by the queues before and after it, and by the counts that it reports.

use std::collections::{BTreeMap, BTreeSet};

use super::case::{Case, Invariant, Violation};
use super::counted::{Fate, main_reason, undercounted};
use super::effect::Mistake;
use super::generator::Redo;
use super::ledger::{Ledger, Sighting};
use super::timeline::{Target, Timeline};
use crate::Totals;

/// What was seen of one redo. The messages of each queue are in its order.
pub(super) struct Observation<'a> {
    pub(super) redo: Redo,
    /// The rolled-back changes that it repairs beside its target.
    pub(super) attempts: BTreeSet<usize>,
    pub(super) fifo_queues: BTreeSet<String>,
    pub(super) waiting_before: Vec<Sighting>,
    /// What a consumer took while it ran.
    pub(super) taken: Vec<Sighting>,
    pub(super) waiting_after: Vec<Sighting>,
    /// The events that it reports as left, by reason.
    pub(super) counts: BTreeMap<&'a str, usize>,
}

/// Returns the violations, and brings the ledger up to date.
pub(super) fn judge(
    seen: &Observation<'_>,
    timeline: &Timeline,
    ledger: &mut Ledger,
    totals: &mut Totals,
) -> Vec<Violation> {
    let attempts = seen.attempts.iter().copied().map(Target::mistake);
    let targets = attempts.chain([seen.redo.target]);
    let mistakes = Vec::from_iter(targets.map(|target| Mistake::new(timeline, target)));

    let differences = ledger.compare(&seen.taken, &seen.waiting_after, timeline);
    let cases = Vec::from_iter(ledger.records.iter().zip(differences).map(
        |(record, difference)| Case::new(timeline, &seen.redo, &mistakes, record, difference),
    ));

    let mut violations = Vec::new();
    for (number, case) in cases.iter().enumerate() {
        for (invariant, fault) in case.violations() {
            let text = format!("event {number}: {fault}\n    {}", case.describe());
            violations.push((invariant, text));
        }

        let mut altered = case.difference.altered();
        if altered.any(|message| case.effect.look_alikes.contains(&message.subscription)) {
            totals.add("events that only looked wrong, and were corrected", 1);
        }
    }
    violations.extend(check_counts(&cases, &seen.counts, totals));
    violations.extend(check_order(seen, ledger));

    let differences = Vec::from_iter(cases.into_iter().map(|case| case.difference));
    ledger.update(differences, seen.redo.target, timeline.revision());
    violations
}

fn check_counts(
    cases: &[Case<'_>],
    counts: &BTreeMap<&str, usize>,
    totals: &mut Totals,
) -> Vec<Violation> {
    let mut faults = Vec::new();
    let mut left = BTreeMap::new();

    for (number, case) in cases.iter().enumerate() {
        let Some(fate) = case.fate() else {
            continue;
        };
        totals.add("wrong events", 1);

        match fate {
            Fate::Corrected => totals.add(CORRECTED, 1),
            Fate::Left(reasons) => {
                totals.add(
                    format!("wrong events: {}", main_reason(&reasons, counts)),
                    1,
                );
                left.insert(number, reasons);
            }
            Fate::Neglected(name) => {
                totals.add("wrong events: left without a cause", 1);
                faults.push(format!(
                    "event {number}: nothing prevents the correction of {name}\n    {}",
                    case.describe()
                ));
            }
        }
    }

    if let Some((reasons, events)) = undercounted(&left, counts) {
        faults.push(format!(
            "events {events:?} stay wrong, and are not all counted as {reasons:?}\n    {}",
            cases[events[0]].describe()
        ));
    }
    Vec::from_iter(faults.into_iter().map(|fault| (Invariant::Counted, fault)))
}

/// The row of the totals that has the corrected events.
pub(super) const CORRECTED: &str = "wrong events: corrected";

/// A key that was in order must stay so, both in the queue and for a consumer during the redo.
fn check_order(seen: &Observation<'_>, ledger: &Ledger) -> Vec<Violation> {
    let lanes_before = ledger.lanes(&seen.waiting_before);
    let waiting = ledger.lanes(&seen.waiting_after);
    let delivered = ledger.lanes(first_deliveries(seen));

    let mut violations = Vec::new();
    for ((queue, key), events) in waiting.into_iter().chain(delivered) {
        let before = lanes_before.get(&(queue, key)).cloned().unwrap_or_default();
        if seen.fifo_queues.contains(queue) && before.is_sorted() && !events.is_sorted() {
            let fault = format!("key {key} in {queue} had {before:?}, and has {events:?}");
            violations.push((Invariant::OrderAndTime, fault));
        }
    }
    violations
}

/// The messages that were ready before the redo, or their corrections, as a consumer first gets
/// them. Others may follow later events: missed ones, and those of `--include-consumed`.
fn first_deliveries<'a>(seen: &'a Observation<'_>) -> Vec<&'a Sighting> {
    let is_ready = |sighting: &&Sighting| sighting.output.delay_ms == 0;
    let place = |Sighting { event, output }: &'a Sighting| (*event, &output.queue, &output.label);
    let mut pending = BTreeSet::from_iter(seen.waiting_before.iter().filter(is_ready).map(place));

    seen.taken
        .iter()
        .chain(&seen.waiting_after)
        .filter(is_ready)
        .filter(|sighting| pending.remove(&place(sighting)))
        .collect()
}

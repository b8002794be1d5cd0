//! Redos with planted faults, which the judge must report. They need no broker.

use std::collections::BTreeSet;

use super::case::Invariant;
use super::generator::Redo;
use super::judge::{Observation, judge};
use super::ledger::{Ledger, Sighting};
use super::rules::{ENTRY, Event, Members, Output, Routing, Subscription, Team};
use super::timeline::{Target, Timeline};
use crate::Totals;

type Plant = fn(&mut Observation<'_>);

/// Each alters the right outcome, in which the correction is the first message.
const PLANTS: [(Invariant, Plant); 9] = [
    (Invariant::Untouched, |seen| {
        seen.waiting_after.retain(|other| *other != copy(0, "mail"));
    }),
    (Invariant::NoLoss, |seen| {
        seen.waiting_after.remove(0);
    }),
    (Invariant::NoHistory, |seen| {
        seen.waiting_after.push(copy(0, "welcome"));
    }),
    (Invariant::InForce, |seen| {
        let correction = &mut seen.waiting_after[0];
        correction.output.trail.push("stale".to_owned());
    }),
    (Invariant::NoDouble, |seen| {
        seen.waiting_after.insert(0, bill(0, "large"));
    }),
    (Invariant::OrderAndTime, |seen| {
        seen.waiting_after.swap(0, 1);
    }),
    (Invariant::OrderAndTime, |seen| {
        seen.waiting_after[0].output.delay_ms = 1;
    }),
    (Invariant::Counted, |seen| {
        seen.redo.caller = Some(Team::Support);
    }),
    // It counts everything, and corrects nothing.
    (Invariant::Counted, |seen| {
        seen.waiting_after.clone_from(&seen.waiting_before);
        for reason in ["consumed", "earlier", "edited", "unreplaced"] {
            seen.counts.insert(reason, 2);
        }
    }),
];

#[test]
fn planted_faults_of_a_redo_are_found() {
    assert_eq!(Scene::new().judge(&right_redo()), []);

    for (invariant, plant) in PLANTS {
        let mut seen = right_redo();
        plant(&mut seen);
        let violated = Scene::new().judge(&seen);
        assert!(violated.contains(&invariant), "{invariant}: {violated:?}");
    }
}

#[test]
fn a_redo_must_leave_and_count_a_consumed_message() {
    let mut seen = right_redo();
    seen.taken = vec![bill(0, "small")];
    assert_eq!(Scene::new().judge(&seen), [Invariant::NoDouble]);

    seen.waiting_after.remove(0);
    seen.counts.insert("earlier", 1);
    assert_eq!(Scene::new().judge(&seen), [Invariant::Counted]);

    seen.counts.insert("consumed", 1);
    assert_eq!(Scene::new().judge(&seen), []);
}

#[test]
fn a_redo_must_leave_what_it_has_sent() {
    let mut scene = Scene::new();
    let mut seen = right_redo();
    assert_eq!(scene.judge(&seen), []);

    let mut tagged = scene.timeline.today()["bill"].clone();
    tagged.tags.push("later".to_owned());
    scene.timeline.change(&member(tagged));

    seen.waiting_before.clone_from(&seen.waiting_after);
    seen.waiting_after[0].output.trail.push("later".to_owned());
    assert_eq!(scene.judge(&seen), [Invariant::Repeat]);
}

/// A wrong limit sends the first of two large orders to `small`. It is rolled back, and then a
/// subscription is added.
struct Scene {
    timeline: Timeline,
    ledger: Ledger,
}

impl Scene {
    fn new() -> Self {
        let bill = |limit| Subscription {
            high: "large".to_owned(),
            limit: Some(limit),
            ..Subscription::new(Team::Platform, "bill", ENTRY, "small")
        };
        let copier = |name| Subscription::new(Team::Support, name, ENTRY, name);

        let first = [bill(100), copier("mail")].map(|each| (each.label.clone(), each));
        let mut timeline = Timeline::new(Routing::from(first));
        let mistake = timeline.change(&member(bill(200)));

        let mut ledger = Ledger::default();
        for total in [150, 250] {
            let event = Event {
                key: "x",
                kind: "paid",
                total,
                delay_seconds: None,
            };
            ledger.publish(event, &timeline);
        }

        timeline.roll_back(mistake);
        timeline.change(&member(copier("welcome")));
        Self { timeline, ledger }
    }

    /// Returns the violated invariants.
    fn judge(&mut self, seen: &Observation<'_>) -> Vec<Invariant> {
        let mut totals = Totals::default();
        let violations = judge(seen, &self.timeline, &mut self.ledger, &mut totals);
        let invariants = violations.into_iter().map(|(invariant, _)| invariant);
        Vec::from_iter(BTreeSet::from_iter(invariants))
    }
}

fn right_redo() -> Observation<'static> {
    let others = [bill(1, "large"), copy(0, "mail"), copy(1, "mail")];
    let redo = Redo {
        target: Target::mistake(0),
        attempt: None,
        includes_consumed: false,
        caller: None,
        has_consumer: false,
    };

    Observation {
        redo,
        attempts: BTreeSet::new(),
        fifo_queues: BTreeSet::from(["large".to_owned()]),
        waiting_before: [&[bill(0, "small")], &others[..]].concat(),
        taken: Vec::new(),
        waiting_after: [&[bill(0, "large")], &others[..]].concat(),
        counts: [].into(),
    }
}

fn member(subscription: Subscription) -> Members {
    Members::from([(subscription.label.clone(), Some(subscription))])
}

fn bill(event: usize, queue: &str) -> Sighting {
    let mut sighting = copy(event, "bill");
    queue.clone_into(&mut sighting.output.queue);
    sighting
}

/// The message of a subscription whose queue has its name.
fn copy(event: usize, name: &str) -> Sighting {
    let output = Output {
        queue: name.to_owned(),
        label: name.to_owned(),
        trail: Vec::new(),
        delay_ms: 0,
    };
    Sighting { event, output }
}

//! Plays a history on a broker.

mod redo;

use std::collections::BTreeSet;

use fastrand::Rng;
use millrace_tests::Cluster;

use super::case::{Invariant, Violation};
use super::generator::{Edit, History, Step, Way};
use super::ledger::{Ledger, Sighting};
use super::projects::Projects;
use super::queues::{Listing, Queues};
use super::rules::{Event, Subscription, replaced};
use super::timeline::Timeline;
use crate::Totals;
use crate::traffic::TIMEOUT;

/// One seed on the broker under test. Its methods panic if the history cannot go on.
pub(super) struct Run<'a> {
    cluster: &'a mut Cluster,
    history: &'a History,
    random: Rng,
    timeline: Timeline,
    ledger: Ledger,
    queues: Queues,
    redos_to_come: usize,
    has_killed: bool,
    pub(super) projects: Projects,
    pub(super) violations: Vec<Violation>,
    pub(super) totals: Totals,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        cluster: &'a mut Cluster,
        scope: &str,
        history: &'a History,
        random: Rng,
    ) -> Self {
        let redos = history.steps.iter();
        let redos = redos.filter(|step| matches!(step, Step::Redo(_)));
        Self {
            queues: Queues::new(scope, cluster),
            projects: Projects::new(scope, cluster),
            cluster,
            history,
            random,
            timeline: Timeline::new(history.first.clone()),
            ledger: Ledger::default(),
            redos_to_come: redos.count(),
            has_killed: false,
            violations: Vec::new(),
            totals: Totals::default(),
        }
    }

    pub(super) fn play(&mut self) {
        let History { first, steps } = self.history;
        self.queues.create_for(first, &mut self.random);
        self.projects.create(first);

        self.projects.operator.transcript.clear();
        for (name, subscription) in first {
            self.note_subscription(name, subscription);
        }

        for step in steps {
            match step {
                Step::Publish(events) => self.publish(events),
                Step::Consume(queue) => self.consume_half(queue),
                Step::Edit(edit, way) => self.edit(edit, *way),
                Step::Rollback(change) => self.roll_back(*change),
                Step::Redo(redo) => self.redo(*redo),
            }
        }
        self.drain();
    }

    fn publish(&mut self, events: &[Event]) {
        let first = self.ledger.records.len();
        self.note(&format!("events {first}..{}", first + events.len()));

        self.queues.publish(events);
        for event in events {
            self.ledger.publish(*event, &self.timeline);
        }
    }

    fn edit(&mut self, edit: &Edit, way: Way) {
        let revision = self.timeline.revision() + 1;
        self.note(&format!("revision {revision}: {}", edit.description));
        for (name, member) in &edit.members {
            if let Some(subscription) = member {
                self.note_subscription(name, subscription);
            }
        }

        let before = self.timeline.today();
        let after = replaced(before, &edit.members);
        self.queues.create_for(&after, &mut self.random);

        match way {
            Way::Apply(team) => self.projects.apply(team, before, &edit.members),
            Way::TablePush => self.projects.push_table(&edit.members),
            Way::ByHand => self.projects.edit_by_hand(before, &edit.members),
        }
        if way == Way::ByHand {
            self.timeline.edit_by_hand(&edit.members);
        } else {
            self.timeline.change(&edit.members);
        }
        self.totals.add(format!("edits: {}", way.name()), 1);
    }

    fn roll_back(&mut self, change: usize) {
        self.timeline.roll_back(change);
        self.note(&format!("revision {}: rollback", self.timeline.revision()));

        self.projects.roll_back(change);
        self.totals.add("edits: rollback", 1);
    }

    fn consume_half(&mut self, queue: &str) {
        let listing = self.read_unaltered_queues();
        let ready = ready_in(&listing, queue);
        self.consume(queue, &ready, ready.len() / 2);
    }

    /// Shows that the listed messages do arrive, and in that order.
    fn drain(&mut self) {
        let listing = self.read_unaltered_queues();
        let queues = listing.messages.iter().map(|message| &message.output.queue);

        for queue in BTreeSet::from_iter(queues) {
            let ready = ready_in(&listing, queue);
            self.consume(queue, &ready, ready.len());
        }
    }

    fn consume(&mut self, queue: &str, ready: &[&Sighting], count: usize) {
        let mut taken = Vec::new();
        TIMEOUT.until("the ready messages", || {
            if taken.len() < count {
                taken.extend(self.queues.take(queue, count - taken.len()));
            }
            taken.len() == count
        });

        let events = Vec::from_iter(taken.iter().map(|message| message.event));
        self.note(&format!("the consumer of {queue} takes {events:?}"));
        for message in &taken {
            let is_known = self.ledger.consume(message);
            assert!(is_known, "invariant 5: {message:?} was not listed");
        }

        if self.queues.fifo_queues().contains(queue) {
            let listed = self.ledger.lanes(ready.iter().copied());
            for (lane, events) in self.ledger.lanes(&taken) {
                if !listed[&lane].starts_with(&events) {
                    let fault = format!("{lane:?} lists {:?}, but gave {events:?}", listed[&lane]);
                    self.report(vec![(Invariant::OrderAndTime, fault)]);
                }
            }
        }
    }

    /// Outside a redo, the queues must have exactly what the ledger predicts. That also shows that
    /// the test and the broker agree on what a routing does.
    fn read_unaltered_queues(&self) -> Listing {
        let listing = self.queues.list();
        let differences = self.ledger.compare(&[], &listing.messages, &self.timeline);

        for (event, difference) in differences.iter().enumerate() {
            assert!(
                difference.altered().next().is_none(),
                "outside a redo, event {event} lacks {:?}, and has gained {:?}",
                difference.deleted,
                difference.sent
            );
        }
        listing
    }

    /// Adds violations, and shows the first of each invariant at its place in the transcript.
    fn report(&mut self, violations: Vec<Violation>) {
        let mut shown = BTreeSet::new();
        for (invariant, fault) in &violations {
            if shown.insert(invariant) {
                self.note(&format!("VIOLATION of {invariant}: {fault}"));
            }
        }
        self.violations.extend(violations);
    }

    fn note_subscription(&mut self, name: &str, subscription: &Subscription) {
        self.note(&format!("  {name}: {subscription:?}"));
    }

    fn note(&mut self, text: &str) {
        self.projects.operator.note(text);
    }
}

fn ready_in<'a>(listing: &'a Listing, queue: &str) -> Vec<&'a Sighting> {
    listing
        .messages
        .iter()
        .filter(|message| message.output.queue == queue && message.output.delay_ms == 0)
        .collect()
}

//! Invariants 1 to 7 and the caller's rights, for the messages of one event in one redo.

use std::fmt;

use super::effect::{Effect, Mistake};
use super::generator::Redo;
use super::ledger::{Difference, Message, Record, State, standing};
use super::rules::{Output, Outputs, route};
use super::timeline::{Role, Timeline};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Invariant {
    Untouched = 1,
    NoLoss,
    NoHistory,
    InForce,
    NoDouble,
    OrderAndTime,
    Repeat,
    Counted,
}

impl fmt::Display for Invariant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "invariant {} ({self:?})", *self as u8)
    }
}

pub(super) type Violation = (Invariant, String);

/// One event in one redo.
pub(super) struct Case<'a> {
    pub(super) timeline: &'a Timeline,
    pub(super) redo: &'a Redo,
    pub(super) mistakes: &'a [Mistake],
    /// As it was before the redo.
    pub(super) record: &'a Record,
    pub(super) difference: Difference,
    pub(super) effect: Effect,
    /// What a publish of the event would deliver now.
    pub(super) today: Outputs,
}

impl<'a> Case<'a> {
    pub(super) fn new(
        timeline: &'a Timeline,
        redo: &'a Redo,
        mistakes: &'a [Mistake],
        record: &'a Record,
        difference: Difference,
    ) -> Self {
        let mut case = Self {
            timeline,
            redo,
            mistakes,
            record,
            difference,
            effect: Effect::of(mistakes, record),
            today: route(timeline.today(), &record.event),
        };
        if redo.includes_consumed {
            case.mark_superseded();
        }
        case
    }

    /// A queue does not show which consumed message a correction follows. It is the one of its own
    /// subscription, or else those of the subscriptions that no longer get the event.
    fn mark_superseded(&mut self) {
        let has_arrival = self.arrivals().next().is_some();
        let Difference { kept, sent, .. } = &mut self.difference;

        for message in kept {
            let name = &message.subscription;
            let is_followed = if self.today.contains_key(name) {
                sent.iter().any(|other| other.subscription == *name)
            } else {
                has_arrival
            };

            let is_wrong = self.effect.affected.contains(name)
                && self.today.values().all(|output| *output != message.output);
            if message.state == State::Consumed && is_wrong && is_followed {
                message.state = State::Superseded;
            }
        }
    }

    pub(super) fn violations(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        for message in &self.difference.deleted {
            for (invariant, fault) in self.faults_of_deletion(message) {
                violations.push((invariant, format!("deleted {}: {fault}", message.output)));
            }
        }
        for message in &self.difference.sent {
            for (invariant, fault) in self.faults_of_sending(message) {
                violations.push((invariant, format!("sent {}: {fault}", message.output)));
            }
        }

        let of_event = self.faults_of_event();
        violations.extend(of_event.map(|(invariant, fault)| (invariant, fault.to_owned())));
        violations
    }

    fn faults_of_deletion(&self, message: &Message) -> impl Iterator<Item = Fault> {
        let name = &message.subscription;
        let is_retired = !self.timeline.today().contains_key(name);
        let is_replaced = copies(&self.difference.sent, &message.output.queue) > 0;

        occurring([
            (
                !self.effect.affected.contains(name),
                (Invariant::Untouched, "the mistake did not alter it"),
            ),
            (
                is_retired && !is_replaced && !self.effect.disowned.contains(name),
                (Invariant::NoLoss, "its subscription is retired"),
            ),
            (
                message.sent_by == Some(self.redo.target),
                (Invariant::Repeat, "the same redo had sent it"),
            ),
            (
                self.is_forbidden(name),
                (Invariant::Counted, "the caller lacks the right"),
            ),
        ])
    }

    fn faults_of_sending(&self, message: &Message) -> impl Iterator<Item = Fault> {
        let name = &message.subscription;
        let is_affected = self.effect.affected.contains(name);
        let wanted = self.today.get(name);
        let has_content = wanted.is_some_and(|wanted| has_same_content(wanted, &message.output));

        let follows_own_correction = self.difference.kept.iter().any(|earlier| {
            earlier.subscription == *name && earlier.sent_by == Some(self.redo.target)
        });

        occurring([
            (
                !is_affected && self.existed(name),
                (Invariant::Untouched, "the mistake did not alter it"),
            ),
            (
                !is_affected && !self.existed(name),
                (Invariant::NoHistory, "its subscription is newer"),
            ),
            (
                !has_content,
                (Invariant::InForce, "a publish would not make it"),
            ),
            (
                self.is_double(message),
                (Invariant::NoDouble, "it is one copy too many"),
            ),
            (
                has_content && wanted != Some(&message.output),
                (Invariant::OrderAndTime, "a publish has another due time"),
            ),
            (
                follows_own_correction,
                (Invariant::Repeat, "the same redo had sent one"),
            ),
            (
                self.is_forbidden(name),
                (Invariant::Counted, "the caller lacks the right"),
            ),
        ])
    }

    fn faults_of_event(&self) -> impl Iterator<Item = Fault> {
        occurring([
            (
                self.has_unreplaced_deletion(),
                (Invariant::NoLoss, "a deletion has no replacement"),
            ),
            (
                self.fills_a_newer_subscription(),
                (
                    Invariant::NoHistory,
                    "a newer subscription took over nothing",
                ),
            ),
            (
                self.moves_a_consumed_message(),
                (Invariant::NoDouble, "it moved, although it was consumed"),
            ),
        ])
    }

    fn has_unreplaced_deletion(&self) -> bool {
        let Difference { deleted, sent, .. } = &self.difference;
        let needing_replacement = deleted
            .iter()
            .filter(|message| !self.effect.disowned.contains(&message.subscription));

        // Even after a rollback, an event that deserves a message must keep one.
        let is_gone = !deleted.is_empty() && self.difference.kept.is_empty() && sent.is_empty();
        needing_replacement.count() > sent.len() || (is_gone && self.deserves_a_message())
    }

    fn deserves_a_message(&self) -> bool {
        self.mistakes
            .iter()
            .filter_map(|mistake| mistake.alternatives[self.record.revision].as_ref())
            .all(|alternatives| !route(&alternatives.ideal, &self.record.event).is_empty())
    }

    /// A subscription that a fix has added gets only what it takes over from another.
    fn fills_a_newer_subscription(&self) -> bool {
        let gains = self.arrivals().filter(|message| {
            let name = &message.subscription;
            !self.existed(name) && !self.effect.restored.contains(name)
        });
        let superseded = self.difference.kept.iter();
        let superseded = superseded.filter(|message| message.state == State::Superseded);

        let given_up = self.difference.deleted.len() + superseded.count();
        self.redo.target.role == Role::Fix && gains.count() > given_up
    }

    /// Whether a subscription got the event in place of one whose consumer has had it.
    fn moves_a_consumed_message(&self) -> bool {
        // Otherwise the two may belong to different corrections.
        if self.mistakes.len() > 1 || !self.record.redone.is_empty() {
            return false;
        }

        let is_in_new_queue =
            |message: &Message| copies(&self.record.messages, &message.output.queue) == 0;
        let mut kept = self.difference.kept.iter();
        self.arrivals().any(is_in_new_queue) && kept.any(|message| self.blocks_a_move(message))
    }

    /// Whether a consumer has had a message from a subscription and a queue that the event leaves.
    fn blocks_a_move(&self, message: &Message) -> bool {
        let name = &message.subscription;
        let mut todays_queues = self.today.values().map(|output| &output.queue);

        message.state == State::Consumed
            && self.effect.undeserving.contains(name)
            && self.timeline.today().contains_key(name)
            && !self.today.contains_key(name)
            && todays_queues.all(|queue| *queue != message.output.queue)
    }

    /// The sent messages of subscriptions that had none.
    fn arrivals(&self) -> impl Iterator<Item = &Message> {
        self.difference.sent.iter().filter(|message| {
            let mut earlier = standing(&self.record.messages);
            earlier.all(|earlier| earlier.subscription != message.subscription)
        })
    }

    fn is_double(&self, message: &Message) -> bool {
        let queue = &message.output.queue;
        let copies_before = copies(self.difference.before(), queue);
        let copies_of_a_publish = self.today.values().filter(|output| output.queue == *queue);
        let allowed = copies_before.max(copies_of_a_publish.count());

        let of_subscription = self.difference.after();
        let of_subscription =
            of_subscription.filter(|other| other.subscription == message.subscription);
        copies(self.difference.after(), queue) > allowed || of_subscription.count() > 1
    }

    /// Whether the subscription existed when the event was published.
    pub(super) fn existed(&self, name: &str) -> bool {
        self.timeline.routings[self.record.revision].contains_key(name)
    }

    pub(super) fn is_forbidden(&self, name: &str) -> bool {
        let caller = self.redo.caller;
        caller.is_some_and(|team| team != self.timeline.owner(name))
    }

    pub(super) fn describe(&self) -> String {
        let Record {
            event, revision, ..
        } = self.record;
        let todays = Vec::from_iter(self.today.values().map(Output::to_string));
        format!(
            "{event:?} of revision {revision}\n    before: {}\n    after: {}\n    \
             a publish now: {}\n    affected: {:?}",
            list(&self.record.messages),
            list(self.difference.kept.iter().chain(&self.difference.sent)),
            todays.join("; "),
            self.effect.affected,
        )
    }
}

type Fault = (Invariant, &'static str);

fn occurring<const N: usize>(faults: [(bool, Fault); N]) -> impl Iterator<Item = Fault> {
    faults
        .into_iter()
        .filter_map(|(occurs, fault)| occurs.then_some(fault))
}

fn has_same_content(one: &Output, other: &Output) -> bool {
    one.queue == other.queue && one.trail == other.trail
}

pub(super) fn copies<'a>(messages: impl IntoIterator<Item = &'a Message>, queue: &str) -> usize {
    messages
        .into_iter()
        .filter(|message| message.output.queue == queue)
        .count()
}

fn list<'a>(messages: impl IntoIterator<Item = &'a Message>) -> String {
    let texts = messages
        .into_iter()
        .map(|message| format!("{} ({:?})", message.output, message.state));
    Vec::from_iter(texts).join("; ")
}

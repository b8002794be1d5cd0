//! The messages that each event has had. A redo is judged by how it alters them.

use std::collections::{BTreeMap, BTreeSet};

use super::rules::{Event, Output, Outputs, route};
use super::timeline::{Target, Timeline};

/// A message as a queue lists or delivers it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sighting {
    /// The event's number, in the order of publishing.
    pub(super) event: usize,
    pub(super) output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum State {
    Waiting,
    Consumed,
    /// Consumed, and followed by a correction.
    Superseded,
}

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) subscription: String,
    pub(super) output: Output,
    pub(super) state: State,
    /// The redo that sent it, if any.
    pub(super) sent_by: Option<Target>,
}

pub(super) struct Record {
    pub(super) event: Event,
    /// The revision at its publish.
    pub(super) revision: usize,
    pub(super) messages: Vec<Message>,
    /// The subscriptions whose messages a redo has altered, each with the revision of that redo.
    pub(super) redone: BTreeSet<(String, usize)>,
}

impl Record {
    /// The revisions whose routings have decided about the event.
    pub(super) fn revisions(&self) -> BTreeSet<usize> {
        let of_redos = self.redone.iter().map(|(_, revision)| *revision);
        of_redos.chain([self.revision]).collect()
    }
}

/// What has happened to the messages of one event between two readings.
#[derive(Default)]
pub(super) struct Difference {
    pub(super) kept: Vec<Message>,
    pub(super) deleted: Vec<Message>,
    pub(super) sent: Vec<Message>,
}

impl Difference {
    /// The earlier messages, without the superseded ones.
    pub(super) fn before(&self) -> impl Iterator<Item = &Message> {
        standing(&self.kept).chain(&self.deleted)
    }

    /// The present messages, without the superseded ones.
    pub(super) fn after(&self) -> impl Iterator<Item = &Message> {
        standing(&self.kept).chain(&self.sent)
    }

    pub(super) fn altered(&self) -> impl Iterator<Item = &Message> {
        self.deleted.iter().chain(&self.sent)
    }
}

pub(super) fn standing(messages: &[Message]) -> impl Iterator<Item = &Message> {
    messages
        .iter()
        .filter(|message| message.state != State::Superseded)
}

pub(super) fn outputs_of<'a>(messages: impl Iterator<Item = &'a Message>) -> Outputs {
    messages
        .map(|message| (message.subscription.clone(), message.output.clone()))
        .collect()
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Indexed by the event's number.
    pub(super) records: Vec<Record>,
}

impl Ledger {
    /// Adds an event, with the messages that the routing in force makes of it.
    pub(super) fn publish(&mut self, event: Event, timeline: &Timeline) {
        let outputs = route(timeline.today(), &event);
        let messages = outputs.into_iter().map(|(subscription, output)| Message {
            subscription,
            output,
            state: State::Waiting,
            sent_by: None,
        });

        self.records.push(Record {
            event,
            revision: timeline.revision(),
            messages: messages.collect(),
            redone: BTreeSet::new(),
        });
    }

    /// Returns false if no such message waits.
    pub(super) fn consume(&mut self, taken: &Sighting) -> bool {
        let messages = &mut self.records[taken.event].messages;
        let Some(index) = position_of_waiting(messages, &taken.output) else {
            return false;
        };
        messages[index].state = State::Consumed;
        true
    }

    /// Compares each record with the messages that consumers have taken since, and those that wait.
    ///
    /// A redo may append a message again, so sequence numbers identify nothing.
    pub(super) fn compare(
        &self,
        taken: &[Sighting],
        waiting: &[Sighting],
        timeline: &Timeline,
    ) -> Vec<Difference> {
        // A waiting message counts as deleted until it is sighted.
        let mut differences = Vec::new();
        for record in &self.records {
            let messages = record.messages.iter().cloned();
            let (deleted, kept) = messages.partition(|message| message.state == State::Waiting);
            differences.push(Difference {
                kept,
                deleted,
                sent: Vec::new(),
            });
        }

        for (sightings, state) in [(taken, State::Consumed), (waiting, State::Waiting)] {
            for Sighting { event, output } in sightings {
                let difference = &mut differences[*event];
                if let Some(index) = position_of_waiting(&difference.deleted, output) {
                    let known = difference.deleted.remove(index);
                    difference.kept.push(Message { state, ..known });
                } else {
                    difference.sent.push(Message {
                        subscription: timeline.name_of(&output.label).to_owned(),
                        output: output.clone(),
                        state,
                        sent_by: None,
                    });
                }
            }
        }
        differences
    }

    /// Records what a redo has done at this revision.
    pub(super) fn update(&mut self, differences: Vec<Difference>, target: Target, revision: usize) {
        for (record, difference) in self.records.iter_mut().zip(differences) {
            for message in difference.altered() {
                let name = message.subscription.clone();
                record.redone.insert((name, revision));
            }

            let sent = difference.sent.into_iter().map(|message| Message {
                sent_by: Some(target),
                ..message
            });
            record.messages = difference.kept.into_iter().chain(sent).collect();
        }
    }

    /// Groups messages by queue and key, and keeps their order.
    pub(super) fn lanes<'a>(
        &self,
        sightings: impl IntoIterator<Item = &'a Sighting>,
    ) -> BTreeMap<(&'a str, &'static str), Vec<usize>> {
        let mut lanes = BTreeMap::<_, Vec<_>>::new();
        for Sighting { event, output } in sightings {
            let lane = (output.queue.as_str(), self.records[*event].event.key);
            lanes.entry(lane).or_default().push(*event);
        }
        lanes
    }
}

fn position_of_waiting(messages: &[Message], output: &Output) -> Option<usize> {
    messages
        .iter()
        .position(|message| message.state == State::Waiting && message.output == *output)
}

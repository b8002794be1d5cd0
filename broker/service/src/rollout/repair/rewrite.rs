//! Makes the record that an event has once some parts of it are corrected.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::{Decided, RecordedStatus, Verdict};
use millrace_model::{Decision, QueueId, TopicId};

use super::difference::Difference;
use super::parts::Place;
use super::record::{self, Entry};
use super::scope::Scope;

/// Changes a record message by message. The places of its messages stay until [`Self::finish`].
pub(super) struct Rewriter<'r> {
    scope: &'r Scope,
    /// The decisions of the routing in force.
    decisions: &'r [Decision],
    entries: Vec<Entry>,
    removed: BTreeSet<Place>,
    /// The messages to add, each with its subscription.
    added: Vec<(usize, RecordedDelivery)>,
    /// The corrected queues of each subscription.
    corrected: BTreeMap<usize, BTreeSet<QueueId>>,
}

impl<'r> Rewriter<'r> {
    pub(super) fn new(scope: &'r Scope, difference: &'r Difference) -> Self {
        Self {
            scope,
            decisions: &difference.decisions,
            entries: difference.entries.clone(),
            removed: BTreeSet::new(),
            added: Vec::new(),
            corrected: BTreeMap::new(),
        }
    }

    /// Replaces a recorded message by `new`, or removes it.
    pub(super) fn replace(
        &mut self,
        subscription: usize,
        place: Place,
        new: Option<RecordedDelivery>,
    ) {
        let message = &mut self.entries[place.0].messages[place.1];
        let queues = self.corrected.entry(subscription).or_default();
        queues.insert(message.queue);
        match new {
            Some(new) => *message = new,
            None => self.removed.extend([place]),
        }
    }

    /// Makes a superseded message count as delivered again.
    pub(super) fn revive(&mut self, subscription: usize, place: Place) {
        let message = self.entries[place.0].messages[place.1];
        let revived = message.with_status(RecordedStatus::Current);
        self.replace(subscription, place, Some(revived));
    }

    pub(super) fn add(&mut self, subscription: usize, message: RecordedDelivery) {
        let queues = self.corrected.entry(subscription).or_default();
        queues.insert(message.queue);
        self.added.push((subscription, message));
    }

    pub(super) fn unpark(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        entry.parked = None;
        entry.decision.outcome = Verdict::Dropped;
        if let Some(subscription) = self.scope.history.index_of(entry.author()) {
            self.corrected.entry(subscription).or_default();
        }
    }

    /// Returns whether a message of a subscription that stays has the id that `message` would get.
    pub(super) fn has_id_of(&self, subscription: usize, message: &RecordedDelivery) -> bool {
        let entries = self.entries.iter().enumerate();
        let own = entries.filter(|(_, entry)| self.subscription_of(entry) == Some(subscription));
        let mut staying = own.flat_map(|(entry_index, entry)| {
            let messages = entry.messages.iter().enumerate();
            messages.filter(move |(index, _)| !self.removed.contains(&(entry_index, *index)))
        });

        message.detail.piece > 0
            && staying.any(|(_, other)| {
                other.is_current()
                    && other.queue == message.queue
                    && other.detail.piece == message.detail.piece
            })
    }

    /// Returns the record, and the index of each added message among all of its messages.
    /// `unfinished` are the subscriptions that keep some queues as they are.
    pub(super) fn finish(mut self, unfinished: &BTreeSet<usize>) -> (Vec<Entry>, Vec<usize>) {
        for (entry, index) in std::mem::take(&mut self.removed).into_iter().rev() {
            self.entries[entry].messages.remove(index);
        }
        self.add_paths();

        // The messages of the last decision come first.
        for entry in &mut self.entries {
            entry.messages.sort_by_key(|message| !message.is_current());
        }
        let mut places = Vec::new();
        for (subscription, message) in std::mem::take(&mut self.added) {
            let entry = self.entry_of(subscription).expect("its path was added");
            let messages = &mut self.entries[entry].messages;
            let index = messages.partition_point(RecordedDelivery::is_current);
            messages.insert(index, message);
            places.push((entry, index));
        }

        self.drop_unused_paths();
        for (subscription, queues) in std::mem::take(&mut self.corrected) {
            self.describe(subscription, &queues, unfinished.contains(&subscription));
        }

        let indexes = places.into_iter().map(|(entry, index)| {
            let earlier = self.entries[..entry].iter();
            index + earlier.map(|entry| entry.messages.len()).sum::<usize>()
        });
        let indexes = indexes.collect();
        (self.entries, indexes)
    }

    fn subscription_of(&self, entry: &Entry) -> Option<usize> {
        self.scope.history.index_of(entry.author())
    }

    fn entry_of(&self, subscription: usize) -> Option<usize> {
        let mut entries = self.entries.iter();
        entries.position(|entry| self.subscription_of(entry) == Some(subscription))
    }

    fn decision_of(&self, subscription: usize) -> Option<&'r Decision> {
        let history = &self.scope.history;
        let mut decisions = self.decisions.iter();
        decisions.find(|decision| history.index_of(decision.subscription) == Some(subscription))
    }

    fn topic_of(&self, subscription: usize) -> Option<TopicId> {
        let history = &self.scope.history;
        let name = &history.timelines[subscription].name.topic;
        let route = self.scope.catalog.topics.get(name);
        let deleted = history.deleted_topics.get(name).copied();
        route.map(|route| route.topic.id).or(deleted)
    }

    /// Records the subscriptions that send the new messages, and those that lead to them.
    fn add_paths(&mut self) {
        let senders = BTreeSet::from_iter(self.added.iter().map(|(subscription, _)| *subscription));
        let mut topics = BTreeSet::new();
        let mut path = Vec::new();
        for decision in self.decisions.iter().rev() {
            let Some(subscription) = self.scope.history.index_of(decision.subscription) else {
                continue;
            };
            let onward = decision.topics.iter().copied();
            let onward = Vec::from_iter(onward.filter(|topic| topics.contains(topic)));
            if senders.contains(&subscription) || !onward.is_empty() {
                topics.extend(self.topic_of(subscription));
                path.push((subscription, decision, onward));
            }
        }

        for (subscription, decision, onward) in path.into_iter().rev() {
            let index = self.entry_of(subscription).unwrap_or_else(|| {
                let topics = Vec::new();
                self.entries.push(Entry::new(Decision {
                    topics,
                    ..decision.clone()
                }));
                self.entries.len() - 1
            });

            let entry = &mut self.entries[index];
            for topic in onward {
                if !entry.decision.topics.contains(&topic) {
                    entry.decision.topics.push(topic);
                }
            }
            if entry.parked.is_none() && entry.decision.outcome != Verdict::Delivered {
                entry.decision.outcome = Verdict::Delivered;
                entry.decision.reason.clone_from(&decision.reason);
            }
        }
    }

    /// Forgets that the event went to a topic from which all its messages have been retracted.
    fn drop_unused_paths(&mut self) {
        let history = &self.scope.history;
        let mut used = BTreeSet::new();
        for index in (0..self.entries.len()).rev() {
            let Some(subscription) = self.subscription_of(&self.entries[index]) else {
                continue;
            };
            let topic = self.topic_of(subscription);
            let today = self.decision_of(subscription);
            let mut corrected = self.corrected.keys();
            let leads_to_corrected = corrected.any(|later| history.leads_to(subscription, *later));

            let entry = &mut self.entries[index];
            let had_topics = !entry.decision.topics.is_empty();
            if leads_to_corrected && history.is_affected(subscription) {
                entry.decision.topics.retain(|topic| {
                    used.contains(topic) || today.is_some_and(|made| made.topics.contains(topic))
                });
            }

            let is_idle = entry.messages.is_empty() && entry.decision.topics.is_empty();
            if !is_idle || entry.parked.is_some() {
                used.extend(topic);
            } else if had_topics {
                entry.decision = record::withdrawal(entry.author());
            }
        }
    }

    /// Gives a corrected subscription the decision of the routing in force, and its provenance.
    fn describe(&mut self, subscription: usize, queues: &BTreeSet<QueueId>, is_unfinished: bool) {
        let revision = self.scope.catalog.revision;
        let today = self.decision_of(subscription);
        let history = &self.scope.history;
        let entries = self.entries.iter_mut();

        for entry in entries.filter(|entry| history.index_of(entry.author()) == Some(subscription))
        {
            if is_unfinished {
                let corrected = &mut entry.provenance.corrected;
                corrected.retain(|(queue, _)| !queues.contains(queue));
                corrected.extend(queues.iter().map(|queue| (*queue, revision)));
                continue;
            }

            entry.provenance.decided = Decided::InRedo(revision);
            entry.provenance.corrected.clear();
            let topics = std::mem::take(&mut entry.decision.topics);
            let delivers =
                !topics.is_empty() || entry.messages.iter().any(RecordedDelivery::is_current);
            let decision = match today {
                _ if entry.parked.is_some() => entry.decision.clone(),
                Some(today) if delivers == (today.outcome == Verdict::Delivered) => today.clone(),
                _ if delivers => entry.decision.clone(),
                _ => record::withdrawal(entry.author()),
            };
            entry.decision = Decision { topics, ..decision };
        }
    }
}

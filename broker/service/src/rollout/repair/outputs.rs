//! What the affected subscriptions make of one event, in a form that can be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::{Decision, Event, Lane, Plan, QueueId, TopicId};

use super::record::Entry;
use super::scope::Scope;

/// Stands for each queue that was deleted.
pub(super) const DELETED_QUEUE: QueueId = QueueId(u32::MAX);

static NO_OUTPUT: Output = Output {
    messages: Vec::new(),
    is_parked: false,
};

/// An event as a routing gets it, with the hash of its content.
pub(super) struct Input {
    pub(super) event: Event,
    content_hash: OnceLock<u64>,
}

impl Input {
    pub(super) fn new(event: Event) -> Self {
        Self {
            event,
            content_hash: OnceLock::new(),
        }
    }

    /// Replaces [`UNTOUCHED`] by the hash of the event's content.
    pub(super) fn resolve(&self, hash: u64) -> u64 {
        if hash != UNTOUCHED {
            return hash;
        }
        *self
            .content_hash
            .get_or_init(|| output::content(&self.event))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Message {
    pub(super) queue: QueueId,
    /// [`UNTOUCHED`] if it is that of the stored event, which then need not be hashed.
    content_hash: u64,
    delay_ms: Option<u64>,
}

/// What one subscription does with an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Output {
    /// Sorted.
    pub(super) messages: Vec<Message>,
    pub(super) is_parked: bool,
}

impl Output {
    pub(super) fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.messages.iter().map(|message| message.queue)
    }

    pub(super) fn has_same_places(&self, other: &Self) -> bool {
        self.is_parked == other.is_parked && self.queues().eq(other.queues())
    }

    /// Returns the queues that get other messages in `other`, and `None` if only one of them parks.
    pub(super) fn differences(&self, other: &Self) -> BTreeSet<Option<QueueId>> {
        let queues = self.queues().chain(other.queues());
        let differing = queues.filter(|queue| !self.in_queue(*queue).eq(other.in_queue(*queue)));

        let mut differences = BTreeSet::from_iter(differing.map(Some));
        if self.is_parked != other.is_parked {
            differences.insert(None);
        }
        differences
    }

    pub(super) fn in_queue(&self, queue: QueueId) -> impl Iterator<Item = &Message> {
        let messages = self.messages.iter();
        messages.filter(move |message| message.queue == queue)
    }

    /// Returns whether a rehearsal differs from this record only because a queue was deleted, and
    /// another has got its name.
    pub(super) fn differs_by_new_queue(&self, rehearsed: &Self) -> bool {
        let contents = |output: &Self| {
            let messages = output.messages.iter();
            BTreeSet::from_iter(messages.map(|message| (message.content_hash, message.delay_ms)))
        };
        self.queues().any(|queue| queue == DELETED_QUEUE)
            && self.messages.len() == rehearsed.messages.len()
            && contents(self) == contents(rehearsed)
    }
}

/// The outputs of the affected subscriptions, by index.
#[derive(Clone, Debug, Default)]
pub(super) struct Outputs {
    /// Without the empty ones.
    by_subscription: BTreeMap<usize, Output>,
    /// The lane of each message that a rehearsal has planned.
    lanes: Vec<(usize, Message, Lane)>,
    /// Whether a publish would be refused.
    pub(super) is_refused: bool,
    /// Whether the event goes on into a topic of another account.
    pub(super) leaves_account: bool,
}

impl Outputs {
    pub(super) fn of(&self, subscription: usize) -> &Output {
        self.by_subscription
            .get(&subscription)
            .unwrap_or(&NO_OUTPUT)
    }

    pub(super) fn set(&mut self, subscription: usize, output: &Output) {
        if *output == NO_OUTPUT {
            self.by_subscription.remove(&subscription);
        } else {
            self.by_subscription.insert(subscription, output.clone());
        }
    }

    pub(super) fn park(&mut self, subscription: usize) {
        let output = self.by_subscription.entry(subscription).or_default();
        output.is_parked = true;
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.by_subscription == other.by_subscription
    }

    /// Returns the subscriptions that have another output in `other`.
    pub(super) fn differing(&self, other: &Self) -> BTreeSet<usize> {
        let subscriptions = self.subscriptions().chain(other.subscriptions());
        subscriptions
            .filter(|subscription| self.of(*subscription) != other.of(*subscription))
            .collect()
    }

    /// Returns the subscriptions whose whole output another one has in `other`, and those others.
    pub(super) fn handed_over(&self, other: &Self) -> BTreeSet<usize> {
        let mut takers = Vec::from_iter(other.subscriptions());
        takers.retain(|taker| *self.of(*taker) == NO_OUTPUT);

        let mut pairs = BTreeSet::new();
        for (giver, output) in &self.by_subscription {
            if !output.is_parked
                && *other.of(*giver) == NO_OUTPUT
                && let Some(index) = takers.iter().position(|taker| other.of(*taker) == output)
            {
                pairs.extend([*giver, takers.swap_remove(index)]);
            }
        }
        pairs
    }

    /// Returns whether each subscription sends to the same queues in `other`.
    pub(super) fn has_same_places(&self, other: &Self) -> bool {
        let mut subscriptions = self.subscriptions().chain(other.subscriptions());
        subscriptions.all(|index| self.of(index).has_same_places(other.of(index)))
    }

    pub(super) fn lanes_of(&self, subscription: usize) -> Vec<(Message, Lane)> {
        let own = self.lanes.iter().filter(|(of, ..)| *of == subscription);
        own.map(|(_, message, lane)| (*message, *lane)).collect()
    }

    fn subscriptions(&self) -> impl Iterator<Item = usize> {
        self.by_subscription.keys().copied()
    }
}

/// Makes [`Outputs`] of records and plans.
#[derive(Clone, Copy)]
pub(super) struct Reader<'r> {
    pub(super) scope: &'r Scope,
    /// The topics of other accounts to which affected subscriptions have delivered.
    pub(super) foreign_topics: &'r BTreeSet<TopicId>,
    pub(super) stored: &'r Input,
}

impl Reader<'_> {
    pub(super) fn record(self, entries: &[Entry]) -> Outputs {
        let mut outputs = Outputs::default();
        for entry in entries {
            let current = entry.messages.iter().filter(|message| message.is_current());
            let messages = current.map(|message| (self.message(message, self.stored), None));
            self.add(&mut outputs, &entry.decision, messages);
        }
        outputs
    }

    /// Reads the plans that a routing has made for `input`.
    pub(super) fn plans(self, plans: &[Plan], input: &Input) -> Outputs {
        let mut outputs = Outputs::default();
        for plan in plans {
            outputs.is_refused |= plan.rejection.is_some();

            let mut unread = &plan.deliveries[..];
            for decision in &plan.decisions {
                let count = unread.len().min(decision.deliveries as usize);
                let (deliveries, rest) = unread.split_at(count);
                unread = rest;

                let planned = decision.planned(deliveries);
                let messages = planned
                    .iter()
                    .zip(deliveries)
                    .map(|(message, delivery)| (self.message(message, input), delivery.marks.lane));
                self.add(&mut outputs, decision, messages);
            }
        }
        outputs
    }

    /// Converts a message that was made of `input`.
    pub(super) fn message(self, message: &RecordedDelivery, input: &Input) -> Message {
        let mut content_hash = message.content_hash;
        if content_hash != UNTOUCHED || !std::ptr::eq(input, self.stored) {
            content_hash = input.resolve(content_hash);
            if content_hash == self.stored.resolve(UNTOUCHED) {
                content_hash = UNTOUCHED;
            }
        }

        let exists = self.scope.catalog.queue_names.contains_key(&message.queue);
        Message {
            queue: if exists { message.queue } else { DELETED_QUEUE },
            content_hash,
            delay_ms: message.detail.delay_ms,
        }
    }

    fn add(
        self,
        outputs: &mut Outputs,
        decision: &Decision,
        messages: impl Iterator<Item = (Message, Option<Lane>)>,
    ) {
        let Some(index) = self.scope.history.affected_index(decision.subscription) else {
            return;
        };
        let mut topics = decision.topics.iter();
        outputs.leaves_account |= topics.any(|topic| self.foreign_topics.contains(topic));
        if decision.outcome == Verdict::Parked {
            outputs.park(index);
        }

        for (message, lane) in messages {
            let sorted = &mut outputs.by_subscription.entry(index).or_default().messages;
            let position = sorted.partition_point(|other| *other <= message);
            sorted.insert(position, message);
            outputs
                .lanes
                .extend(lane.map(|lane| (index, message, lane)));
        }
    }
}

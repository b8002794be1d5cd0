//! Compares the record of an event with its plan under the routing in force, by queue.
//!
//! Only the subscriptions that the redo *covers* are corrected. The others must not have taken over,
//! or given up, what the correction takes away or adds.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::command::Delivery;
use millrace_model::log::delivered::Message;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::decision::{Status, Verdict};
use millrace_model::messaging::output::{Original, UNTOUCHED};
use millrace_model::{Event, GroupId, Plan, QueueId, SubscriptionId, TopicId, limit};

use super::record::Entry;
use super::scope::Scope;

/// Why an event stays as it is, although it may be wrong.
#[derive(Clone, Copy)]
pub(super) enum Skip {
    Fails,
    Consumed,
    Unknown(UnknownReason),
}

/// A message that the record lacks.
pub(super) struct Missing {
    /// Its indexes in [`Difference::entries`], and in that entry's messages.
    pub(super) place: (usize, usize),
    pub(super) delivery: Delivery,
    /// `None` for the retained event.
    pub(super) body: Option<Bytes>,
}

#[derive(Default)]
pub(super) struct Difference {
    /// The new record, without the wrong messages.
    pub(super) entries: Vec<Entry>,
    pub(super) missing: Vec<Missing>,
    pub(super) wrong: Vec<(SubscriptionId, Message)>,
    pub(super) unparked: Vec<(SubscriptionId, u64)>,
}

/// One event, and the redo that compares it.
#[derive(Clone, Copy)]
pub(super) struct Comparer<'c> {
    pub(super) scope: &'c Scope,
    pub(super) record: &'c EventRecord,
    pub(super) event: &'c Event,
    /// The group of its topic.
    pub(super) home: GroupId,
}

impl Comparer<'_> {
    fn covers(self, id: SubscriptionId) -> bool {
        self.scope.covers(id, self.record.event.accepted_at)
    }

    /// Returns `None` if the event is right.
    pub(super) fn compare(
        self,
        recorded: &[Entry],
        plans: &[Plan],
    ) -> Result<Option<Difference>, Skip> {
        self.check_contents(recorded)?;
        let (mut difference, planned_by_others) = self.wanted(plans)?;
        let (covered, others): (Vec<_>, Vec<_>) = recorded
            .iter()
            .cloned()
            .partition(|entry| self.covers(entry.author()));

        for entry in &covered {
            difference.wrong.extend(
                entry
                    .messages
                    .iter()
                    .map(|message| (entry.author(), *message)),
            );
            difference
                .unparked
                .extend(entry.parked.map(|sequence| (entry.author(), sequence)));
        }
        difference.pair(&Original::new(self.event));

        // With `on_failure: skip`, a failure looks like the wish to deliver nothing.
        let mut failures = plans
            .iter()
            .filter_map(|plan| plan.trace.as_ref())
            .flat_map(|trace| &trace.failed);
        let takes_away = !difference.wrong.is_empty() || !difference.unparked.is_empty();
        if takes_away && failures.any(|(id, _)| self.covers(*id)) {
            return Err(Skip::Fails);
        }
        self.check_accounts(&difference, &covered)?;
        if !takes_away && difference.missing.is_empty() {
            return Ok(None);
        }

        self.check_others(&difference, &others, &planned_by_others)?;
        self.check_parks(&difference)?;
        difference.entries.extend(others);
        let rows: usize = difference
            .entries
            .iter()
            .map(|entry| entry.messages.len().max(1))
            .sum();
        if rows + difference.wrong.len() >= limit::DECISIONS_KEPT_MAX {
            return Err(Skip::Unknown(UnknownReason::IncompleteRecord));
        }
        Ok(Some(difference))
    }

    /// Takes all planned messages for missing. Also returns what the other subscriptions plan.
    fn wanted(self, plans: &[Plan]) -> Result<(Difference, Vec<Entry>), Skip> {
        let mut difference = Difference::default();
        let mut others = Vec::new();

        for plan in plans {
            if plan.rejection.is_some() {
                return Err(Skip::Fails);
            }
            if plan.decisions.len() >= limit::DECISIONS_KEPT_MAX {
                return Err(Skip::Unknown(UnknownReason::IncompleteRecord));
            }

            let mut deliveries = plan.deliveries.iter().copied();
            for decision in &plan.decisions {
                let own = Vec::from_iter(deliveries.by_ref().take(decision.deliveries as usize));
                let entry = Entry {
                    decision: decision.clone(),
                    messages: decision.planned(&own),
                    parked: None,
                };
                if !self.covers(entry.author()) {
                    others.push(entry);
                    continue;
                }
                if decision.outcome == Verdict::Parked {
                    return Err(Skip::Fails);
                }

                for (index, delivery) in own.into_iter().enumerate() {
                    let place = (difference.entries.len(), index);
                    difference.missing.push(Missing {
                        place,
                        delivery,
                        body: plan.body(delivery.payload).cloned(),
                    });
                }
                difference.entries.push(entry);
            }
        }
        Ok((difference, others))
    }

    /// Refuses a record that lacks the contents of its messages. Before format 6, it did not show
    /// the edits of earlier topics.
    fn check_contents(self, recorded: &[Entry]) -> Result<(), Skip> {
        let mut edited_topics = BTreeSet::<TopicId>::new();
        for entry in recorded {
            let topic = self.scope.topic_of(entry.author());
            let is_after_edit = topic.map_or(!edited_topics.is_empty(), |topic| {
                edited_topics.contains(&topic)
            });
            let is_unknown = |message: &Message| {
                message.detail.is_format_1
                    || (is_after_edit && message.form == UNTOUCHED && message.is_current())
            };
            if self.covers(entry.author()) && entry.messages.iter().any(is_unknown) {
                return Err(Skip::Unknown(UnknownReason::IncompleteRecord));
            }

            if is_after_edit
                || entry
                    .decision
                    .edited
                    .as_ref()
                    .is_some_and(|edited| edited.bytes > 0)
            {
                edited_topics.extend(&entry.decision.topics);
            }
        }
        Ok(())
    }

    /// Another account has only allowed the topic to send, so nothing is read or deleted there.
    fn check_accounts(self, difference: &Difference, covered: &[Entry]) -> Result<(), Skip> {
        let sides = &self.scope.sides;
        let mut forwarding = covered
            .iter()
            .chain(&difference.entries)
            .filter(|entry| !entry.decision.topics.is_empty());
        let leaves = forwarding.any(|entry| {
            sides
                .topics_of(entry.author())
                .any(|topic| !sides.is_own(topic))
        });

        let mut wrong_queues = difference
            .wrong
            .iter()
            .filter_map(|(_, message)| self.scope.catalog.queue(message.queue));
        if leaves || wrong_queues.any(|queue| !sides.is_own(&queue.name)) {
            return Err(Skip::Unknown(UnknownReason::OtherAccount));
        }
        Ok(())
    }

    /// Refuses a correction that would be one half of a move to or from another subscription.
    fn check_others(
        self,
        difference: &Difference,
        recorded: &[Entry],
        planned: &[Entry],
    ) -> Result<(), Skip> {
        let mut gains = BTreeMap::<QueueId, i64>::new();
        let mut hops = BTreeMap::<TopicId, i64>::new();
        for (entries, sign) in [(recorded, -1), (planned, 1)] {
            for entry in entries {
                for message in entry.messages.iter().filter(|message| message.is_current()) {
                    *gains.entry(message.queue).or_default() += sign;
                }
                for topic in entry
                    .decision
                    .topics
                    .iter()
                    .filter(|topic| self.scope.upstream.contains(topic))
                {
                    *hops.entry(*topic).or_default() += sign;
                }
            }
        }

        let has_other_input = hops.values().any(|balance| *balance != 0);
        let is_net_loss =
            difference.wrong.len() + difference.unparked.len() > difference.missing.len();
        let would_lose = is_net_loss && gains.values().any(|gain| *gain > 0);
        let would_repeat = difference.missing.iter().any(|missing| {
            gains
                .get(&missing.delivery.queue)
                .is_some_and(|gain| *gain < 0)
        });
        if has_other_input || would_lose || would_repeat {
            return Err(Skip::Unknown(UnknownReason::OtherRouting));
        }
        Ok(())
    }

    /// A redrive from another group leaves no record, so the event may have been delivered.
    fn check_parks(self, difference: &Difference) -> Result<(), Skip> {
        let is_elsewhere = |&(id, sequence): &(SubscriptionId, u64)| {
            sequence == 0
                || (self.scope.stored(id).is_some()
                    && self.scope.catalog.placement.subscription(id) != self.home)
        };
        if difference.unparked.iter().any(is_elsewhere) {
            return Err(Skip::Unknown(UnknownReason::ParkedElsewhere));
        }
        Ok(())
    }
}

impl Difference {
    /// Cancels each missing message against an equal one of the record, first within a subscription.
    fn pair(&mut self, original: &Original<'_>) {
        let is_equal = |one: &Message, other: &Message| {
            one.queue == other.queue
                && one.detail.delay_ms == other.detail.delay_ms
                && original.is_same_content(one.form, other.form)
        };

        for crosses_subscriptions in [false, true] {
            self.missing.retain(|Missing { place, .. }| {
                let entry = &mut self.entries[place.0];
                let twin = self.wrong.iter().position(|(author, message)| {
                    (crosses_subscriptions || *author == entry.author())
                        && message.detail.status != Status::Retracting
                        && is_equal(message, &entry.messages[place.1])
                });
                let Some(twin) = twin else { return true };

                let (_, delivered) = self.wrong.remove(twin);
                let wanted = &mut entry.messages[place.1];
                wanted.sequence = delivered.sequence;
                wanted.detail.piece = delivered.detail.piece;
                false
            });
        }

        // An earlier redo has dealt with some of the rest, and a replay has made copies on purpose.
        let wanted = Vec::from_iter(self.entries.iter().flat_map(|entry| entry.messages.clone()));
        for (author, message) in std::mem::take(&mut self.wrong) {
            match message.detail.status {
                Status::Superseded | Status::Retracting => self.keep(author, message),
                Status::Replayed if wanted.iter().any(|other| is_equal(&message, other)) => {
                    self.keep(author, message)
                }
                Status::Current | Status::Replayed => self.wrong.push((author, message)),
            }
        }
    }

    /// Keeps a message on record that the routing in force does not make.
    pub(super) fn keep(&mut self, author: SubscriptionId, message: Message) {
        let index = self
            .entries
            .iter()
            .position(|entry| entry.author() == author);
        let index = index.unwrap_or_else(|| {
            self.entries.push(Entry::withdrawn(author));
            self.entries.len() - 1
        });
        self.entries[index].messages.push(message);
    }
}

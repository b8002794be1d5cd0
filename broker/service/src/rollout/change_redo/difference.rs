//! Compares the record of an event with its plan under the routing in force, by queue.
//!
//! Only the subscriptions that the redo *covers* are corrected. The others must not have taken
//! over, or given up, what the correction takes away or adds.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::output::{Original, UNTOUCHED};
use millrace_model::{Event, GroupId, Plan, QueueId, SubscriptionId, TopicId, limit};

use super::parts::{Difference, Missing, Skip};
use super::record::Entry;
use super::scope::Scope;

/// One event, and the redo that compares it.
#[derive(Clone, Copy)]
pub(super) struct Comparer<'c> {
    pub(super) scope: &'c Scope,
    pub(super) record: &'c EventRecord,
    pub(super) event: &'c Event,
    /// The group of its topic.
    pub(super) home: GroupId,
    /// The stateful subscriptions that take it on both sides. They are not planned.
    pub(super) stateful: &'c [SubscriptionId],
}

impl Comparer<'_> {
    fn covers(self, id: SubscriptionId) -> bool {
        self.scope.covers(id, self.record.acceptance.revision) && !self.stateful.contains(&id)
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
        self.leave_stateful(&mut difference)?;
        if difference.is_empty() {
            return difference.left.map_or(Ok(None), Err);
        }

        self.leave_history(&mut difference, recorded, &planned_by_others)?;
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
                let decided =
                    Vec::from_iter(deliveries.by_ref().take(decision.deliveries as usize));
                let entry = Entry {
                    decision: decision.clone(),
                    messages: decision.planned(&decided),
                    parked: None,
                };
                if !self.covers(entry.author()) {
                    others.push(entry);
                    continue;
                }
                if decision.outcome == Verdict::Parked {
                    return Err(Skip::Fails);
                }

                for (index, delivery) in decided.into_iter().enumerate() {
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

    /// Leaves the queues behind stateful subscriptions. If those have changed, they may also have
    /// taken over what another queue loses.
    fn leave_stateful(self, difference: &mut Difference) -> Result<(), Skip> {
        let sides = &self.scope.sides;
        let why = Skip::Unknown(UnknownReason::Stateful);

        for &id in self.stateful {
            let mut queues = BTreeSet::from_iter(sides.queues_of(id));
            for catalog in &sides.catalogs {
                queues.extend(
                    sides
                        .topics_of(id)
                        .flat_map(|topic| catalog.queues_behind(topic, None)),
                );
            }
            if sides.affected.contains(&id)
                || sides
                    .topics_of(id)
                    .any(|topic| sides.entries.contains(topic))
            {
                difference.left = Some(why);
                let moved = difference.moved();
                let losing = difference
                    .growth()
                    .into_iter()
                    .filter(|(queue, count)| *count < 0 && !moved.contains(queue));
                queues.extend(losing.map(|(queue, _)| queue));
            }
            difference.leave(&queues, why)?;
        }
        Ok(())
    }

    /// A subscription that came or went by itself gets no history, and keeps what it delivered,
    /// unless the change kept the event from its topic or it has replaced another.
    fn leave_history(
        self,
        difference: &mut Difference,
        recorded: &[Entry],
        planned_by_others: &[Entry],
    ) -> Result<(), Skip> {
        if self.scope.request.from.is_some() {
            return Ok(());
        }

        let arrivals = |entries: &[Entry], topic| {
            entries
                .iter()
                .filter(|entry| entry.decision.topics.contains(&topic))
                .count()
        };
        let is_own_matter = |id| {
            let arrives_alike = |topic| {
                arrivals(recorded, topic)
                    == arrivals(&difference.entries, topic) + arrivals(planned_by_others, topic)
            };
            self.scope.came_or_went(id, self.record.event.accepted_at)
                && self.scope.topic_of(id).is_some_and(arrives_alike)
        };

        let missing = difference.missing.iter().map(|missing| {
            (
                difference.entries[missing.place.0].author(),
                missing.delivery.queue,
            )
        });
        let wrong = difference
            .wrong
            .iter()
            .map(|(author, message)| (*author, message.queue));
        let mut queues = BTreeSet::from_iter(
            missing
                .chain(wrong)
                .filter_map(|(author, queue)| is_own_matter(author).then_some(queue)),
        );

        let growth = difference.growth();
        let moved = difference.moved();
        queues.retain(|queue| growth[queue] != 0 && !moved.contains(queue));
        difference.leave(&queues, Skip::Unknown(UnknownReason::OtherRouting))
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
            let is_unknown = |message: &RecordedDelivery| {
                message.detail.is_format_1
                    || (is_after_edit && message.content_hash == UNTOUCHED && message.is_current())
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
            for entry in entries
                .iter()
                .filter(|entry| !self.stateful.contains(&entry.author()))
            {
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

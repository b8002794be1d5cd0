//! The outcome of an event on one side of a change, in the form in which the sides are compared.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::catalog::RoutingChange;
use millrace_model::messaging::output;
use millrace_model::rollout::change::Hazards;
use millrace_model::router::{Plan, Rejection};
use millrace_model::{Event, QueueId, SubscriptionId, TopicId};

use crate::messaging::event::CheckedEvent;
use crate::{Refused, ServiceError};

/// An event as its topic has admitted it, with its plan; or its refusal.
pub(crate) type Routed = Result<(CheckedEvent, Plan), Refused>;

/// What one side does with an event. The entry topic appears under its admission id.
#[derive(Default)]
pub(crate) struct EventOutcome {
    /// The subscriptions that took the event, and the topic.
    pub(crate) reached: BTreeSet<SubscriptionId>,
    /// Those of them that failed on it.
    pub(crate) failed: BTreeSet<SubscriptionId>,
    /// Why the topic's admission or rules refused it, if they did.
    pub(super) refusal: Option<ServiceError>,
    /// The instructions that the plugins of each subscription used.
    pub(super) fuel: BTreeMap<SubscriptionId, u64>,
    /// The event as the topic retains it, and then each message with its queue and delay.
    pub(crate) messages: Vec<(Option<QueueId>, Option<u64>, Bytes)>,
    /// Whether the publisher gets an error, for whatever reason.
    pub(crate) is_refused: bool,
    /// The queues behind the stateful plugins that have stored it for later.
    pub(crate) held_for: BTreeSet<QueueId>,
    /// How many `unmatched` subscriptions took it.
    unmatched: usize,
}

impl EventOutcome {
    pub(super) fn new(admission: SubscriptionId, routed: &Routed) -> Self {
        let mut outcome = Self::default();
        match routed {
            Err(refused) if refused.error.code() == "admission_failed" => {
                outcome.failed.insert(admission);
            }
            Err(refused) => outcome.refusal = Some(refused.error.clone()),
            Ok((checked, plan)) => {
                // A plan that exceeds a limit is no subscription's fault.
                if !matches!(plan.rejection, None | Some(Rejection::ByPlugin { .. })) {
                    outcome.failed.insert(admission);
                }

                outcome.messages.push((None, None, checked.stored.clone()));
                outcome.add_plan(plan, &checked.stored);
            }
        }

        outcome.is_refused |= routed.is_err();
        outcome.reached.insert(admission);
        outcome
    }

    /// The part that the trace of a plan has.
    pub(crate) fn of_path(plan: &Plan) -> Self {
        let mut outcome = Self::default();
        outcome.add_path(plan);
        outcome
    }

    fn add_path(&mut self, plan: &Plan) {
        let Some(trace) = &plan.trace else { return };
        for decision in &trace.decisions {
            self.reached.insert(decision.subscription);
            *self.fuel.entry(decision.subscription).or_default() += decision.fuel;
        }
        self.failed.extend(trace.failed.iter().map(|(id, _)| id));
        self.unmatched += trace.unmatched;
    }

    /// Adds a traced plan of the event `stored`.
    pub(crate) fn add_plan(&mut self, plan: &Plan, stored: &Bytes) {
        self.add_path(plan);
        if plan.rejection.is_some() {
            self.is_refused = true;
            return;
        }

        for delivery in &plan.deliveries {
            let body = plan.body(delivery.payload).unwrap_or(stored);
            self.messages
                .push((Some(delivery.queue), delivery.delay_ms, body.clone()));
        }
    }

    /// Adds the plan of an asynchronous subscription. A rejection counts as its failure, because it
    /// parks the event instead of refusing the publish.
    pub(crate) fn add_cursor_plan(&mut self, id: SubscriptionId, plan: &Plan, stored: &Bytes) {
        match plan.rejection {
            None => self.add_plan(plan, stored),
            Some(Rejection::PlansTooLarge) => {}
            Some(_) => {
                self.add_path(plan);
                self.reached.insert(id);
                self.failed.insert(id);
            }
        }
    }

    /// Returns the event as its topic retains it, unless it was refused.
    pub(super) fn retained(&self) -> Option<&Bytes> {
        let (.., stored) = self.messages.first().filter(|_| !self.is_refused)?;
        Some(stored)
    }

    /// Returns the queues that get the event, now or from a timer.
    pub(crate) fn queues(&self) -> BTreeSet<QueueId> {
        let delivered = self.messages.iter().filter_map(|(queue, ..)| *queue);
        delivered.chain(self.held_for.iter().copied()).collect()
    }

    /// Counts this outcome of the new side, for an event of the type `kind`.
    pub(crate) fn count_hazards(
        &self,
        old: &Self,
        topic: TopicId,
        kind: &str,
        hazards: &mut Hazards,
    ) {
        if old.is_refused && self.is_refused {
            return;
        }
        hazards
            .refusals
            .entry(topic)
            .or_default()
            .count(self.is_refused);

        let failures = self.new_failures(old);
        hazards.count_type(
            kind,
            self.reached.iter().map(|id| (*id, failures.contains(id))),
        );
        if self.is_refused {
            return;
        }

        for (queue, is_lost) in self.losses(old, &failures) {
            let losses = hazards.losses.entry((topic, queue));
            losses.or_default().count(is_lost);
        }
    }

    /// Returns the queues of both sides, each with whether it loses the event to no other queue.
    /// `failures` are the [`Self::new_failures`], which have their own limit.
    pub(crate) fn losses(
        &self,
        old: &Self,
        failures: &BTreeSet<SubscriptionId>,
    ) -> Vec<(QueueId, bool)> {
        let before = old.queues();
        let after = self.queues();
        let is_taken_over = !after.is_subset(&before) && self.unmatched <= old.unmatched;
        let is_lost = |queue| !after.contains(queue) && !is_taken_over && failures.is_empty();
        let queues = before.union(&after);
        queues.map(|queue| (*queue, is_lost(queue))).collect()
    }

    pub(crate) fn meets(&self, change: &RoutingChange) -> bool {
        self.reached
            .iter()
            .any(|id| change.members.contains_key(id))
    }

    /// Returns where this outcome of the new side fails although `old` does not. A failure that has
    /// only moved to another subscription, as in a rename, is not new.
    pub(crate) fn new_failures(&self, old: &Self) -> BTreeSet<SubscriptionId> {
        let has_moved = old.failed.iter().any(|id| !self.reached.contains(id));
        let failed = self.failed.difference(&old.failed).copied();
        failed
            .filter(|id| !has_moved || old.reached.contains(id))
            .collect()
    }

    /// Returns whether the same queues get messages of the same content, among `queues` if they are
    /// given.
    pub(super) fn has_same_messages(
        &self,
        other: &Self,
        queues: Option<&BTreeSet<QueueId>>,
    ) -> bool {
        let is_wanted = |queue: Option<QueueId>| {
            queues.is_none_or(|queues| queue.is_some_and(|queue| queues.contains(&queue)))
        };
        let contents = |outcome: &Self| {
            let messages = outcome.messages.iter();
            let messages = messages.filter(|(queue, ..)| is_wanted(*queue));
            let mut contents = Vec::from_iter(messages.map(|(queue, delay, body)| {
                let event = Event::from_json(body.clone()).ok();
                (*queue, *delay, event.as_ref().map(output::content))
            }));
            contents.sort_unstable();
            contents
        };
        self.messages == other.messages || contents(self) == contents(other)
    }

    /// Estimates the memory that it holds, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let bodies = self
            .messages
            .iter()
            .map(|(.., body)| (body.as_ptr(), body.len()));
        let distinct: usize = BTreeSet::from_iter(bodies)
            .into_iter()
            .map(|(_, len)| len)
            .sum();
        distinct + size_of_val(&self.messages[..])
    }
}

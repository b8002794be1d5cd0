//! The outcome of an event on one side of a change, in the form in which the sides are compared.

use std::collections::BTreeSet;

use bytes::Bytes;
use millrace_model::catalog::RoutingChange;
use millrace_model::messaging::output;
use millrace_model::router::{Plan, Rejection};
use millrace_model::{Event, QueueId, SubscriptionId};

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
    /// The instructions that the plugins of subscriptions used.
    pub(super) fuel: u64,
    /// The event as the topic retains it, and then each message with its queue and delay.
    messages: Vec<(Option<QueueId>, Option<u64>, Bytes)>,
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
                outcome = Self::of_path(plan);
                // A plan that exceeds a limit is no subscription's fault.
                if !matches!(plan.rejection, None | Some(Rejection::ByPlugin { .. })) {
                    outcome.failed.insert(admission);
                }

                outcome.messages.push((None, None, checked.stored.clone()));
                for delivery in &plan.deliveries {
                    let edited = (delivery.payload as usize).checked_sub(1);
                    let body = edited.map_or(&checked.stored, |index| &plan.bodies[index]);
                    outcome
                        .messages
                        .push((Some(delivery.queue), delivery.delay_ms, body.clone()));
                }
            }
        }
        outcome.reached.insert(admission);
        outcome
    }

    /// The part that the trace of a plan has.
    pub(crate) fn of_path(plan: &Plan) -> Self {
        let Some(trace) = &plan.trace else {
            return Self::default();
        };
        Self {
            reached: trace
                .decisions
                .iter()
                .map(|decision| decision.subscription)
                .collect(),
            failed: trace.failed.iter().copied().collect(),
            fuel: trace.decisions.iter().map(|decision| decision.fuel).sum(),
            ..Self::default()
        }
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

    /// Returns whether the same queues get messages of the same content.
    pub(super) fn has_same_messages(&self, other: &Self) -> bool {
        let contents = |outcome: &Self| {
            let mut contents =
                Vec::from_iter(outcome.messages.iter().map(|(queue, delay, body)| {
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

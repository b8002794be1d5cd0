//! Commits or rolls back a transaction: accepts all of its events or none, and removes it from its
//! queue. An open transaction is an entry of that queue, and a rollback is a commit without events.

use std::collections::BTreeMap;

use millrace_model::log::command::{Concluded, EndTransaction};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::{
    Fault, Feature, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Stamp, Tables,
};

use super::payloads::{payload_at, take_payloads};
use super::plan::{Plan, SplitPlan};
use super::publish::{PlannedEvent, is_new};
use crate::Machine;
use crate::deduplication::Deduplications;

impl Machine<dyn Tables> {
    /// Ends a transaction. A retry of the same request gets the same outcome.
    pub(crate) fn conclude(
        &mut self,
        conclude: &EndTransaction,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let id = conclude.queue;
        let sequence = conclude.sequence;
        if self.queues.get(id).is_none() {
            return Ok(self.refuse_queue(id));
        }

        let at = self.state.time;
        let scope = KeyScope::Queue(id);
        let earlier_outcome = Deduplications::lookup(&self.tables, at, scope, &conclude.once.key)?;
        if let Some(earlier_outcome) = earlier_outcome {
            let closed = Outcome::Refused(Refusal::TransactionClosed(sequence));
            return Ok(earlier_outcome.map_or(closed, Outcome::Accepted));
        }

        if let Some(refusal) = self.refusal_of_events(conclude) {
            return Ok(Outcome::Refused(refusal));
        }
        if let Err(refusal) = self.take_transaction(id, sequence)? {
            return Ok(Outcome::Refused(refusal));
        }

        let mut accepted = Vec::with_capacity(conclude.events.len());
        let mut remaining_payloads = payloads;
        for concluded in &conclude.events {
            let event_payloads = take_payloads(&mut remaining_payloads, concluded.event.payloads)?;
            let result = self.accept_concluded(conclude, concluded, event_payloads)?;
            if let Some(topic) = concluded.topic
                && is_new(&result)
            {
                let bytes = u64::from(payload_at(event_payloads, 0)?.len);
                self.topics.note_publish(topic, 1, bytes, false);
            }
            accepted.push(result);
        }

        if accepted.is_empty() {
            // An idempotency record needs at least one result.
            accepted.push(Ok(Accepted {
                sequence,
                deliveries: 0,
                is_duplicate: false,
                stamp: Stamp::None,
            }));
        }

        let once = &conclude.once;
        self.deduplications
            .record(&mut self.tables, &self.state, scope, once, &accepted)?;
        Ok(Outcome::Accepted(accepted))
    }

    /// Returns the refusal if any event cannot be accepted now. The transaction then stays open.
    fn refusal_of_events(&self, conclude: &EndTransaction) -> Option<Refusal> {
        let events = || conclude.events.iter().map(|concluded| &concluded.event);
        let deliveries: Vec<_> = events()
            .flat_map(|event| &event.deliveries)
            .copied()
            .collect();
        let parked: Vec<_> = events().flat_map(|event| &event.parked).cloned().collect();
        let revisions = conclude.since..=conclude.revision;
        if conclude.events.is_empty() {
            return None;
        }

        let stale = self.refusal_if_stale(revisions, deliveries.iter(), &conclude.elsewhere);
        let plan = Plan {
            deliveries: &deliveries,
            parked: &parked,
            revision: conclude.revision,
            elsewhere: &conclude.elsewhere,
        };
        let combined_plan = SplitPlan::new(plan, EnqueueReason::New, None, None);
        stale
            .or_else(|| self.check_fits(&combined_plan).err())
            .or_else(|| self.refusal_of_overflowing_sends(conclude))
    }

    /// An event without a topic is a send, which a full queue refuses even if it can overflow.
    fn refusal_of_overflowing_sends(&self, conclude: &EndTransaction) -> Option<Refusal> {
        let sends = conclude.events.iter().filter(|event| event.topic.is_none());
        let mut counts = BTreeMap::<QueueId, u64>::new();
        for delivery in sends.flat_map(|send| &send.event.deliveries) {
            *counts.entry(delivery.target()).or_default() += 1;
        }

        counts.into_iter().find_map(|(id, count)| {
            let queue = self.queues.get(id)?;
            let is_refused =
                queue.can_overflow() && !queue.vacancy().takes(EnqueueReason::New, count);
            is_refused.then(|| queue.full_refusal())
        })
    }

    /// Takes the transaction out of its queue, even if it is leased.
    fn take_transaction(
        &mut self,
        id: QueueId,
        sequence: u64,
    ) -> Result<Result<(), Refusal>, Fault> {
        let queue = self.queues.edit(id).expect("the queue is local");
        let not_found = Err(Refusal::TransactionNotFound(sequence));
        // The caller needs only the right to send, so this must not delete ordinary messages.
        if self.format.has(Feature::CheckedTransactions) && queue.rules().transactions.is_none() {
            return Ok(not_found);
        }
        let result = queue.cancel(&mut self.tables, sequence, true, Exit::Deleted)?;
        Ok(result.and_then(|existed| if existed { Ok(()) } else { not_found }))
    }

    /// Accepts one event of a transaction. It is deduplicated in its topic, or else in its first
    /// local queue.
    fn accept_concluded(
        &mut self,
        conclude: &EndTransaction,
        Concluded { topic, event }: &Concluded,
        payloads: &[PayloadRef],
    ) -> Result<Result<Accepted, Refusal>, Fault> {
        let planned = PlannedEvent {
            topic: *topic,
            event,
            revision: conclude.revision,
            elsewhere: &conclude.elsewhere,
        };
        let plan = self.split_new_event(planned);
        let mut queues = event.deliveries.iter().map(|delivery| delivery.queue);
        let local_queue = queues.find(|queue| self.queues.get(*queue).is_some());
        let scope = topic
            .map(KeyScope::Topic)
            .or(local_queue.map(KeyScope::Queue));
        match scope {
            Some(scope) => self.accept_once(scope, &event.options, |machine| {
                machine.accept_plan(planned, &plan, payloads)
            }),
            None => self.accept_plan(planned, &plan, payloads),
        }
    }
}

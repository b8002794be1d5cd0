//! Compares the new plan of an event with the record of what was delivered.

use millrace_model::log::delivered::{self, Difference, RecordedDelivery};
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::messaging::output::{Destination, Original, Output};
use millrace_model::{Catalog, Event, Name, Plan, limit};

/// The messages of an event, compared with those of a new plan.
pub(in crate::rollout) struct Comparison<'c> {
    pub(in crate::rollout) kept: &'c RetainedEventRef,
    pub(in crate::rollout) event: &'c Event,
    /// The topic's records of the event's deliveries.
    pub(in crate::rollout) made: &'c EventOutputs,
    /// The messages that were delivered.
    pub(in crate::rollout) record: Vec<RecordedDelivery>,
    /// The messages of the new plan.
    pub(in crate::rollout) wanted: Vec<RecordedDelivery>,
    /// The difference between the two lists, as indexes into them.
    pub(in crate::rollout) difference: Difference,
}

impl<'c> Comparison<'c> {
    /// Returns `None` if the event stays as it is: the plugin failed, or topics are involved. Only
    /// at format 1 is `by_content` false, where plans are compared as they are.
    pub(in crate::rollout) fn of(
        kept: &'c RetainedEventRef,
        made: &'c EventOutputs,
        event: &'c Event,
        plan: &Plan,
        by_content: bool,
    ) -> Option<Self> {
        let decision = plan.decisions.first()?;
        let has_succeeded = plan.parked.is_empty() && plan.rejection.is_none();
        let is_recordable =
            decision.topics.is_empty() && plan.deliveries.len() <= limit::DECISIONS_KEPT_MAX;
        if !(has_succeeded && is_recordable && made.is_complete()) {
            return None;
        }

        let record = made.messages();
        let mut wanted = decision.planned(&plan.deliveries);
        if by_content {
            let outputs = outputs(&wanted, &plan.byte_hashes);
            delivered::align(&Original::new(event), &record, &outputs, &mut wanted);
        }

        Some(Self {
            kept,
            event,
            made,
            difference: Difference::between(&record, &wanted),
            record,
            wanted,
        })
    }

    /// Returns the delivered messages that the new plan does not have.
    pub(in crate::rollout) fn wrong(&self) -> impl Iterator<Item = &RecordedDelivery> {
        self.difference
            .wrong
            .iter()
            .map(|index| &self.record[*index])
    }

    /// Returns whether a wrong message is in a queue of another account. That account has only
    /// allowed the topic to send, so a redo may neither delete the message nor reveal its state.
    pub(in crate::rollout) fn reaches_other_account(
        &self,
        catalog: &Catalog,
        topic: &Name,
    ) -> bool {
        // An account's view of the catalog lacks the queues of others.
        let (catalog, topic_account) = match &catalog.whole {
            Some(whole) => (&*whole.catalog, whole.account),
            None => (catalog, topic.account().unwrap_or_default()),
        };
        let mut queues = self
            .wrong()
            .filter_map(|message| catalog.queue(message.queue));
        queues.any(|queue| queue.name.account().unwrap_or_default() != topic_account)
    }
}

fn outputs(messages: &[RecordedDelivery], byte_hashes: &[u64]) -> Vec<Output> {
    let outputs = messages.iter().enumerate().map(|(index, message)| Output {
        to: Destination::Queue(message.queue),
        content: message.content_hash,
        delay_ms: message.detail.delay_ms,
        byte_hash: byte_hashes
            .get(index)
            .copied()
            .unwrap_or(message.content_hash),
    });
    outputs.collect()
}

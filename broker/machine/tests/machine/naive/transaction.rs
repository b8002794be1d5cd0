//! The model of commits and rollbacks.

use std::collections::BTreeSet;

use millrace_model::log::command::{Concluded, Delivery, EndTransaction};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::exit::Exit;
use millrace_model::{Feature, KeyScope, Outcome, PayloadRef, Refusal, Stamp};

use super::deduplication::KeyOwner;
use super::{Naive, Plan, missing};

impl Naive {
    pub(super) fn conclude(&mut self, conclude: &EndTransaction, places: &[PayloadRef]) -> Outcome {
        let (id, sequence) = (conclude.queue, conclude.sequence);
        if !self.queues.contains_key(&id) {
            return missing(id);
        }
        let (scope, once) = (KeyScope::Queue(id), conclude.once);
        let key_window = Some((once.key, once.window_ms));
        if let Some(ended) = self.lookup(scope, key_window) {
            let closed = Refusal::TransactionClosed(sequence);
            return ended.map_or(Outcome::Refused(closed), Outcome::Accepted);
        }
        let events = || conclude.events.iter().map(|it| &it.event);
        let deliveries = events().flat_map(|event| &event.deliveries);
        let is_stale = self.stale(conclude.revision, deliveries, &conclude.elsewhere);
        if is_stale && !conclude.events.is_empty() {
            return Outcome::Refused(Refusal::StalePlan(self.revision));
        }
        // All must fit together before any is accepted.
        let (mut after, full) = (self.clone(), self.full());
        for event in events() {
            let own = vec![places[0]; event.payloads as usize];
            let plan = Plan {
                deliveries: &event.deliveries,
                parks: &event.parked,
                elsewhere: &conclude.elsewhere,
                origin: None,
                is_repair: false,
            };
            if let Err(refusal) = after.execute(&full, plan, &own) {
                return Outcome::Refused(refusal);
            }
        }
        let queue = self.queues.get_mut(&id).unwrap();
        let is_ordinary = queue.config.transactions.is_none();
        let is_refused = is_ordinary && self.format.has(Feature::CheckedTransactions);
        if is_refused || !queue.entries.iter().any(|it| it.sequence == sequence) {
            return Outcome::Refused(Refusal::TransactionNotFound(sequence));
        }
        queue.remove(sequence, Exit::Deleted);
        let (mut results, mut from) = (vec![], 0);
        for concluded in &conclude.events {
            let own = &places[from..from + concluded.event.payloads as usize];
            from += own.len();
            let result = self.accept_concluded(conclude, concluded, own);
            if let Some(topic) = concluded.topic {
                self.note_publish(topic, &[(&result, own[0])], false);
            }
            results.push(result);
        }
        if results.is_empty() {
            results.push(Ok(Accepted {
                sequence,
                deliveries: 0,
                is_duplicate: false,
                stamp: Stamp::None,
            }));
        }
        self.record(scope, KeyOwner::Request, key_window, &results);
        Outcome::Accepted(results)
    }

    fn accept_concluded(
        &mut self,
        conclude: &EndTransaction,
        Concluded { topic, event }: &Concluded,
        places: &[PayloadRef],
    ) -> Result<Accepted, Refusal> {
        let delay_ms = event.options.delay_ms_at(self.at);
        let delayed = event.deliveries.iter().map(|delivery| Delivery {
            delay_ms: delivery.delay_ms.or(delay_ms),
            ..*delivery
        });
        let deliveries: Vec<_> = delayed.collect();
        let mut to = deliveries.iter().map(|delivery| delivery.queue);
        let here = to.find(|queue| self.queues.contains_key(queue));
        let accept = |group: &mut Self| {
            let next = here.map_or(0, |queue| group.queues[&queue].next);
            let plan = Plan {
                deliveries: &deliveries,
                parks: &event.parked,
                elsewhere: &conclude.elsewhere,
                origin: topic.and_then(|topic| group.next_origin(topic)),
                is_repair: false,
            };
            group.execute(&BTreeSet::new(), plan, places)?;
            let direct = deliveries.first().filter(|_| topic.is_none());
            let (at, topic) = (
                group.at,
                topic.map(|id| group.topics.entry(id).or_default()),
            );
            Ok(Accepted {
                sequence: topic.map_or(next, |topic| topic.accept(at, places[0])),
                deliveries: deliveries.len() as u32,
                is_duplicate: false,
                stamp: direct.map_or(Stamp::None, |it| it.marks.stamp),
            })
        };
        match topic.map(KeyScope::Topic).or(here.map(KeyScope::Queue)) {
            Some(scope) => self.once(scope, &event.options, accept),
            None => accept(self),
        }
    }
}

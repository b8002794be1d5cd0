//! Compares outboxes with inboxes, and delivers what is still in transit.
//!
//! A group numbers its deliveries to another group in an *outbox*. The receiver's *inbox* stores
//! the last number that it has applied.

use std::collections::BTreeMap;

use millrace_model::log::command::{Delivered, OutboxTarget, Receiver};
use millrace_model::{Catalog, Fault, GroupId, Revision, SubscriptionId};

use super::Salvage;
use crate::OutboxBatch;
use crate::messaging::inbox::Inbox;

impl Salvage<'_> {
    /// Drops the deliveries that have arrived, and reports those that only one side knows.
    pub(super) fn trim_outboxes(&mut self) -> Result<(), Fault> {
        let mut groups = self.data_groups();
        // Skip lost groups, which have revision 0. Their loss is reported elsewhere.
        groups.retain(|group| self.groups[group] > Revision(0));

        for &from in &groups {
            for &to in &groups {
                let outbox = self.machine(from).outbox(to);
                let last_sequence = self.machine(to).last_applied(from);
                let next_expected = last_sequence + 1;

                if outbox.first > next_expected {
                    let count = outbox.first - next_expected;
                    let text = format!(
                        "{count} deliveries from group {from} to group {to} are missing. Their \
                         topics may still retain the events."
                    );
                    self.report("deliveries_missing", count, text);
                }
                if next_expected > outbox.next {
                    let count = next_expected - outbox.next;
                    let text = format!(
                        "Group {to} has {count} deliveries that group {from} has no record of. \
                         A retry, cursor or redrive may deliver them again."
                    );
                    self.report("deliveries_ahead", count, text);
                }

                if last_sequence >= outbox.first {
                    self.step(from, |machine| {
                        machine.drop_delivered(&Delivered { to, last_sequence })
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Empties all outboxes, and restarts their numbering.
    pub(super) fn deliver(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let mut subscription_groups = BTreeMap::new();
        for route in catalog.topics.values() {
            for subscription in route.subscriptions.values() {
                subscription_groups.insert(subscription.id, route.topic.group);
            }
        }

        let mut dropped = 0;
        while let Some((to, batch)) = self.next_batch()? {
            let from = batch.deliver.source;
            let last_sequence = batch.last();
            dropped += self.apply_batch(catalog, &subscription_groups, batch)?;
            self.step(from, |machine| {
                machine.drop_delivered(&Delivered { to, last_sequence })
            })?;
        }

        if dropped > 0 {
            let text = format!(
                "{dropped} deliveries were dropped, because the catalog does not have \
                 their destinations."
            );
            self.report("deliveries_missing", dropped, text);
        }

        for group in self.data_groups() {
            self.step(group, |machine| {
                for (to, _) in Vec::from_iter(machine.outboxes()) {
                    machine.outboxes.remove(&mut machine.tables, to);
                }
                for (from, _) in Vec::from_iter(machine.inboxes()) {
                    *machine.inboxes.edit(from) = Inbox::default();
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns the oldest batch of any outbox, with its target group. In this order, no delivery
    /// overtakes those that a move has forwarded.
    fn next_batch(&mut self) -> Result<Option<(GroupId, OutboxBatch)>, Fault> {
        let mut heads = Vec::new();
        for group in self.data_groups() {
            let machine = self.machine(group);
            for (to, _) in machine.outboxes() {
                heads.extend(machine.next_outbox_batch(to, 0)?.map(|batch| (to, batch)));
            }
        }
        let accepted_at = |batch: &OutboxBatch| batch.deliver.items[0].accepted_at;
        Ok(heads
            .into_iter()
            .min_by_key(|(_, batch)| accepted_at(batch)))
    }

    /// Applies each delivery in the current group of its destination. Returns the number of
    /// deliveries whose destination no longer exists.
    fn apply_batch(
        &mut self,
        catalog: &Catalog,
        subscription_groups: &BTreeMap<SubscriptionId, GroupId>,
        batch: OutboxBatch,
    ) -> Result<u64, Fault> {
        let from = batch.deliver.source;
        let mut dropped = 0;
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for item in batch.deliver.items {
            let group = match item.to.receiver() {
                Receiver::Queue(queue) => catalog.queue(queue).map(|queue| queue.group),
                Receiver::ParkedList(list) => subscription_groups.get(&list).copied(),
            };
            match group {
                Some(group) => by_group.entry(group).or_default().push(item),
                None if matches!(item.to, OutboxTarget::Order(_)) => {}
                None => dropped += 1,
            }
        }

        for (to, items) in by_group {
            let payloads = self.survivors.copy(from, to, &batch.payloads)?;
            self.step(to, |machine| {
                // Create the inbox. It shows that entries here may have times from another clock.
                if from != to {
                    machine.inboxes.edit(from);
                }
                for item in items {
                    let payload = payloads[item.payload as usize];
                    if !machine.apply_delivery(item, payload)? {
                        dropped += 1;
                    }
                }
                Ok(())
            })?;
        }
        Ok(dropped)
    }
}

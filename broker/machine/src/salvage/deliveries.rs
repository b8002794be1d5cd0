//! Compares outboxes with inboxes, and delivers what is still in transit.

use std::collections::BTreeMap;

use millrace_model::log::command::{CarriedTo, Delivered};
use millrace_model::{Catalog, Fault, GroupId, Revision, SubscriptionId};

use super::Salvage;
use crate::OutboxBatch;
use crate::messaging::inbox::Inbox;

impl Salvage<'_> {
    /// Drops the deliveries that have arrived, and reports those that only one side knows.
    pub(super) fn trim_outboxes(&mut self) -> Result<(), Fault> {
        let mut groups = self.ids();
        // A lost group is reported as a whole.
        groups.retain(|it| self.groups[it] > Revision(0));
        for &from in &groups {
            for &to in &groups {
                let (outbox, upto) = (
                    self.machine(from).outbox(to),
                    self.machine(to).last_applied(from),
                );
                if let count @ 1.. = outbox.first.saturating_sub(upto + 1) {
                    self.report(
                        "deliveries_missing",
                        count,
                        format!(
                            "{count} deliveries from group {from} to group {to} are missing. Their \
                     topics may still retain the events."
                        ),
                    );
                }
                if let count @ 1.. = (upto + 1).saturating_sub(outbox.next) {
                    self.report(
                        "deliveries_ahead",
                        count,
                        format!(
                            "Group {to} has {count} deliveries that group {from} has no record of. \
                     A retry, cursor or redrive may deliver them again."
                        ),
                    );
                }
                if upto >= outbox.first {
                    self.step(from, |machine| machine.delivered(&Delivered { to, upto }))?;
                }
            }
        }
        Ok(())
    }

    /// Empties all outboxes, and restarts their numbering.
    pub(super) fn deliver(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let lists = catalog
            .topics
            .values()
            .flat_map(|route| {
                route
                    .subscriptions
                    .values()
                    .map(|it| (it.id, route.topic.group))
            })
            .collect();
        let mut dropped = 0;
        while let Some((to, batch)) = self.next_batch()? {
            let (from, upto) = (batch.deliver.source, batch.last());
            dropped += self.apply_batch(catalog, &lists, batch)?;
            self.step(from, |machine| machine.delivered(&Delivered { to, upto }))?;
        }
        if dropped > 0 {
            self.report(
                "deliveries_missing",
                dropped,
                format!(
                    "{dropped} deliveries were dropped, because the catalog does not have \
                     their destinations."
                ),
            );
        }
        for group in self.ids() {
            self.step(group, |machine| {
                for (to, _) in Vec::from_iter(machine.outboxes()) {
                    machine.outboxes.remove(&mut machine.tables, to);
                }
                for (from, _) in Vec::from_iter(machine.inboxes()) {
                    *machine.inboxes.touch(from) = Inbox::default();
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns the oldest batch, so that no delivery overtakes those that a move has forwarded.
    fn next_batch(&mut self) -> Result<Option<(GroupId, OutboxBatch)>, Fault> {
        let mut heads = Vec::new();
        for group in self.ids() {
            let machine = self.machine(group);
            for (to, _) in machine.outboxes() {
                heads.extend(machine.next_outbox_batch(to, 0)?.map(|it| (to, it)));
            }
        }
        Ok(heads
            .into_iter()
            .min_by_key(|(_, it)| it.deliver.items[0].accepted_at))
    }

    /// Applies each delivery in the current group of its destination. Returns how many had none.
    fn apply_batch(
        &mut self,
        catalog: &Catalog,
        lists: &BTreeMap<SubscriptionId, GroupId>,
        batch: OutboxBatch,
    ) -> Result<u64, Fault> {
        let (from, mut dropped, mut by_group) =
            (batch.deliver.source, 0, BTreeMap::<_, Vec<_>>::new());
        for item in batch.deliver.items {
            let group = match &item.to {
                CarriedTo::Queue { queue, .. }
                | CarriedTo::DeadLetter { queue, .. }
                | CarriedTo::Repaired { queue, .. } => catalog.queue(*queue).map(|it| it.group),
                CarriedTo::Parked { subscription, .. } => lists.get(subscription).copied(),
            };
            match group {
                Some(group) => by_group.entry(group).or_default().push(item),
                None => dropped += 1,
            }
        }
        for (to, items) in by_group {
            let payloads = self.survivors.copy(from, to, &batch.payloads)?;
            self.step(to, |machine| {
                // An inbox marks a group whose entries may have times from another clock.
                if from != to {
                    machine.inboxes.touch(from);
                }
                for item in items {
                    let payload = payloads[item.payload as usize];
                    dropped += u64::from(!machine.apply_delivery(item, payload)?);
                }
                Ok(())
            })?;
        }
        Ok(dropped)
    }
}

//! Compares outboxes with inboxes, and delivers what is still in transit.

use std::collections::BTreeMap;

use millrace_model::log::command::{CarriedTo, Delivered};
use millrace_model::{Catalog, Fault, GroupId, Revision, SubscriptionId};

use super::Salvage;
use crate::Cargo;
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
                    self.machine(to).taken_in(from),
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
                    self.step(from, |it| it.delivered(&Delivered { to, upto }))?;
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
        while let Some((to, cargo)) = self.next_cargo()? {
            let (from, upto) = (cargo.deliver.source, cargo.last());
            dropped += self.unload(catalog, &lists, cargo)?;
            self.step(from, |it| it.delivered(&Delivered { to, upto }))?;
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
            self.step(group, |it| {
                for (to, _) in Vec::from_iter(it.outboxes()) {
                    it.outboxes.remove(&mut it.tables, to);
                }
                for (from, _) in Vec::from_iter(it.inboxes()) {
                    *it.inboxes.touch(from) = Inbox::default();
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The oldest first, so that a delivery does not overtake those that a move has forwarded.
    fn next_cargo(&mut self) -> Result<Option<(GroupId, Cargo)>, Fault> {
        let mut heads = Vec::new();
        for group in self.ids() {
            let machine = self.machine(group);
            for (to, _) in machine.outboxes() {
                heads.extend(machine.cargo(to, 0)?.map(|it| (to, it)));
            }
        }
        Ok(heads
            .into_iter()
            .min_by_key(|(_, it)| it.deliver.items[0].accepted_at))
    }

    /// Takes each delivery to the group that has its destination now. Returns how many have none.
    fn unload(
        &mut self,
        catalog: &Catalog,
        lists: &BTreeMap<SubscriptionId, GroupId>,
        cargo: Cargo,
    ) -> Result<u64, Fault> {
        let (from, mut dropped, mut by_group) =
            (cargo.deliver.source, 0, BTreeMap::<_, Vec<_>>::new());
        for item in cargo.deliver.items {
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
            let places = self.survivors.copy(from, to, &cargo.places)?;
            self.step(to, |it| {
                // An inbox marks a group whose entries may have times from another clock.
                if from != to {
                    it.inboxes.touch(from);
                }
                for item in items {
                    let payload = places[item.payload as usize];
                    dropped += u64::from(!it.take_in_one(item, payload)?);
                }
                Ok(())
            })?;
        }
        Ok(dropped)
    }
}

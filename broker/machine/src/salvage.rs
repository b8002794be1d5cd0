//! Reconciles groups whose logs end at different moments, for an offline backup.
//!
//! The catalog decides which resources exist, and where. Each queue and topic gets its most
//! advanced copy from any group, and all moves and deliveries between groups are completed. No log
//! command does this, so the result is only good for a new cluster. May use every folder.

mod catalog;
mod deliveries;
mod lost;
mod origins;
mod overdue;
mod queues;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::command::CatalogUpdate;
use millrace_model::{Fault, Feature, GroupId, PayloadRef, Revision, Tables, limit};
use serde::Serialize;

use crate::Machine;

/// One replica of each group, including group 0. A lost group has an empty machine.
pub trait Survivors {
    /// Returns the machine of a group.
    fn machine(&mut self, group: GroupId) -> &mut Machine<dyn Tables>;

    /// Stores payloads of one group in a new log entry of another, and returns their new locations.
    ///
    /// # Errors
    /// A [`Fault`] if they cannot be read or written.
    fn copy(
        &mut self,
        from: GroupId,
        to: GroupId,
        payloads: &[PayloadRef],
    ) -> Result<Vec<PayloadRef>, Fault>;

    /// Commits the changed rows of a group.
    ///
    /// # Errors
    /// A [`Fault`] if they cannot be written.
    fn commit(&mut self, group: GroupId) -> Result<(), Fault>;
}

/// A loss or repetition that was found by comparing the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Discrepancy {
    /// Its kind. The recovery runbook lists them.
    pub code: &'static str,
    /// The number of affected messages, events or changes.
    pub count: u64,
    /// A sentence for the operator.
    pub text: String,
}

/// The state of one call of [`reconcile`].
struct Salvage<'a> {
    survivors: &'a mut dyn Survivors,
    /// The data groups, with the revision that each had adopted.
    groups: BTreeMap<GroupId, Revision>,
    /// The revision of the surviving catalog, before its repair.
    catalog_revision: Revision,
    discrepancies: Vec<Discrepancy>,
}

/// Reconciles the data groups `groups` with each other and with group 0. Those in which the catalog
/// places nothing end up empty.
///
/// # Errors
/// A [`Fault`] if a row or payload is damaged, or cannot be written.
pub fn reconcile(
    survivors: &mut dyn Survivors,
    groups: &BTreeSet<GroupId>,
) -> Result<Vec<Discrepancy>, Fault> {
    let groups = groups
        .iter()
        .map(|group| (*group, survivors.machine(*group).revision()))
        .collect();
    let mut salvage = Salvage {
        catalog_revision: survivors.machine(GroupId::CATALOG).revision(),
        survivors,
        groups,
        discrepancies: Vec::new(),
    };

    salvage.adopt_state_changes()?;
    salvage.trim_outboxes()?;
    salvage.repair_catalog()?;

    // All data groups adopt the revision, time and format of the repaired catalog.
    let catalog_machine = salvage.machine(GroupId::CATALOG);
    let catalog = catalog_machine.catalog();
    let at = catalog_machine.at();
    for group in salvage.data_groups() {
        salvage.step(group, |machine| {
            machine.state.revision = catalog.revision;
            machine.state.time = at;
            // The exits in lost entries are unknown.
            if machine.format.has(Feature::History) {
                machine.histories.begin_all(&mut machine.tables, at);
            }
            machine.change(CatalogUpdate::Format {
                version: catalog.version,
            })
        })?;
    }

    salvage.place_queues(&catalog)?;
    salvage.place_topics(&catalog)?;
    salvage.deliver(&catalog)?;

    // The discarded copies would take space in the backup.
    for group in salvage.data_groups() {
        salvage.sweep(group)?;
    }
    salvage.forget_lost_origins(&catalog)?;
    Ok(salvage.discrepancies)
}

impl Salvage<'_> {
    fn data_groups(&self) -> Vec<GroupId> {
        self.groups.keys().copied().collect()
    }

    fn machine(&mut self, group: GroupId) -> &Machine<dyn Tables> {
        self.survivors.machine(group)
    }

    /// Runs `change` in a group as if it were the only command of a batch, and commits it.
    fn step<T>(
        &mut self,
        group: GroupId,
        change: impl FnOnce(&mut Machine<dyn Tables>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let machine = self.survivors.machine(group);
        let before = machine.state.clone();
        let result = change(machine)?;
        machine.finish(&before)?;
        self.survivors.commit(group)?;
        Ok(result)
    }

    /// Deletes all rows that deletions have left behind, so that their keys can be used again.
    fn sweep(&mut self, group: GroupId) -> Result<(), Fault> {
        while !self.machine(group).sweeps.is_empty() {
            self.step(group, |machine| machine.sweep(limit::TICK_WORK_MAX))?;
        }
        Ok(())
    }

    fn report(&mut self, code: &'static str, count: u64, text: String) {
        self.discrepancies.push(Discrepancy { code, count, text });
    }
}

fn unexpected(outcome: impl std::fmt::Debug) -> Fault {
    Fault::new(
        "reconcile the groups",
        format!("a step returned {outcome:?}"),
    )
}

//! Orders scrubs, gives one node at a time the turn to copy, and records the results.
//!
//! Nothing here takes a revision: no plan depends on it, and no data group adopts it.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::admin::layout::Layout;
use millrace_model::admin::scrub::{Cut, NodeRecord, ScrubCommand, Scrubs, TURN_MS, Turn};
use millrace_model::base::row;
use millrace_model::{Fault, Outcome, Refusal, Tables, Timestamp};

use super::{CatalogEdit, ChangeResult};
use crate::Machine;
use crate::storage::keys;

impl<T: Tables> Machine<T> {
    /// Returns whether ticks have yet to remove the rows of something purged or deleted.
    #[must_use]
    pub fn has_dead_rows(&self) -> bool {
        !self.sweeps.is_empty()
    }
}

impl CatalogEdit<'_> {
    pub(super) fn scrub(&mut self, command: ScrubCommand) -> ChangeResult {
        let mut scrubs = Scrubs::clone(&self.catalog.scrubs);
        apply(&mut scrubs, command, &self.catalog.layout, self.at())?;
        self.store_scrubs(scrubs);
        Ok(Outcome::Adopted(self.state.revision))
    }

    /// Call it before `layout` replaces the current one. A new replica replays the log of another
    /// node, so its own node is then only as clean as the least clean one.
    pub(super) fn note_new_replicas(&mut self, layout: &Layout) {
        if self.catalog.scrubs.cut_count == 0 {
            return;
        }
        let old = &self.catalog.layout;
        let mut scrubs = Scrubs::clone(&self.catalog.scrubs);

        let cuts = old.nodes.iter().map(|(node, entry)| {
            let record = scrubs.record(*node, &entry.incarnation)?;
            record.clean
        });
        let least_clean = cuts.min().flatten();

        for (group, nodes) in &layout.replicas {
            for node in nodes {
                if old.assigns(*group, *node) == Some(false) {
                    let record = scrubs.nodes.entry(*node).or_default();
                    record.clean = record.clean.min(least_clean);
                    record.assigned_at = layout.version;
                }
            }
        }
        self.store_scrubs(scrubs);
    }

    fn store_scrubs(&mut self, scrubs: Scrubs) {
        if scrubs != *self.catalog.scrubs {
            self.tables.put(keys::SCRUBS, row::encode_json(&scrubs));
            Arc::make_mut(self.catalog).scrubs = Arc::new(scrubs);
            self.state.unrevised_changes += 1;
        }
    }
}

pub(super) fn open(tables: &dyn Tables) -> Result<Scrubs, Fault> {
    match tables.get(keys::SCRUBS)? {
        Some(value) => row::decode_json("the scrubs", &value),
        None => Ok(Scrubs::default()),
    }
}

/// Forgets the nodes of the cluster that restored tables come from. The setting and the last cut
/// stay, so the restored node scrubs too.
pub(super) fn forget_nodes(tables: &mut dyn Tables) -> Result<(), Fault> {
    let mut scrubs = open(tables)?;
    if !scrubs.nodes.is_empty() {
        scrubs.nodes.clear();
        scrubs.turn = None;
        tables.put(keys::SCRUBS, row::encode_json(&scrubs));
    }
    Ok(())
}

/// `now` is the group's time.
fn apply(
    scrubs: &mut Scrubs,
    command: ScrubCommand,
    layout: &Layout,
    now: Timestamp,
) -> Result<(), Refusal> {
    match command {
        ScrubCommand::Start { at } => add_cut(scrubs, at, 0),
        ScrubCommand::SetDeadline(deadline) => {
            // Setting it again must not give overdue nodes more time.
            if scrubs.deadline.map(|old| old.seconds) != Some(deadline.seconds) {
                scrubs.deadline = Some(deadline);
            }
        }
        ScrubCommand::Stop => {
            scrubs.deadline = None;
            scrubs.cut = None;
            for record in scrubs.nodes.values_mut() {
                record.obstacle = None;
            }
        }
        ScrubCommand::Repeat { at } => {
            if let Some(deadline) = scrubs.deadline
                && scrubs.is_cut_due(at)
            {
                add_cut(scrubs, at, deadline.ms() / 4);
            }
        }
        ScrubCommand::Report {
            node,
            incarnation,
            obstacle,
            wants_turn,
        } => {
            if wants_turn {
                take_turn(scrubs, node, now)?;
            } else {
                scrubs.turn.take_if(|turn| turn.node == node);
            }
            record_of(scrubs, node, incarnation).obstacle = obstacle;
        }
        ScrubCommand::Finish {
            node,
            incarnation,
            cut,
            layout_version,
            members,
        } => {
            drop_former_members(scrubs, &members, layout);
            scrubs.turn.take_if(|turn| turn.node == node);
            let record = record_of(scrubs, node, incarnation);
            record.obstacle = None;
            if record.assigned_at <= layout_version {
                record.clean = record.clean.max(Some(cut));
            }
        }
    }
    Ok(())
}

fn add_cut(scrubs: &mut Scrubs, at: Timestamp, wait_ms: u64) {
    scrubs.cut_count += 1;
    scrubs.cut = Some(Cut {
        number: scrubs.cut_count,
        at,
        copy_at: at.plus_ms(wait_ms),
    });
}

fn take_turn(scrubs: &mut Scrubs, node: u64, now: Timestamp) -> Result<(), Refusal> {
    if !scrubs.is_turn_free(node, now) {
        return Err(Refusal::PreconditionFailed(None));
    }
    let until = now.plus_ms(TURN_MS);
    scrubs.turn = Some(Turn { node, until });
    Ok(())
}

/// Returns a node's record, without what it said about another data directory.
fn record_of(scrubs: &mut Scrubs, node: u64, incarnation: String) -> &mut NodeRecord {
    let record = scrubs.nodes.entry(node).or_default();
    if record.incarnation != incarnation {
        record.incarnation = incarnation;
        record.clean = None;
    }
    record
}

/// The layout knows of a joining node before `members` does.
fn drop_former_members(scrubs: &mut Scrubs, members: &BTreeSet<u64>, layout: &Layout) {
    scrubs
        .nodes
        .retain(|node, _| members.contains(node) || layout.nodes.contains_key(node));
}

#[cfg(test)]
mod tests;

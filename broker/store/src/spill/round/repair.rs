//! Moves a group's payloads out of damaged files. Those that cannot be read are replaced with
//! copies from other replicas. The damaged files stay until the new ones are durable.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::{Fault, PayloadRef};

use super::{Round, failed};
use crate::log::Log;
use crate::spill::ReferencesOf;
use crate::tables::handle::compact_keyspace;
use crate::tables::staging::ingest_payloads;
use crate::tables::{TableHandle, disk_reserve, orphans};

/// Payloads that another replica has read and verified.
pub type GoodCopies = BTreeMap<PayloadRef, Bytes>;

/// The result of an attempt to repair a group.
#[derive(Debug, PartialEq, Eq)]
pub enum Repair {
    /// All payloads are safe, except in segments that the group has yet to purge.
    Done,
    /// The attempt must be repeated with good copies of these payloads.
    Needs(Vec<PayloadRef>),
}

/// See [`crate::spill::Spiller::repair`].
pub(crate) fn repair(
    log: &Log,
    tables: &TableHandle,
    references: ReferencesOf,
    good_copies: &GoodCopies,
) -> Result<Repair, Fault> {
    let group_log = log.group(tables.id());
    let begin = |segments| {
        let mut round = Round::begin(tables, group_log.clone(), segments)?;
        round.good_copies.clone_from(good_copies);
        Ok::<_, Fault>(round)
    };
    let mut needed = Vec::new();

    for segment in group_log.damaged_segments() {
        if !segment.is_purged || !tables.live().contains_key(&segment.id) {
            continue;
        }
        let mut round = begin(BTreeSet::from([segment.id]))?;
        // The size of one segment bounds the number of payloads.
        round.collect(references, usize::MAX)?;

        let unreadable = round.unreadable_in_log();
        if unreadable.is_empty() {
            let log_segments = log.segments().iter().map(|live| live.id).collect();
            round.move_out(&[segment.id], &log_segments)?;
        }
        needed.extend(unreadable);
    }

    if tables.payload_damage().is_some() {
        let round = begin(BTreeSet::new())?;
        let unreadable = round.unreadable_spilled()?;
        if unreadable.is_empty() {
            round.rewrite_spilled()?;
        }
        needed.extend(unreadable);
    }

    if needed.is_empty() {
        return Ok(Repair::Done);
    }
    Ok(Repair::Needs(needed))
}

impl Round {
    pub(super) fn read_logged(&self, location: PayloadRef) -> Result<Bytes, Fault> {
        if let Some(copy) = self.good_copies.get(&location) {
            return Ok(copy.clone());
        }
        let result = self
            .log
            .payload(location.index, location.offset, location.len);
        result.map_err(|error| failed(&error.to_string()))
    }

    fn read_spilled(&self, location: PayloadRef) -> Result<Bytes, Fault> {
        if let Some(copy) = self.good_copies.get(&location) {
            return Ok(copy.clone());
        }
        let stored = self.view()?.payload(location)?;
        stored.ok_or_else(|| failed("a spilled payload is missing"))
    }

    pub(super) fn unreadable_in_log(&self) -> Vec<PayloadRef> {
        let locations = Vec::from_iter(self.payloads.keys().copied());
        let entries = locations.chunk_by(|left, right| left.index == right.index);
        let damaged_entries = entries.filter(|of_entry| self.log.payloads(of_entry).is_err());
        damaged_entries
            .flatten()
            .copied()
            .filter(|location| self.read_logged(*location).is_err())
            .collect()
    }

    fn unreadable_spilled(&self) -> Result<Vec<PayloadRef>, Fault> {
        let mut unreadable = Vec::new();
        for row in self.view()?.counted() {
            self.check_open()?;
            let (location, _) = row?;
            if self.read_spilled(location).is_err() {
                unreadable.push(location);
            }
        }
        Ok(unreadable)
    }

    /// Writes all spilled payloads to new files. Replacing only the damaged ones would leave their
    /// file in use, and fjall fails when it compacts such a file.
    fn rewrite_spilled(mut self) -> Result<(), Fault> {
        let view = self.view()?;
        let keyspaces = view.keyspaces().clone();
        if !disk_reserve::has_space(&self.store.dir, view.spilled()?.bytes as usize)? {
            return Err(failed("the disk is full"));
        }

        let payloads = view.counted().map(|row| {
            self.check_open()?;
            let (location, _) = row?;
            Ok((location, self.read_spilled(location)?))
        });
        self.replace_spilled(payloads, orphans::stored(&keyspaces))?;

        // The view would keep the old files alive.
        self.view = None;
        compact_keyspace(&keyspaces.payloads)?;
        *self.shared.payload_damage() = None;
        Ok(())
    }

    /// Writes spilled `payloads` to new files, and then removes those of `suspects` that have no
    /// count. `suspects` is read after the write, and must include all that were released by then.
    pub(crate) fn replace_spilled(
        &self,
        payloads: impl Iterator<Item = Result<(PayloadRef, Bytes), Fault>>,
        suspects: impl Iterator<Item = Result<PayloadRef, Fault>>,
    ) -> Result<(), Fault> {
        let keyspaces = self.view()?.keyspaces();

        // Payloads that are released meanwhile come back as orphans. After a crash, the flag of
        // step 1 makes the next start remove them.
        self.persist()?;
        self.has_written.set(true);
        ingest_payloads(&keyspaces.payloads, payloads)?;
        orphans::remove_uncounted(&self.store, keyspaces, suspects)?;
        self.persist()?;
        self.has_written.set(false);
        Ok(())
    }

    pub(super) fn check_open(&self) -> Result<(), Fault> {
        if self.shared.lock().closed {
            return Err(failed("the tables are closed"));
        }
        Ok(())
    }
}

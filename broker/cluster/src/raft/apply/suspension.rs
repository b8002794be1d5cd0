//! Suspends applying while a replica's rows are unreadable or being restored.
//!
//! Raft goes on meanwhile: the replica votes and appends, and reports committed entries as applied
//! although it has only *deferred* them. Its log keeps them, since it is purged only as far as the
//! tables are durable. Once the rows are whole, the replica reads them from there.
//!
//! **Invariant**: while `View::is_suspended` is set, the replica neither leads nor confirms reads.

use millrace_model::Fault;
use millrace_store::tables::Staging;
use openraft::EntryPayload;
use openraft::storage::EntryResponder;

use super::{Applier, set};
use crate::raft::codec;
use crate::raft::position::SnapshotMeta;
use crate::raft::types::{Outcomes, TypeConfig};

/// The most bytes of deferred entries that one step applies.
const STEP_BYTES: usize = 1 << 20;

impl Applier {
    /// Defers all further entries. Returns the index of the last applied one.
    pub(crate) fn suspend(&mut self) -> u64 {
        let applied = self.applied_index();
        self.deferred.get_or_insert(applied);
        set(&self.view.is_suspended, true);
        applied
    }

    pub(super) fn resume(&mut self) {
        self.deferred = None;
        set(&self.view.is_suspended, false);
    }

    fn applied_index(&self) -> u64 {
        self.applied.map_or(0, |position| position.index)
    }

    pub(super) fn has_failed_on_damage(&self) -> bool {
        let health = self.machine.tables().health();
        health.is_err_and(|fault| fault.is_damage()) && self.view.bad_entry.get().is_none()
    }

    /// Applies the entries, unless applying is suspended or they meet damaged rows.
    pub(super) fn apply_or_defer(
        &mut self,
        entries: Vec<EntryResponder<TypeConfig>>,
    ) -> Result<(), Fault> {
        let last = entries.last().map(|(entry, _)| entry.log_id.index);
        if self.deferred.is_some() {
            // The callers of commands get no response, which means that the outcome is unknown.
            for (entry, responder) in entries {
                if let (EntryPayload::Membership(_), Some(responder)) = (entry.payload, responder) {
                    responder.send(Outcomes(Vec::new()));
                }
            }
        } else {
            match self.apply(entries) {
                Err(fault) if self.has_failed_on_damage() => {
                    tracing::warn!(group = %self.group, %fault, "the replica's rows are damaged");
                    self.suspend();
                }
                result => return result,
            }
        }

        self.deferred = self.deferred.max(last);
        Ok(())
    }

    /// Replaces the rows of a suspended replica with another replica's snapshot.
    ///
    /// # Errors
    /// The snapshot is not at an applied or deferred entry of this log, or the disk failed.
    pub(crate) fn restore(&mut self, meta: SnapshotMeta, staging: Staging) -> Result<(), Fault> {
        let is_in_log = meta.last_log_id.is_some_and(|position| {
            let is_deferred = Some(position.index) <= self.deferred
                && position.index > self.applied_index()
                && self.log.log_id(position.index) == Some(codec::to_log(&position));
            is_deferred || Some(position) == self.applied
        });
        if !is_in_log {
            let reason = "the copy does not match this node's log";
            return Err(Fault::new("restore rows", reason));
        }
        self.take_over(meta, staging)
            .inspect_err(|fault| self.fail_unless_damaged(fault))
    }

    /// Applies some deferred entries, or resumes if none is left. Returns whether it has resumed.
    ///
    /// # Errors
    /// The rows or the entries are damaged, or the disk failed.
    pub(crate) fn catch_up(&mut self) -> Result<bool, Fault> {
        self.fault.clone().map_or(Ok(()), Err)?;
        self.machine.tables().health()?;
        let next = self.applied.map_or(0, |position| position.index + 1);
        let Some(last) = self.deferred.filter(|last| *last >= next) else {
            self.resume();
            return Ok(true);
        };

        let failed = |error: &dyn std::fmt::Display| Fault::new("read deferred entries", error);
        let records = self.log.read(next..=last, STEP_BYTES);
        let records = records.map_err(|error| failed(&error))?;
        if records.first().map(|record| record.index) != Some(next) {
            return Err(failed(&"the log no longer has them"));
        }
        let mut entries = Vec::new();
        for record in records {
            let entry = codec::to_entry(record).map_err(|error| failed(&error))?;
            entries.push((entry, None));
        }

        self.apply(entries)
            .inspect_err(|fault| self.fail_unless_damaged(fault))?;
        Ok(false)
    }

    fn fail_unless_damaged(&mut self, fault: &Fault) {
        if !self.has_failed_on_damage() {
            self.fault.get_or_insert_with(|| fault.clone());
        }
    }
}

//! The audit log: a hash chain with a record of each catalog change, written in the same log entry
//! as the change.

use millrace_model::auth::audit::{Actor, AuditEntry, ChainedRecord};
use millrace_model::base::digest::Digest;
use millrace_model::base::row;
use millrace_model::log::command::{CatalogCommand, ErasureNote};
use millrace_model::{Fault, PayloadRef, Tables, limit};

use super::{CatalogEdit, ChangeResult};
use crate::group::GroupState;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row, each_tagged};

impl CatalogEdit<'_> {
    /// Runs a command for `actor`, and records it if it changed the catalog.
    pub(super) fn run_by(
        &mut self,
        actor: Actor,
        command: CatalogCommand,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<ChangeResult, Fault> {
        let old_revision = self.state.revision;
        let access = command
            .access_request()
            .map(|request| (request.action_text(), request.resource_text()));

        self.actor = Some(actor.clone());
        let result = self.run(command, payloads, body)?;
        self.append_notes(&actor)?;

        if self.state.revision > old_revision
            && let Some((action, resource)) = access
        {
            self.append_audit_record(actor, action, resource)?;
        }
        Ok(result)
    }

    /// Records what the broker has done to changes on its own.
    pub(super) fn append_broker_notes(&mut self) -> Result<(), Fault> {
        self.append_notes(&Actor {
            via: Some("guard".to_owned()),
            ..Actor::default()
        })
    }

    fn append_notes(&mut self, actor: &Actor) -> Result<(), Fault> {
        for (action, resource) in std::mem::take(&mut self.audit_notes) {
            self.append_audit_record(actor.clone(), action, resource)?;
        }
        Ok(())
    }

    /// Appends a record, and drops the oldest one if the log is full.
    pub(super) fn append_audit_record(
        &mut self,
        actor: Actor,
        action: String,
        resource: String,
    ) -> Result<(), Fault> {
        self.append_audit_record_with(actor, action, resource, |_| {})
    }

    pub(super) fn note_erasure(&mut self, note: ErasureNote) -> Result<(), Fault> {
        self.append_audit_record_with(note.actor, note.action, note.resource, |record| {
            record.erasure = Some(note.counts);
        })
    }

    /// As [`Self::append_audit_record`]. `add_counts` fills in the record's optional fields.
    pub(super) fn append_audit_record_with(
        &mut self,
        actor: Actor,
        action: String,
        resource: String,
        add_counts: impl FnOnce(&mut AuditEntry),
    ) -> Result<(), Fault> {
        let previous_hash = read_hash(self.tables, self.state.audit_sequence)?;
        self.state.audit_sequence += 1;
        let mut record = AuditEntry {
            sequence: self.state.audit_sequence,
            at: self.at(),
            actor,
            action,
            resource,
            revision: self.state.revision,
            redo: None,
            erasure: None,
        };
        add_counts(&mut record);

        let key = keys::audit_record(record.sequence);
        let chained = ChainedRecord::new(previous_hash, record);
        self.tables.insert(&key, row::encode_json(&chained));
        if self.state.audit_sequence > limit::TRAIL_RECORDS_MAX {
            let oldest = self.state.audit_sequence - limit::TRAIL_RECORDS_MAX;
            self.tables.remove(&keys::audit_record(oldest));
        }
        Ok(())
    }
}

/// Returns the hash of a record, or `None` for sequence 0.
fn read_hash(tables: &dyn Tables, sequence: u64) -> Result<Option<Digest>, Fault> {
    if sequence == 0 {
        return Ok(None);
    }
    let row = tables.get(&keys::audit_record(sequence))?;
    let chained: ChainedRecord = decode(&row.ok_or_else(|| damaged("an audit record"))?)?;
    Ok(Some(chained.hash))
}

fn decode(row: &[u8]) -> Result<ChainedRecord, Fault> {
    row::decode_json("an audit record", row)
}

/// Returns the records below the sequence `before`, newest first.
pub(crate) fn page(
    tables: &dyn Tables,
    state: &GroupState,
    before: Option<u64>,
    limit: u32,
) -> Result<Vec<ChainedRecord>, Fault> {
    let end = before.unwrap_or(u64::MAX).min(state.audit_sequence + 1);
    let begin = end.saturating_sub(limit.into()).max(1);

    let mut page = Vec::new();
    let from = keys::audit_record(begin);
    let until = keys::audit_record(end);
    each_row(tables, &from, &until, |_, row| {
        page.push(decode(row)?);
        Ok(())
    })?;
    page.reverse();
    Ok(page)
}

/// Checks that no record is missing, and that the hash chain is intact.
pub(super) fn audit(
    tables: &dyn Tables,
    state: &GroupState,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let last = state.audit_sequence;
    let dropped_count = last.saturating_sub(limit::TRAIL_RECORDS_MAX);
    let mut expected_sequence = dropped_count + 1;
    let mut previous_hash = None;
    let mut is_intact = true;
    each_tagged(tables, keys::AUDIT_RECORD, |_, row| {
        let chained = decode(row)?;
        let is_predecessor_dropped = dropped_count > 0 && previous_hash.is_none();
        is_intact &= chained.record.sequence == expected_sequence;
        is_intact &= is_predecessor_dropped || chained.follows(previous_hash);
        previous_hash = Some(chained.hash);
        expected_sequence += 1;
        Ok(())
    })?;
    if !is_intact || expected_sequence != last + 1 {
        violations.push("an audit record is missing or was changed".to_owned());
    }
    Ok(())
}

//! The audit log: a hash chain with a record of each catalog change, written in the same log entry
//! as the change.

use millrace_model::auth::audit::{Actor, ChainedRecord, Record};
use millrace_model::base::digest::Digest;
use millrace_model::base::row;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Fault, Outcome, PayloadRef, Tables, limit};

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
        let before = self.state.revision;
        let access = command
            .access_request()
            .map(|it| (it.action_text(), it.thing_text()));
        self.actor = Some(actor.clone());
        let changed = self.run(command, payloads, body)?;
        if let Some((action, resource)) = access.filter(|_| self.state.revision > before) {
            self.record(actor, action, resource)?;
        }
        Ok(changed)
    }

    /// Records an action that takes place in a data group.
    pub(super) fn note(
        &mut self,
        actor: Actor,
        action: String,
        resource: String,
    ) -> Result<Outcome, Fault> {
        self.record(actor, action, resource)?;
        Ok(Outcome::Adopted(self.state.revision))
    }

    fn record(&mut self, actor: Actor, action: String, resource: String) -> Result<(), Fault> {
        let last = self.state.audit_sequence;
        let before = hash(self.tables, last)?;
        self.state.audit_sequence += 1;
        let record = Record {
            sequence: self.state.audit_sequence,
            at: self.at(),
            actor,
            action,
            resource,
            revision: self.state.revision,
        };
        let key = keys::audit_record(record.sequence);
        let chained = ChainedRecord::new(before, record);
        self.tables.insert(&key, row::encode_json(&chained));
        if let Some(old) = self
            .state
            .audit_sequence
            .checked_sub(limit::TRAIL_RECORDS_MAX)
            && old > 0
        {
            self.tables.remove(&keys::audit_record(old));
        }
        Ok(())
    }
}

/// Returns the hash of a record, or `None` for sequence 0.
fn hash(tables: &dyn Tables, sequence: u64) -> Result<Option<Digest>, Fault> {
    if sequence == 0 {
        return Ok(None);
    }
    let row = tables.get(&keys::audit_record(sequence))?;
    let chained: ChainedRecord = read(&row.ok_or_else(|| damaged("an audit record"))?)?;
    Ok(Some(chained.hash))
}

fn read(row: &[u8]) -> Result<ChainedRecord, Fault> {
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
    each_row(
        tables,
        &keys::audit_record(begin),
        &keys::audit_record(end),
        |_, row| {
            page.push(read(row)?);
            Ok(())
        },
    )?;
    page.reverse();
    Ok(page)
}

/// Checks that no record is missing, and that the hash chain is intact.
pub(super) fn audit(
    tables: &dyn Tables,
    state: &GroupState,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut next = 1 + state
        .audit_sequence
        .saturating_sub(limit::TRAIL_RECORDS_MAX);
    let (mut before, mut is_intact) = (None, true);
    let is_truncated = next > 1;
    each_tagged(tables, keys::AUDIT_RECORD, |_, row| {
        let chained = read(row)?;
        // The predecessor of the first record has been dropped.
        let is_first = is_truncated && before.is_none();
        is_intact &= chained.record.sequence == next && (is_first || chained.follows(before));
        before = Some(chained.hash);
        next += 1;
        Ok(())
    })?;
    if !is_intact || next != state.audit_sequence + 1 {
        violations.push("an audit record is missing or was changed".to_owned());
    }
    Ok(())
}

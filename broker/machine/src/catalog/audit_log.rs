//! The trail: a record of each change of the catalog, in the entry of the log that makes it.

use millrace_model::auth::audit::{Actor, ChainedRecord, Record};
use millrace_model::base::digest::Digest;
use millrace_model::base::row;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Fault, Outcome, PayloadRef, Tables, limit};

use super::{Changed, Changing};
use crate::group::State;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row, each_tagged};

impl Changing<'_> {
    /// Runs a command that somebody asked for. What changes nothing is not recorded.
    pub(super) fn run_by(
        &mut self,
        actor: Actor,
        command: CatalogCommand,
        places: &[PayloadRef],
        body: &[u8],
    ) -> Result<Changed, Fault> {
        let before = self.state.revision;
        let access = command
            .access_request()
            .map(|it| (it.action_text(), it.thing_text()));
        self.actor = Some(actor.clone());
        let changed = self.run(command, places, body)?;
        if let Some(access) = access.filter(|_| self.state.revision > before) {
            self.record(actor, access)?;
        }
        Ok(changed)
    }

    /// Records what somebody does in another group.
    pub(super) fn note(
        &mut self,
        actor: Actor,
        access: (String, String),
    ) -> Result<Outcome, Fault> {
        self.record(actor, access)?;
        Ok(Outcome::Adopted(self.state.revision))
    }

    fn record(&mut self, actor: Actor, (action, resource): (String, String)) -> Result<(), Fault> {
        let last = self.state.trail;
        let before = hash(self.tables, last)?;
        self.state.trail += 1;
        let record = Record {
            sequence: self.state.trail,
            at: self.at(),
            actor,
            action,
            resource,
            revision: self.state.revision,
        };
        let key = keys::record(record.sequence);
        let linked = ChainedRecord::new(before, record);
        self.tables.insert(&key, row::encode_json(&linked));
        if let Some(old) = self.state.trail.checked_sub(limit::TRAIL_RECORDS_MAX)
            && old > 0
        {
            self.tables.remove(&keys::record(old));
        }
        Ok(())
    }
}

/// The hash of a record; none before the first.
fn hash(tables: &dyn Tables, sequence: u64) -> Result<Option<Digest>, Fault> {
    if sequence == 0 {
        return Ok(None);
    }
    let row = tables.get(&keys::record(sequence))?;
    let linked: ChainedRecord = read(&row.ok_or_else(|| damaged("an audit record"))?)?;
    Ok(Some(linked.hash))
}

fn read(row: &[u8]) -> Result<ChainedRecord, Fault> {
    row::decode_json("an audit record", row)
}

/// Records with a smaller number than `before`, the newest first.
pub(crate) fn page(
    tables: &dyn Tables,
    state: &State,
    before: Option<u64>,
    limit: u32,
) -> Result<Vec<ChainedRecord>, Fault> {
    let end = before.unwrap_or(u64::MAX).min(state.trail + 1);
    let begin = end.saturating_sub(limit.into()).max(1);
    let mut page = Vec::new();
    each_row(
        tables,
        &keys::record(begin),
        &keys::record(end),
        |_, row| {
            page.push(read(row)?);
            Ok(())
        },
    )?;
    page.reverse();
    Ok(page)
}

/// No record is missing, and each follows the one before it.
pub(super) fn audit(
    tables: &dyn Tables,
    state: &State,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut next = 1 + state.trail.saturating_sub(limit::TRAIL_RECORDS_MAX);
    let (mut before, mut is_whole) = (None, true);
    let is_cut = next > 1;
    each_tagged(tables, keys::RECORD, |_, row| {
        let linked = read(row)?;
        // Nobody knows any more what the first of a shortened trail follows.
        let is_first = is_cut && before.is_none();
        is_whole &= linked.record.sequence == next && (is_first || linked.follows(before));
        before = Some(linked.hash);
        next += 1;
        Ok(())
    })?;
    if !is_whole || next != state.trail + 1 {
        violations.push("an audit record is missing or was changed".to_owned());
    }
    Ok(())
}

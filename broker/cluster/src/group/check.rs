//! Checks that the log and the tables of a group are consistent before it starts.

use std::collections::BTreeSet;

use millrace_model::{Fault, GroupId};
use millrace_store::log::{GroupLog, Log};
use millrace_store::tables::GroupTables;

use crate::raft::position;

/// Reports data loss if the log ends before the tables or begins after them, or if rows refer to a
/// missing segment. Openraft would clean up such a gap, but payloads live in the log.
pub(crate) fn check_whole(tables: &GroupTables, node_log: &Log) -> Result<(), Fault> {
    let log = node_log.group(tables.id());
    finish_install(tables, &log)?;

    let first = log.purged().map_or(0, |id| id.index);
    let last = log.last().map_or(0, |id| id.index);
    let applied = tables.applied();
    if applied < first || applied > last {
        let reason = format!(
            "the tables are at entry {applied}, but the log holds the entries after {first} up \
             to {last}"
        );
        return Err(lost(tables.id(), &reason));
    }

    let segments: BTreeSet<_> = node_log
        .segments()
        .iter()
        .map(|segment| segment.id)
        .collect();
    match tables.references().keys().find(|id| !segments.contains(id)) {
        Some(id) => Err(lost(
            tables.id(),
            &format!(
                "entries refer to segment {} of the log, which is missing",
                id.0
            ),
        )),
        None => Ok(()),
    }
}

/// Purges the log if a crash interrupted a snapshot installation before its purge. Such a log ends
/// before the tables, or holds entries that the snapshot replaced.
fn finish_install(tables: &GroupTables, log: &GroupLog) -> Result<(), Fault> {
    let floor = tables.handle().floor();
    let purged = log.purged().map_or(0, |id| id.index);
    if floor == 0 || floor != tables.applied() || purged >= floor {
        return Ok(());
    }

    let Some(position) = position::applied(tables)? else {
        return Ok(());
    };
    log.purge(crate::raft::codec::to_log(&position))
        .map_err(|error| Fault::new("purge the log up to a snapshot", error))
}

fn lost(group: GroupId, reason: &str) -> Fault {
    Fault::damage(
        &format!("group {group}"),
        format!("{reason}: data has been lost"),
    )
}

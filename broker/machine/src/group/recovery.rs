//! Stores a group's [`Recovery`] state: its last restore, and the *hold* that stops all expiry.

use millrace_model::admin::recovery::Recovery;
use millrace_model::base::row;
use millrace_model::{Fault, Tables, Timestamp};

use crate::storage::keys;

pub(crate) fn open(tables: &dyn Tables) -> Result<Recovery, Fault> {
    match tables.get(keys::RECOVERY)? {
        Some(value) => row::decode_json("the state of recovery", &value),
        None => Ok(Recovery::default()),
    }
}

pub(crate) fn write(tables: &mut dyn Tables, recovery: Recovery) {
    tables.put(keys::RECOVERY, row::encode_json(&recovery));
}

/// Records in a group's tables that they were restored at `at`. A hold continues.
///
/// # Errors
/// A [`Fault`] if the row cannot be read.
pub fn mark_restored(
    tables: &mut dyn Tables,
    backup_at: Option<Timestamp>,
    at: Timestamp,
    had_several_nodes: bool,
) -> Result<(), Fault> {
    let previous = open(tables)?;
    let recovery = Recovery {
        restored_at: Some(at),
        backup_at,
        was_replicated: previous.was_replicated || had_several_nodes,
        ..previous
    };
    write(tables, recovery);
    Ok(())
}

//! A log entry on which the state machine panics.

use std::panic::{AssertUnwindSafe, catch_unwind};

use millrace_machine::{Applied, Machine};
use millrace_model::{Fault, GroupId, Tables};
use serde::Serialize;

/// An entry that triggers a bug. Every replica stops at it, so replacing one does not help.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error(
    "group {group} has halted: applying log entry {index} panicked ({message}). Keep the data \
    directories of all nodes, and do not replace any node. `millrace backup --data DIR --to OUT` \
    saves everything before that entry; see \"Disaster recovery\" in the manual"
)]
pub struct BadEntry {
    /// The group whose log has the entry.
    pub group: GroupId,
    /// The index of the entry.
    pub index: u64,
    /// The message of the panic.
    pub message: String,
}

impl From<BadEntry> for Fault {
    fn from(entry: BadEntry) -> Self {
        Self::new("apply", entry)
    }
}

/// Applies an entry. After any error the machine is inconsistent, and must be dropped uncommitted.
pub(crate) fn apply(
    machine: &mut Machine<dyn Tables>,
    group: GroupId,
    index: u64,
    body: &[u8],
) -> Result<Result<Applied, Fault>, BadEntry> {
    catch_unwind(AssertUnwindSafe(|| machine.apply(index, body))).map_err(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or(panic.downcast_ref::<&str>().copied());
        let message = text
            .and_then(|text| text.lines().next())
            .unwrap_or("no message")
            .to_owned();
        BadEntry {
            group,
            index,
            message,
        }
    })
}

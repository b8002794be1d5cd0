//! Checks the data directory of a stopped node.

use std::ops::Bound;
use std::path::Path;

use millrace_machine::{Machine, MemoryTables};
use millrace_model::base::digest::Digest;
use millrace_model::{Fault, GroupId, Tables};
use millrace_store::log::{GroupLog, Log};
use millrace_store::spill;
use millrace_store::tables::TableHandle;
use openraft::EntryPayload;

use crate::membership::identity;
use crate::node;
use crate::options::ClusterOptions;
use crate::raft::bad_entry;
use crate::raft::codec;
use crate::raft::position;
use crate::raft::types::{Body, Entry};

/// Bytes of entries that are read at once.
const READ_BYTES: usize = 8 << 20;

/// The findings about one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// Index of the last entry of its log.
    pub last: u64,
    /// Number of rows in its tables, after applying the log up to `last`.
    pub rows: u64,
    /// Payloads that were moved out of the log, as of the tables on disk.
    pub payloads_outside: u64,
    /// Their bytes.
    pub bytes_outside: u64,
    /// Snapshots that a crash left incomplete, and that opening removed. They are not damage.
    pub leftovers: usize,
    /// Digest of its tables, after applying the log up to `last`.
    pub digest: Digest,
    /// Digest after replaying the whole log on empty tables; `None` if the log has been purged.
    pub replay: Option<Digest>,
    /// Descriptions of the violated invariants.
    pub violations: Vec<String>,
}

/// Whether a node runs on the data directory `dir`.
#[must_use]
pub fn is_in_use(dir: &Path) -> bool {
    Log::is_in_use(&dir.join("log"))
}

/// Opens the data directory, verifies every log record, applies the rest of the log to the tables
/// **in memory**, audits them, and compares them with a full replay. The only writes are those of
/// the normal recovery on opening.
///
/// # Errors
/// A [`Fault`] that says what is damaged, or that a node is running on the directory.
pub fn check(options: &ClusterOptions) -> Result<Vec<GroupReport>, Fault> {
    let stored = identity::stored(&options.dir, options.format_version_max)?;
    // `true`: fail on missing tables instead of creating them.
    let (log, tables) = node::open(options, true)?;
    let missing = || Fault::damage("open the data", "the file `identity` is missing");
    let dropped = stored.ok_or_else(missing)?.dropped;

    let groups = log.groups().into_iter();
    groups
        .filter(|group| {
            dropped
                .get(group)
                .is_none_or(|replica| replica.has_returned)
        })
        .map(|group| {
            let entries = log.group(group);
            let tables = tables.group(group)?;
            crate::group::check_whole(&tables, &log)?;

            let handle = tables.handle();
            let mut violations = audit_payloads(&log, &handle)?;
            let outside = handle.spilled_totals();
            let leftovers = tables.leftovers();

            let applied = position::applied(&tables)?.map(|position| position.index);
            let mut machine = Machine::open(group, tables)?;
            let last = replay(&mut machine, group, &entries, applied)?;
            let (digest, rows) = machine.digest()?;
            violations.extend(machine.audit()?);
            let replay = replay_all(group, &entries)?;

            Ok(GroupReport {
                group,
                last,
                rows,
                payloads_outside: outside.payloads,
                bytes_outside: outside.bytes,
                leftovers,
                digest,
                replay,
                violations,
            })
        })
        .collect()
}

/// The violated invariants of payloads and references, as of the tables on disk.
fn audit_payloads(log: &Log, tables: &TableHandle) -> Result<Vec<String>, Fault> {
    let snapshot = tables.snapshot(false)?;
    spill::audit(&snapshot, log, millrace_machine::references)
}

fn replay_all(group: GroupId, entries: &GroupLog) -> Result<Option<Digest>, Fault> {
    if entries.purged().is_some() {
        return Ok(None);
    }
    let mut machine = Machine::open(group, MemoryTables::default())?;
    replay(&mut machine, group, entries, None)?;
    Ok(Some(machine.digest()?.0))
}

/// Applies all entries after `applied`, and returns the last index.
fn replay(
    machine: &mut Machine<dyn Tables>,
    group: GroupId,
    entries: &GroupLog,
    applied: Option<u64>,
) -> Result<u64, Fault> {
    let mut last = applied.unwrap_or(0);
    for entry in entries_after(entries, applied) {
        let entry = entry?;
        last = entry.log_id.index;
        if let EntryPayload::Normal(Body(body)) = entry.payload {
            bad_entry::apply(machine, group, last, &body)??;
        }
    }
    Ok(last)
}

/// The entries after the index `last`, committed or not.
fn entries_after(
    log: &GroupLog,
    mut last: Option<u64>,
) -> impl Iterator<Item = Result<Entry, Fault>> {
    let mut records = Vec::new().into_iter();
    std::iter::from_fn(move || {
        if records.len() == 0 {
            let from = last.map_or(Bound::Unbounded, Bound::Excluded);
            match log.read((from, Bound::Unbounded), READ_BYTES) {
                Ok(read) => records = read.into_iter(),
                Err(error) => return Some(Err(Fault::new("read the log", error))),
            }
        }
        let record = records.next()?;
        last = Some(record.index);
        Some(codec::to_entry(record).map_err(|error| Fault::new("read the log", error)))
    })
}

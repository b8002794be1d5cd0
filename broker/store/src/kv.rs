//! The ordered key-value store that holds the tables: fjall, or under `cfg(simulation)` in-memory
//! maps that lose the same unsynced writes in a crash.

#[cfg(not(simulation))]
pub(crate) use fjall::{
    CompressionType, Database, Error, Guard, Iter, Keyspace, KeyspaceCreateOptions,
    KvSeparationOptions, OwnedWriteBatch, PersistMode, Readable, Result, Snapshot,
    UserValue as Value,
};

/// Returns the path and the checksum of each of a keyspace's sorted files.
#[cfg(not(simulation))]
pub(crate) fn sorted_files(keyspace: &Keyspace) -> Vec<(std::path::PathBuf, u128)> {
    let version = fjall::AbstractTree::current_version(&keyspace.tree);
    let tables = version.iter_tables();
    tables
        .map(|table| (table.path.to_path_buf(), table.checksum().into_u128()))
        .collect()
}

/// Returns the sequence number below which compactions drop replaced and deleted values. An open
/// snapshot holds it back, and only the rotation of a memtable advances it.
#[cfg(not(simulation))]
pub(crate) fn collectable_below(db: &Database) -> u64 {
    db.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
}

#[cfg(simulation)]
pub(crate) use crate::simulation::kv::*;

mod files;

pub(crate) use files::{Files, STALE_SHARE};

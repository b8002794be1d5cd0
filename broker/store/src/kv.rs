//! The ordered key-value store that holds the tables: fjall, or under `cfg(simulation)` in-memory
//! maps that lose the same unsynced writes in a crash.

#[cfg(not(simulation))]
pub(crate) use fjall::{
    CompressionType, Database, Error, Guard, Keyspace, KeyspaceCreateOptions, KvSeparationOptions,
    OwnedWriteBatch, PersistMode, Readable, Result, Snapshot, UserValue as Value,
};

#[cfg(simulation)]
pub(crate) use crate::simulation::kv::*;

mod files;

pub(crate) use files::{Files, STALE_SHARE};

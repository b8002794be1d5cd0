//! fjall's maintenance operations. They do nothing, because a simulated keyspace has no files.

use std::path::{Path, PathBuf};

use super::{Database, Keyspace, Result};

pub(crate) fn sorted_files(_: &Keyspace) -> Vec<(PathBuf, u128)> {
    Vec::new()
}

pub(crate) fn collectable_below(_: &Database) -> u64 {
    u64::MAX
}

impl Database {
    pub(crate) fn seqno(&self) -> u64 {
        0
    }
}

impl Keyspace {
    pub(crate) fn path(&self) -> &Path {
        Path::new("")
    }

    pub(crate) fn is_kv_separated(&self) -> bool {
        false
    }

    pub(crate) fn rotate_memtable_and_wait(&self) -> Result<()> {
        Ok(())
    }

    pub(crate) fn l0_table_count(&self) -> usize {
        0
    }

    pub(crate) fn sealed_memtable_count(&self) -> usize {
        0
    }

    pub(crate) fn major_compact(&self) -> Result<()> {
        Ok(())
    }

    pub(crate) fn rotate_memtable(&self) -> Result<bool> {
        Ok(false)
    }
}

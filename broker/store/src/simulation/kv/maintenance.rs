//! fjall's maintenance operations. They do nothing, because a simulated keyspace has no files.

use super::{Keyspace, Result};

impl Keyspace {
    pub(crate) fn is_kv_separated(&self) -> bool {
        false
    }

    pub(crate) fn rotate_memtable_and_wait(&self) -> Result<()> {
        Ok(())
    }

    pub(crate) fn major_compact(&self) -> Result<()> {
        Ok(())
    }

    pub(crate) fn rotate_memtable(&self) -> Result<bool> {
        Ok(false)
    }
}

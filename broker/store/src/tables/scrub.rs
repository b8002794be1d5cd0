//! The steps of a scrub that make fjall drop deleted rows and payloads. `spill::scrub` orders them.
//!
//! A compaction keeps every value that an open snapshot can read, even in its new files. So a scrub
//! takes a *mark*, which is a sequence number of fjall, and waits for the snapshots before it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use millrace_model::Fault;

use crate::kv::{self, Files as _};
use crate::tables::fjall_fault::fault;
use crate::tables::{TableHandle, journal, journal_repair, reclaim};

const CONTEXT: &str = "scrub the tables";

/// The folder of fjall's own keyspace, which has only the names and settings of the others.
const SETTINGS_FOLDER: &str = "0";

impl TableHandle {
    /// Returns a mark after everything that any group has written to fjall.
    pub(crate) fn mark(&self) -> Result<u64, Fault> {
        let (store, _) = self.upgrade()?;
        Ok(store.db.seqno())
    }

    /// Returns whether all snapshots from before `mark` are closed, in all groups. If so, fjall has
    /// deleted the files that were replaced before it.
    pub(crate) fn passes(&self, mark: u64) -> Result<bool, Fault> {
        let (store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        reclaim::flush(&store, &keyspaces)?;
        if kv::collectable_below(&store.db) < mark {
            return Ok(false);
        }

        // The last snapshot may have been closed only after that flush.
        reclaim::flush(&store, &keyspaces)?;
        Ok(true)
    }

    /// Returns whether a snapshot is being received.
    pub(crate) fn is_staging(&self) -> Result<bool, Fault> {
        let (_store, shared) = self.upgrade()?;
        Ok(shared.lock().staging)
    }

    /// Gets rid of all current journals, which the groups share.
    pub(crate) fn replace_journals(&self) -> Result<(), Fault> {
        let (store, _) = self.upgrade()?;
        let _one_at_a_time = store.journal_repair.lock();
        match journal::list(&store.dir).map_err(failed)?.last() {
            Some(newest) => journal_repair::delete_journals(&store, *newest),
            None => Ok(()),
        }
    }

    /// Returns about the size of the files that [`TableHandle::compact_rows`] writes, or those of
    /// [`TableHandle::compact_payloads`] if they are larger.
    pub(crate) fn compaction_bytes(&self) -> Result<u64, Fault> {
        let (_store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        let garbage = keyspaces.payloads.garbage();
        let payload_bytes = garbage.key_bytes + garbage.copied_bytes;
        Ok(keyspaces.rows.disk_space().max(payload_bytes))
    }

    /// Writes all live rows to new files. Returns false if it must be repeated after a flush.
    pub(crate) fn compact_rows(&self) -> Result<bool, Fault> {
        let (store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        // The file of a flush in progress would miss the compaction.
        if keyspaces.rows.sealed_memtable_count() > 0 {
            return Ok(false);
        }

        let compacted = keyspaces.rows.major_compact().map_err(fault(CONTEXT));
        compacted.map_err(|fault| self.record_row_damage(keyspaces.generation, fault))?;
        shared.lock().removed = 0;
        reclaim::flush(&store, &keyspaces)?;
        Ok(true)
    }

    /// Writes the keys of the live payloads to new files, and drops the files of values that an
    /// earlier compaction has found dead.
    pub(crate) fn compact_payloads(&self) -> Result<(), Fault> {
        let (store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        reclaim::flush(&store, &keyspaces)?;
        let live_keys = self.spilled_totals().payloads;
        reclaim::rewrite(&store, &keyspaces.payloads, live_keys)
    }

    /// Lists the files with rows and payloads of all groups, also those that are no longer used.
    pub(crate) fn data_files(&self) -> Result<Vec<PathBuf>, Fault> {
        let (store, _) = self.upgrade()?;
        let mut files = Vec::new();
        for keyspace in list(&store.dir.join("keyspaces"))? {
            if !keyspace.ends_with(SETTINGS_FOLDER) {
                files.extend(list(&keyspace.join("tables"))?);
                files.extend(list(&keyspace.join("blobs"))?);
            }
        }
        Ok(files)
    }

    /// Lists the files with the values of this group's spilled payloads.
    pub(crate) fn value_files(&self) -> Result<Vec<PathBuf>, Fault> {
        let (_store, shared) = self.upgrade()?;
        let payloads = shared.lock().keyspaces.payloads.clone();
        list(&payloads.path().join("blobs"))
    }

    /// Makes the deletion of files durable, in all groups.
    pub(crate) fn sync_folders(&self) -> Result<(), Fault> {
        let (store, _) = self.upgrade()?;
        let parent = store.dir.join("keyspaces");
        for keyspace in list(&parent)? {
            sync(&keyspace.join("tables"))?;
            sync(&keyspace.join("blobs"))?;
        }
        sync(&parent)?;
        sync(&store.dir)
    }
}

/// Lists a folder, which may be missing. Simulated tables have none.
fn list(folder: &Path) -> Result<Vec<PathBuf>, Fault> {
    if cfg!(simulation) {
        return Ok(Vec::new());
    }
    match fs::read_dir(folder) {
        Ok(entries) => entries
            .map(|entry| Ok(entry.map_err(failed)?.path()))
            .collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(failed(error)),
    }
}

/// Syncs a folder, which may be missing.
fn sync(folder: &Path) -> Result<(), Fault> {
    if cfg!(simulation) {
        return Ok(());
    }
    match File::open(folder) {
        Ok(opened) => opened.sync_all().map_err(failed),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(failed(error)),
    }
}

fn failed(error: io::Error) -> Fault {
    Fault::new(CONTEXT, error)
}

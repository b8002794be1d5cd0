//! Gives the space of deleted payloads and rows back to the file system, which fjall does by itself
//! only while more is written.
//!
//! That takes three steps. One compaction finds the dead values, the next replaces their files, and
//! a later flush deletes the replaced files.

use millrace_model::Fault;

use crate::kv::{Files as _, Keyspace};
use crate::tables::fjall_fault::fault;
use crate::tables::flusher::NO_PAYLOAD;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::store::StoreInner;
use crate::tables::{SpilledTotals, TableHandle, disk_reserve};

/// The minimum number of removed rows that is worth a compaction.
const COMPACTION_ROWS_MIN: u64 = 100_000;

/// The keys beyond those of live payloads that need not mean a deletion, because [`flush`] and the
/// flusher leave tombstones too.
const MARKER_KEYS_MAX: u64 = 8;

/// The free space that each step leaves. fjall never recovers from a flush that finds none.
const MARGIN_BYTES: u64 = 4 << 20;

impl TableHandle {
    /// Compacts the spilled payloads if more than `slack_bytes` of their files can be freed, and
    /// the rows if a quarter of them are tombstones. Blocks for up to several seconds, and returns
    /// whether anything was compacted.
    ///
    /// # Errors
    /// The disk lacks the space for the rewritten files, a write failed, or the tables are closed.
    pub fn compact(&self, slack_bytes: u64) -> Result<bool, Fault> {
        let (store, shared) = self.upgrade()?;
        // A compaction that meets damage would end all groups' tables.
        if self.row_damage().is_some() {
            return Ok(false);
        }

        let state = shared.lock();
        let keyspaces = state.keyspaces.clone();
        let removed_rows = state.removed;
        drop(state);

        let live = self.spilled_totals();
        let compacts_payloads = deleted_bytes(&keyspaces.payloads, live) > slack_bytes;
        if compacts_payloads {
            flush(&store, &keyspaces)?;
            for _pass in 0..2 {
                rewrite(&store, &keyspaces.payloads, live.payloads)?;
                flush(&store, &keyspaces)?;
            }
        }

        let stored_rows = keyspaces.rows.approximate_len() as u64;
        let compacts_rows = removed_rows >= COMPACTION_ROWS_MIN.max(stored_rows / 4);
        if compacts_rows {
            check_space(&store, store.options.memtable_bytes)?;
            let flushed = keyspaces.rows.rotate_memtable_and_wait();
            flushed.map_err(fault("compact tables"))?;

            // Each removal has left a tombstone and a dead row.
            let live_rows = stored_rows.saturating_sub(2 * removed_rows);
            rewrite(&store, &keyspaces.rows, live_rows)?;
            shared.lock().removed = 0;
            flush(&store, &keyspaces)?;
        }
        Ok(compacts_payloads || compacts_rows)
    }

    /// Deletes the files that compactions have replaced, also fjall's own. Returns whether all are
    /// gone: those that an open snapshot can read stay.
    ///
    /// # Errors
    /// The disk is full, a write failed, or the tables are closed.
    pub(crate) fn delete_replaced_files(&self) -> Result<bool, Fault> {
        let (store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        let has_replaced_files =
            || keyspaces.payloads.has_replaced_files() || keyspaces.rows.has_replaced_files();
        if !has_replaced_files() {
            return Ok(true);
        }
        if self.row_damage().is_some() {
            return Ok(false);
        }

        flush(&store, &keyspaces)?;
        Ok(!has_replaced_files())
    }
}

/// Estimates the bytes that a compaction of `payloads` would free. Includes the keys' overhead.
fn deleted_bytes(payloads: &Keyspace, live: SpilledTotals) -> u64 {
    let garbage = payloads.garbage();
    let has_dead_keys = payloads.approximate_len() as u64 > live.payloads + MARKER_KEYS_MAX;
    if !has_dead_keys {
        return garbage.removable_bytes;
    }
    let needed_bytes = live.bytes + garbage.staying_bytes;
    payloads.disk_space().saturating_sub(needed_bytes)
}

/// Runs one compaction of a keyspace with about `live_keys`, if its output fits on the disk.
pub(super) fn rewrite(
    store: &StoreInner,
    keyspace: &Keyspace,
    live_keys: u64,
) -> Result<(), Fault> {
    let garbage = keyspace.garbage();
    let stored_keys = (keyspace.approximate_len() as u64).max(1);
    let live_key_bytes = garbage.key_bytes.div_ceil(stored_keys) * live_keys.min(stored_keys);

    // Each copied value also has a header.
    let header_bytes = garbage.copied_bytes / 4;
    check_space(store, live_key_bytes + garbage.copied_bytes + header_bytes)?;
    keyspace.major_compact().map_err(fault("compact tables"))
}

/// Flushes the payloads' memtable. fjall then deletes the replaced files of all keyspaces, but
/// only if the memtable was not empty, and only those that were replaced before its last write.
pub(super) fn flush(store: &StoreInner, keyspaces: &Keyspaces) -> Result<(), Fault> {
    check_space(store, 0)?;
    let mut batch = store.db.batch();
    batch.remove(&keyspaces.payloads, NO_PAYLOAD);
    batch.commit().map_err(fault("compact tables"))?;

    let flushed = keyspaces.payloads.rotate_memtable_and_wait();
    flushed.map_err(fault("compact tables"))
}

fn check_space(store: &StoreInner, written_bytes: u64) -> Result<(), Fault> {
    let needed_bytes = written_bytes + MARGIN_BYTES;
    let free_bytes = disk_reserve::free_bytes(&store.dir)?;
    if free_bytes >= needed_bytes {
        return Ok(());
    }
    let lacking_mebibytes = (needed_bytes - free_bytes).div_ceil(1 << 20);
    let reason = format!("the disk needs {lacking_mebibytes} MiB more for a copy of the live data");
    Err(Fault::new("compact tables", reason))
}

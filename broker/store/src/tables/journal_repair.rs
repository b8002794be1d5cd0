//! Makes fjall delete a journal while the tables are open, for a repair or a scrub.
//!
//! Only a start reads a journal, so its rows are still intact in fjall's memory. fjall deletes a
//! journal once it is full and all its rows are in sorted files.

use millrace_model::Fault;

use crate::kv::{Keyspace, KeyspaceCreateOptions};
use crate::tables::fjall_fault::fault;
use crate::tables::flusher::NO_PAYLOAD;
use crate::tables::store::StoreInner;
use crate::tables::{TableHandle, disk_reserve, journal};

const CONTEXT: &str = "replace the journal of the tables";

/// The keyspace whose writes fill the journal. A crash leaves it to the next repair or scrub.
const FILLER: &str = "filler";

/// Eight of these writes fill an empty journal.
const FILLER_BYTES: usize = 8 << 20;
const FILLER_WRITES: usize = 8;
pub(crate) const FILL_BYTES: usize = FILLER_WRITES * FILLER_BYTES;

impl TableHandle {
    /// Gets rid of the journal that [`TableHandle::journal_damage`] names, if any. Blocks.
    ///
    /// # Errors
    /// The disk is full, a write failed, or fjall still needs the journal. A retry may succeed.
    pub fn repair_journal(&self) -> Result<(), Fault> {
        let (store, _) = self.upgrade()?;
        let _one_at_a_time = store.journal_repair.lock();
        let Some(place) = *store.damaged_journal.lock() else {
            return Ok(());
        };

        delete_journals(&store, place.journal)?;
        *store.damaged_journal.lock() = None;
        Ok(())
    }
}

/// Gets rid of the journals up to `last`. The caller must hold `journal_repair`.
pub(super) fn delete_journals(store: &StoreInner, last: u64) -> Result<(), Fault> {
    // Flush first: a start cuts off damage in the newest journal, but refuses it in another.
    flush_memtables(store)?;
    fill(store, last)?;
    flush_memtables(store)?;

    if journal::path(&store.dir, last).exists() {
        return Err(Fault::new(CONTEXT, "it is still in use"));
    }
    Ok(())
}

/// Writes the rows in fjall's memory to sorted files.
fn flush_memtables(store: &StoreInner) -> Result<(), Fault> {
    let groups = store.control.lock().groups.clone();
    for shared in groups {
        let state = shared.lock();
        // A flush can start a compaction, which must not meet a damaged file.
        if state.damage.is_some() || state.fault.is_some() {
            let reason = format!("the rows of group {} must be restored first", shared.id);
            return Err(Fault::new(CONTEXT, reason));
        }
        let keyspaces = state.keyspaces.clone();
        drop(state);

        let memtable_bytes = usize::try_from(store.options.memtable_bytes).unwrap_or(usize::MAX);
        require_space(store, memtable_bytes)?;
        keyspaces
            .rows
            .rotate_memtable_and_wait()
            .map_err(fault(CONTEXT))?;

        // The flusher's `release_journals` explains the tombstone.
        let mut batch = store.db.batch();
        batch.remove(&keyspaces.payloads, NO_PAYLOAD);
        batch.commit().map_err(fault(CONTEXT))?;
        keyspaces
            .payloads
            .rotate_memtable_and_wait()
            .map_err(fault(CONTEXT))?;
    }
    Ok(())
}

/// Makes fjall begin a journal after `last`, unless it has one.
fn fill(store: &StoreInner, last: u64) -> Result<(), Fault> {
    let is_newest = || {
        let journals = journal::list(&store.dir).map_err(|error| Fault::new(CONTEXT, error))?;
        Ok::<_, Fault>(journals.last() == Some(&last))
    };
    if is_newest()? {
        require_space(store, FILL_BYTES)?;
    }

    let filler = store.db.keyspace(FILLER, KeyspaceCreateOptions::default);
    let filler = filler.map_err(fault(CONTEXT))?;
    for _ in 0..FILLER_WRITES {
        if !is_newest()? {
            break;
        }
        write_filler(store, &filler).map_err(fault(CONTEXT))?;
    }
    store.delete(filler)
}

/// fjall checks the size of its journal at each flush.
fn write_filler(store: &StoreInner, filler: &Keyspace) -> crate::kv::Result<()> {
    let mut batch = store.db.batch();
    batch.insert(filler, FILLER.as_bytes(), vec![0; FILLER_BYTES]);
    batch.commit()?;
    filler.rotate_memtable_and_wait()
}

fn require_space(store: &StoreInner, bytes: usize) -> Result<(), Fault> {
    if disk_reserve::has_space(&store.dir, bytes)? {
        return Ok(());
    }
    Err(Fault::disk_full(CONTEXT, "the disk is full"))
}

//! Removes the orphaned payloads and counts that an interrupted spill left behind.

use crate::kv::{Guard, PersistMode};
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::tables::fjall_fault::fault;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::rows;
use crate::tables::spilled::SpillState;
use crate::tables::store::StoreInner;

/// The number of removals per batch.
const BATCH_ROWS: usize = 1_024;

/// Removes the counts of payloads that are still counted in a segment, and stored payloads that
/// have no count. Does nothing unless a spill was interrupted.
pub(crate) fn sweep(
    store: &StoreInner,
    group: GroupId,
    keyspaces: &Keyspaces,
    spilled: &mut SpillState,
) -> Result<(), Fault> {
    if !spilled.copying {
        return Ok(());
    }
    let segment_of = |index| store.options.segments.segment_of(group, index);
    let uncounted = keyspaces.rows.prefix(rows::PAYLOADS).map(count_key);
    let uncounted = uncounted.filter(|found| match found {
        Ok(payload) => !spilled.is_spilled(payload.index, segment_of(payload.index)),
        Err(_) => true,
    });
    let counts = remove(store, keyspaces, uncounted, true)?;
    let stored = keyspaces.payloads.iter().map(payload_key);
    let unreferred = stored.filter_map(|found| match found {
        Ok(payload) => match keyspaces
            .rows
            .contains_key(rows::payload_count_key(payload))
        {
            Ok(true) => None,
            Ok(false) => Some(Ok(payload)),
            Err(error) => Some(Err(fault("find orphaned payloads")(error))),
        },
        Err(fault) => Some(Err(fault)),
    });
    let bytes = remove(store, keyspaces, unreferred, false)?;
    spilled.copying = false;
    let mut batch = store.db.batch().durability(Some(PersistMode::SyncAll));
    batch.insert(&keyspaces.rows, rows::SPILLED, spilled.encode());
    batch.commit().map_err(fault("remove orphaned payloads"))?;
    tracing::info!(
        %group, counts, payloads = bytes,
        "removed data left by an interrupted move out of the log"
    );
    Ok(())
}

/// Parses the key of a payload's count row.
pub(crate) fn count_key(guard: Guard) -> Result<PayloadRef, Fault> {
    let key = guard.key().map_err(fault("read the counts of payloads"))?;
    let payload = key
        .strip_prefix(rows::PAYLOADS)
        .and_then(rows::read_payload_key);
    payload.ok_or_else(|| Fault::new("read the counts of payloads", "a key has a wrong length"))
}

/// Parses the key of a stored payload.
pub(crate) fn payload_key(guard: Guard) -> Result<PayloadRef, Fault> {
    let key = guard.key().map_err(fault("read the keys of payloads"))?;
    let bad = || Fault::new("read the keys of payloads", "a key has a wrong length");
    rows::read_payload_key(&key).ok_or_else(bad)
}

/// Removes the stored `payloads` and, if `counted` is set, their counts. Returns their number.
pub(crate) fn remove(
    store: &StoreInner,
    keyspaces: &Keyspaces,
    payloads: impl Iterator<Item = Result<PayloadRef, Fault>>,
    counted: bool,
) -> Result<u64, Fault> {
    let (mut removed, mut batch) = (0, store.db.batch());
    for payload in payloads {
        let payload = payload?;
        if counted {
            batch.remove(&keyspaces.rows, rows::payload_count_key(payload));
        }
        batch.remove(&keyspaces.payloads, rows::payload_key(payload));
        removed += 1;
        if batch.len() >= BATCH_ROWS {
            let full = std::mem::replace(&mut batch, store.db.batch());
            full.commit().map_err(fault("remove orphaned payloads"))?;
        }
    }
    batch.commit().map_err(fault("remove orphaned payloads"))?;
    Ok(removed)
}

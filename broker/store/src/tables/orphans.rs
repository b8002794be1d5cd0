//! Cleans up after an interrupted *spill*, which copies payloads from the log into the tables. The
//! copies and their reference counts are *orphans* if the spill did not take effect.

use crate::kv::{Guard, Keyspace, PersistMode};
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
    // Both filters keep read errors, so that `remove` returns them.
    let counted_payloads = keyspaces.rows.prefix(rows::PAYLOADS).map(count_key);
    let still_in_log = counted_payloads.filter(|payload| match payload {
        Ok(payload) => !spilled.is_spilled(payload.index, segment_of(payload.index)),
        Err(_) => true,
    });
    let removed_counts = remove(store, keyspaces, still_in_log, true)?;
    let removed_payloads = remove_uncounted(store, keyspaces, stored(keyspaces))?;

    spilled.copying = false;
    let mut batch = store.db.batch().durability(Some(PersistMode::SyncAll));
    batch.insert(&keyspaces.rows, rows::SPILLED, spilled.encode());
    batch.commit().map_err(fault("remove orphaned payloads"))?;
    tracing::info!(
        %group, counts = removed_counts, payloads = removed_payloads,
        "removed data left by an interrupted move out of the log"
    );
    Ok(())
}

/// Returns the payloads that are stored when the first of them is read, not when it is called.
pub(crate) fn stored(keyspaces: &Keyspaces) -> impl Iterator<Item = Result<PayloadRef, Fault>> {
    std::iter::once(&keyspaces.payloads)
        .flat_map(Keyspace::iter)
        .map(payload_key)
}

/// Returns those of the ordered `payloads` that have no count when the first of them is read.
pub(crate) fn uncounted_among<'a>(
    keyspaces: &'a Keyspaces,
    payloads: &'a [PayloadRef],
) -> impl Iterator<Item = Result<PayloadRef, Fault>> + 'a {
    let ends = payloads.first().zip(payloads.last());
    ends.into_iter().flat_map(|(first, last)| {
        let keys = rows::payload_count_key(*first)..=rows::payload_count_key(*last);
        let counted = keyspaces.rows.range(keys).map(count_key);
        match counted.collect::<Result<Vec<_>, _>>() {
            Ok(counted) => {
                let is_uncounted = |payload: &&PayloadRef| counted.binary_search(payload).is_err();
                Vec::from_iter(payloads.iter().filter(is_uncounted).copied().map(Ok))
            }
            Err(fault) => vec![Err(fault)],
        }
    })
}

/// Removes those of the stored `payloads` that have no count. Returns their number.
pub(crate) fn remove_uncounted(
    store: &StoreInner,
    keyspaces: &Keyspaces,
    payloads: impl Iterator<Item = Result<PayloadRef, Fault>>,
) -> Result<u64, Fault> {
    let without_count =
        payloads.filter_map(|payload| uncounted_payload(keyspaces, payload).transpose());
    remove(store, keyspaces, without_count, false)
}

/// Returns `payload`, unless it has a reference count.
fn uncounted_payload(
    keyspaces: &Keyspaces,
    payload: Result<PayloadRef, Fault>,
) -> Result<Option<PayloadRef>, Fault> {
    let payload = payload?;
    let key = rows::payload_count_key(payload);
    let lookup = keyspaces.rows.contains_key(key);
    let has_count = lookup.map_err(fault("find orphaned payloads"))?;
    Ok((!has_count).then_some(payload))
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
    let malformed = || Fault::new("read the keys of payloads", "a key has a wrong length");
    rows::read_payload_key(&key).ok_or_else(malformed)
}

/// Removes the stored `payloads` and, if `with_counts` is set, their counts. Returns their number.
pub(crate) fn remove(
    store: &StoreInner,
    keyspaces: &Keyspaces,
    payloads: impl Iterator<Item = Result<PayloadRef, Fault>>,
    with_counts: bool,
) -> Result<u64, Fault> {
    let mut removed_count = 0;
    let mut batch = store.db.batch();
    for payload in payloads {
        let payload = payload?;
        if with_counts {
            batch.remove(&keyspaces.rows, rows::payload_count_key(payload));
        }
        batch.remove(&keyspaces.payloads, rows::payload_key(payload));
        removed_count += 1;
        if batch.len() >= BATCH_ROWS {
            batch.commit().map_err(fault("remove orphaned payloads"))?;
            batch = store.db.batch();
        }
    }
    batch.commit().map_err(fault("remove orphaned payloads"))?;
    Ok(removed_count)
}

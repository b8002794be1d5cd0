//! Updates the reference counts of payloads when a batch commits.
//!
//! The payloads in one log segment share a count. A *spilled* payload, which was moved from the log
//! into the tables, has a count of its own.

use std::collections::BTreeMap;

use millrace_model::{Fault, GroupId, PayloadRef};

use crate::tables::counts::Change;
use crate::tables::fjall_fault::fault;
use crate::tables::key::Key;
use crate::tables::rows;
use crate::tables::state::State;
use crate::tables::store::StoreInner;

/// Drains `references` into the counts, as part of commit number `seq`. The changes for each
/// segment or spilled payload are summed first, so that no count drops to zero within a batch.
///
/// # Errors
/// A count would become negative, a payload is neither in a segment nor spilled, or a row cannot be
/// read.
pub(crate) fn update_counts(
    store: &StoreInner,
    group: GroupId,
    state: &mut State,
    references: &mut Vec<(PayloadRef, i64)>,
    seq: u64,
) -> Result<(), Fault> {
    if !store.options.counts_references {
        references.clear();
    }

    let mut segment_changes = BTreeMap::new();
    let mut spilled_changes = BTreeMap::new();
    // Consecutive references usually share an entry, so the last lookup is cached.
    let mut last_index = None;
    let mut segment = None;
    for (payload, change) in references.drain(..) {
        if last_index != Some(payload.index) {
            last_index = Some(payload.index);
            segment = store.options.segments.segment_of(group, payload.index);
            if state.spilled.is_spilled(payload.index, segment) {
                segment = None;
            }
        }

        let Some(segment) = segment else {
            *spilled_changes.entry(payload).or_default() += change;
            continue;
        };
        let sum: &mut Change = segment_changes.entry(segment).or_default();
        sum.references += change;
        sum.bytes += change * i64::from(payload.len);
        // A spill in progress has counted the references earlier, and must catch up on changes.
        if let Some(tracker) = &mut state.move_tracker
            && tracker.segments.contains(&segment)
        {
            tracker.record(seq, payload, change);
        }
    }

    for (segment, change) in segment_changes {
        state.counts.change(segment, change, seq)?;
    }
    for (payload, change) in spilled_changes {
        change_spilled_count(state, payload, change)?;
    }
    Ok(())
}

/// Changes the count of a spilled payload. The last release removes the count's row.
fn change_spilled_count(state: &mut State, payload: PayloadRef, change: i64) -> Result<(), Fault> {
    if change == 0 {
        return Ok(());
    }

    let key_bytes = rows::payload_count_key(payload);
    let key = Key::new(&key_bytes);
    let stored_value = match state.in_memory(&key) {
        Some(value) => value.cloned(),
        None => {
            let lookup = state.keyspaces.rows.get(&key_bytes);
            let value = lookup.map_err(fault("count references"))?;
            value.map(|value| value.to_vec())
        }
    };

    let count_fault = |reason: &str| {
        let PayloadRef { index, offset, .. } = payload;
        let reason =
            format!("no segment holds entry {index}, and for the payload at {offset} {reason}");
        Fault::new("count references", reason)
    };
    let Some(stored_value) = stored_value else {
        return Err(count_fault("there is no count outside the log"));
    };
    let Some(old_count) = rows::read_number(&stored_value) else {
        return Err(count_fault("the count is damaged"));
    };
    let Some(new_count) = old_count.checked_add_signed(change) else {
        return Err(count_fault("more references were released than existed"));
    };

    match new_count {
        0 => {
            state.active.remove(key);
            state.spilled.payloads = state.spilled.payloads.saturating_sub(1);
            state.spilled.bytes = state.spilled.bytes.saturating_sub(payload.len.into());
            state.spilled_changed = true;
        }
        count => state.active.put(key, rows::number(count)),
    }
    Ok(())
}

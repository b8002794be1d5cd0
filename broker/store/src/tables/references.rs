//! Applies a batch's changes of references to the counts of segments and of spilled payloads.

use std::collections::BTreeMap;

use millrace_model::{Fault, GroupId, PayloadRef};

use crate::log::SegmentId;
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
pub(crate) fn settle(
    store: &StoreInner,
    group: GroupId,
    state: &mut State,
    references: &mut Vec<(PayloadRef, i64)>,
    seq: u64,
) -> Result<(), Fault> {
    if !store.options.counts_references {
        references.clear();
    }
    let (mut segment_changes, mut spilled_changes) = (BTreeMap::new(), BTreeMap::new());
    // Consecutive references usually share an entry, so the last lookup is cached.
    let (mut last_index, mut segment) = (None, None);
    for (payload, change) in references.drain(..) {
        if last_index.replace(payload.index) != Some(payload.index) {
            segment = counted_segment(store, group, state, payload);
        }
        match segment {
            Some(segment) => {
                let sum: &mut Change = segment_changes.entry(segment).or_default();
                sum.references += change;
                sum.bytes += change * i64::from(payload.len);
                track(state, segment, seq, payload, change);
            }
            None => *spilled_changes.entry(payload).or_default() += change,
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

/// Returns the segment whose count includes `payload`, or `None` if the payload is spilled.
fn counted_segment(
    store: &StoreInner,
    group: GroupId,
    state: &State,
    payload: PayloadRef,
) -> Option<SegmentId> {
    let segment = store.options.segments.segment_of(group, payload.index);
    segment.filter(|_| !state.spilled.is_spilled(payload.index, segment))
}

fn track(state: &mut State, segment: SegmentId, seq: u64, payload: PayloadRef, change: i64) {
    if let Some(move_tracker) = &mut state.move_tracker
        && move_tracker.segments.contains(&segment)
    {
        move_tracker.record(seq, payload, change);
    }
}

/// Changes the count of a spilled payload. The last release removes the count's row.
pub(crate) fn change_spilled_count(
    state: &mut State,
    payload: PayloadRef,
    change: i64,
) -> Result<(), Fault> {
    if change == 0 {
        return Ok(());
    }
    let row = rows::payload_count_key(payload);
    let key = Key::new(&row);
    let count = match state.in_memory(&key) {
        Some(value) => value.cloned(),
        None => {
            let value = state.keyspaces.rows.get(&row);
            value
                .map_err(fault("count references"))?
                .map(|value| value.to_vec())
        }
    };
    let bad = |reason: &str| {
        let PayloadRef { index, offset, .. } = payload;
        let reason =
            format!("no segment holds entry {index}, and for the payload at {offset} {reason}");
        Fault::new("count references", reason)
    };
    let count = count.ok_or_else(|| bad("there is no count outside the log"))?;
    let count = rows::read_number(&count).ok_or_else(|| bad("the count is damaged"))?;
    let count = count.checked_add_signed(change);
    match count.ok_or_else(|| bad("more references were released than existed"))? {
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

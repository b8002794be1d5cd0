//! Counts the references from rows to payloads, with bounded memory.

use std::collections::BTreeMap;

use millrace_model::tables::Row;
use millrace_model::{Fault, PayloadRef};

use crate::tables::TableSnapshot;

/// Calls `each` for every payload that a row refers to. The caller supplies it, because only the
/// state machine can decode its rows.
pub type ReferencesOf =
    fn(key: &[u8], value: &[u8], each: &mut dyn FnMut(PayloadRef)) -> Result<(), Fault>;

/// Returns the first `max` referenced payloads after `after` that `is_wanted` accepts, with their
/// reference counts. Reads every row, so a caller that needs more payloads makes several passes.
///
/// # Errors
/// A row cannot be read.
pub(crate) fn window(
    snapshot: &TableSnapshot,
    references: ReferencesOf,
    after: Option<PayloadRef>,
    max: usize,
    is_wanted: impl Fn(PayloadRef) -> bool,
) -> Result<BTreeMap<PayloadRef, u64>, Fault> {
    count_references(snapshot.rows(), references, after, max, is_wanted)
}

/// As [`window`], for some of the rows.
pub(crate) fn count_references(
    rows: impl Iterator<Item = Result<Row, Fault>>,
    references: ReferencesOf,
    after: Option<PayloadRef>,
    max: usize,
    is_wanted: impl Fn(PayloadRef) -> bool,
) -> Result<BTreeMap<PayloadRef, u64>, Fault> {
    let mut counts: BTreeMap<PayloadRef, u64> = BTreeMap::new();
    // Payloads from this one on were evicted from `counts`. They must stay out, or their counts
    // would be partial.
    let mut end: Option<PayloadRef> = None;
    for row in rows {
        let (key, value) = row?;
        references(&key, &value, &mut |location| {
            let is_after = after.is_none_or(|after| after < location);
            let is_within = is_after && end.is_none_or(|end| location < end);
            if !is_within || !is_wanted(location) {
                return;
            }
            *counts.entry(location).or_default() += 1;
            if counts.len() > max {
                end = counts.pop_last().map(|(location, _)| location);
            }
        })?;
    }
    Ok(counts)
}

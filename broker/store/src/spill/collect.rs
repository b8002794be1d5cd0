//! Which payloads rows refer to, and how often: within bounds of memory.

use std::collections::BTreeMap;

use millrace_model::{Fault, PayloadRef};

use crate::tables::TableSnapshot;

/// Calls its last argument with every payload that a row refers to: the rows are a machine's, and
/// only it can read them.
pub type ReferencesOf =
    fn(key: &[u8], value: &[u8], each: &mut dyn FnMut(PayloadRef)) -> Result<(), Fault>;

/// The first payloads after `after`, `max` of them at most, that the rows of `snapshot` refer to
/// and that `wanted` takes, with their number of references. Reads every row: with more payloads
/// than `max` it takes several passes.
///
/// # Errors
/// A row cannot be read.
pub(crate) fn window(
    snapshot: &TableSnapshot,
    references: ReferencesOf,
    after: Option<PayloadRef>,
    max: usize,
    wanted: impl Fn(PayloadRef) -> bool,
) -> Result<BTreeMap<PayloadRef, u64>, Fault> {
    let mut found: BTreeMap<PayloadRef, u64> = BTreeMap::new();
    // Payloads from this one on were evicted from `found`. They must stay out, or their counts
    // would be partial.
    let mut end: Option<PayloadRef> = None;
    for row in snapshot.rows() {
        let (key, value) = row?;
        references(&key, &value, &mut |place| {
            let is_behind = after.is_none_or(|after| after < place);
            let is_within = is_behind && end.is_none_or(|end| place < end);
            if !is_within || !wanted(place) {
                return;
            }
            *found.entry(place).or_default() += 1;
            if found.len() > max {
                end = found.pop_last().map(|(place, _)| place);
            }
        })?;
    }
    Ok(found)
}

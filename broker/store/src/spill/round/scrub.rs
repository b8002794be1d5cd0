//! The two moves of a scrub: a retired segment's payloads into the tables, and spilled payloads
//! into new files. Each takes bounded time and memory, whatever the size of the group.

use std::collections::BTreeSet;

use millrace_model::{Fault, PayloadRef};

use super::{Round, failed, segment_of};
use crate::log::{Log, SegmentId};
use crate::spill::ReferencesOf;
use crate::spill::collect::count_references;
use crate::spill::row_map::RowMap;
use crate::tables::{SpilledTotals, TableHandle, orphans};

/// A slice of spilled payloads ends after this many bytes, which it holds in memory.
pub(crate) const SLICE_BYTES: u64 = if cfg!(any(test, simulation)) {
    16 << 10
} else {
    16 << 20
};

/// The same for tiny payloads.
const SLICE_PAYLOADS_MAX: usize = 128 << 10;

/// Spills the payloads that a group has in `segment`.
pub(crate) fn empty_segment(
    log: &Log,
    tables: &TableHandle,
    segment: SegmentId,
    references: ReferencesOf,
    row_map: &mut RowMap,
) -> Result<SpilledTotals, Fault> {
    let mut round = Round::begin(tables, log.group(tables.id()), BTreeSet::from([segment]))?;
    if !round.collect_mapped(segment, references, row_map)? {
        // If even a new map misses references, the counts are wrong, and the move refuses to switch.
        *row_map = RowMap::build(round.view()?, references)?;
        round.collect_mapped(segment, references, row_map)?;
    }

    // A copy that fails halfway would leave its files behind. The read has started a repair.
    if !round.unreadable_in_log().is_empty() {
        return Err(failed("a segment is damaged"));
    }
    let log_segments = log.segments().iter().map(|live| live.id).collect();
    round.move_out(&[segment], &log_segments)
}

/// Writes the next slice of a group's spilled payloads beyond `after` to new files. Returns its last
/// payload, or `None` if none is left.
pub(crate) fn rewrite_slice(
    log: &Log,
    tables: &TableHandle,
    after: Option<PayloadRef>,
) -> Result<Option<PayloadRef>, Fault> {
    let round = Round::begin(tables, log.group(tables.id()), BTreeSet::new())?;
    let locations = round.next_slice(after)?;
    if locations.is_empty() {
        return Ok(None);
    }

    let payloads = round.view()?.payloads(&locations);
    let payloads = payloads.map_err(|fault| tables.record_payload_damage(fault))?;

    let copies = locations.iter().copied().zip(payloads).map(Ok);
    let suspects = orphans::uncounted_among(round.view()?.keyspaces(), &locations);
    round.replace_spilled(copies, suspects)?;
    Ok(locations.last().copied())
}

impl Round {
    /// Step 2 for one segment, from the rows that `row_map` names. Returns whether they hold all
    /// references to it.
    fn collect_mapped(
        &mut self,
        segment: SegmentId,
        references: ReferencesOf,
        row_map: &RowMap,
    ) -> Result<bool, Fault> {
        let view = self.view()?;
        let expected = view.live()?.get(&segment).map_or(0, |refs| refs.references);
        let (Some(first), Some(last)) = (self.runs.first(), self.runs.last()) else {
            return Ok(expected == 0);
        };

        let rows = row_map.rows(view, first.first..=last.last);
        let is_wanted = |location| segment_of(&self.runs, location).is_some();
        // The size of one segment bounds the number of payloads.
        self.payloads = count_references(rows, references, None, usize::MAX, is_wanted)?;
        Ok(self.payloads.values().sum::<u64>() == expected)
    }

    fn next_slice(&self, after: Option<PayloadRef>) -> Result<Vec<PayloadRef>, Fault> {
        let mut locations = Vec::new();
        let mut bytes = 0;
        for row in self.view()?.counted_after(after).take(SLICE_PAYLOADS_MAX) {
            let (location, _) = row?;
            locations.push(location);
            bytes += u64::from(location.len);
            if bytes >= SLICE_BYTES {
                break;
            }
        }
        Ok(locations)
    }
}

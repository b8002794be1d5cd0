//! Tracks key ranges that are known to be empty.
//!
//! A store keeps a tombstone for each removed row until it compacts, and a scan steps over all
//! tombstones in its range. Repeated scans of a range with high churn would get slower each time,
//! so they skip the known gaps.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use millrace_model::tables::Row;
use millrace_model::{Fault, Tables};

use super::scan::after;

/// The maximum number of gaps. Beyond it, the least recently scanned half is dropped.
const GAPS_MAX: usize = 8_192;

const NEVER_SCANNED: u64 = 0;

/// A cache of empty key ranges. A scan returns the same rows without it.
///
/// Invariants: no row is in a gap, so the owner must report each write with [`Gaps::note_written`].
/// Gaps neither overlap nor touch.
#[derive(Debug, Default)]
pub(crate) struct Gaps(
    // Queries learn gaps too, and they only have a shared reference to the machine.
    RefCell<GapMap>,
);

#[derive(Debug, Default)]
struct GapMap {
    by_start: BTreeMap<Vec<u8>, Gap>,
    /// Counts the scans, to number them.
    scans: u64,
}

#[derive(Debug)]
struct Gap {
    /// The first key after the gap.
    end: Vec<u8>,
    /// The number of the last scan that crossed the gap, or [`NEVER_SCANNED`].
    scan: u64,
}

impl Gaps {
    /// Scans like [`Tables::scan`]. Records the gaps before the first row and after the last, and
    /// widens each gap that it crosses up to the rows around it.
    pub(crate) fn scan(
        &self,
        tables: &dyn Tables,
        from: &[u8],
        until: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut map = self.0.borrow_mut();
        map.scans += 1;
        let scan = map.scans;

        let mut rows: Vec<Row> = Vec::new();
        let mut position = from.to_vec();
        while rows.len() < limit {
            let empty_from = match rows.last() {
                Some((key, _)) => after(key),
                None => from.to_vec(),
            };

            // Jump over a known gap.
            if let Some((_, gap)) = map.containing(&position) {
                position.clone_from(&gap.end);
            }
            if position.as_slice() >= until {
                map.add(empty_from, until.to_vec(), scan);
                break;
            }

            // Read up to the next gap.
            let next_gap = map.next_start(&position);
            let stop = next_gap.map_or(until, |start| start.min(until)).to_vec();
            let page = tables.scan(&position, &stop, limit - rows.len())?;
            if let Some((first, _)) = page.first() {
                map.add(empty_from, first.clone(), scan);
            }
            rows.extend(page);
            position = stop;
        }
        Ok(rows)
    }

    /// Splits the gap that contains `key`, if there is one.
    pub(crate) fn note_written(&mut self, key: &[u8]) {
        let map = self.0.get_mut();
        let start = map.containing(key).map(|(start, _)| start.clone());
        if let Some((start, gap)) = start.and_then(|start| map.by_start.remove_entry(&start)) {
            map.add(start, key.to_vec(), gap.scan);
            map.add(after(key), gap.end, NEVER_SCANNED);
        }
    }

    pub(crate) fn note_removed(&mut self, key: &[u8]) {
        let map = self.0.get_mut();
        map.add(key.to_vec(), after(key), NEVER_SCANNED);
    }
}

impl GapMap {
    /// Returns the gap that contains a key, with its start.
    fn containing(&self, key: &[u8]) -> Option<(&Vec<u8>, &Gap)> {
        let mut earlier_gaps = self.by_start.range::<[u8], _>((Unbounded, Included(key)));
        let last = earlier_gaps.next_back();
        last.filter(|(_, gap)| key < gap.end.as_slice())
    }

    /// Returns the start of the first gap after a key.
    fn next_start(&self, key: &[u8]) -> Option<&[u8]> {
        let mut later_gaps = self.by_start.range::<[u8], _>((Excluded(key), Unbounded));
        later_gaps.next().map(|(start, _)| start.as_slice())
    }

    /// Adds a gap, and merges it with those that it overlaps or touches.
    fn add(&mut self, mut start: Vec<u8>, mut end: Vec<u8>, mut scan: u64) {
        if start >= end {
            return;
        }
        while let Some((other_start, gap)) = self.take_touching(&start, &end) {
            start = start.min(other_start);
            end = end.max(gap.end);
            scan = scan.max(gap.scan);
        }
        self.by_start.insert(start, Gap { end, scan });
        if self.by_start.len() > GAPS_MAX {
            let mut scans: Vec<_> = self.by_start.values().map(|gap| gap.scan).collect();
            let (_, &mut median, _) = scans.select_nth_unstable(GAPS_MAX / 2);
            self.by_start.retain(|_, gap| gap.scan > median);
        }
    }

    /// Removes and returns the last gap that overlaps or touches `start..end`, with its start.
    fn take_touching(&mut self, start: &[u8], end: &[u8]) -> Option<(Vec<u8>, Gap)> {
        let mut earlier_gaps = self.by_start.range::<[u8], _>((Unbounded, Included(end)));
        let last = earlier_gaps.next_back();
        let (other_start, _) = last.filter(|(_, gap)| gap.end.as_slice() >= start)?;
        let other_start = other_start.clone();
        self.by_start.remove_entry(&other_start)
    }
}

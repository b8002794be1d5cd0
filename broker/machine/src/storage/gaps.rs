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
    scans: u64,
}

#[derive(Debug)]
struct Gap {
    /// The first key after the gap.
    end: Vec<u8>,
    /// The number of the last scan that crossed it; 0 if none has.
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
        let mut at = from.to_vec();
        while rows.len() < limit {
            let empty_from = rows.last().map_or_else(|| from.to_vec(), |it| after(&it.0));
            if let Some((_, gap)) = map.containing(&at) {
                at.clone_from(&gap.end);
            }
            if at.as_slice() >= until {
                map.add(empty_from, until.to_vec(), scan);
                break;
            }
            let stop = map.next_start(&at).map_or(until, |next| next.min(until));
            let stop = stop.to_vec();
            let found = tables.scan(&at, &stop, limit - rows.len())?;
            if let Some((first, _)) = found.first() {
                map.add(empty_from, first.clone(), scan);
            }
            rows.extend(found);
            at = stop;
        }
        Ok(rows)
    }

    pub(crate) fn note_written(&mut self, key: &[u8]) {
        let map = self.0.get_mut();
        let start = map.containing(key).map(|(start, _)| start.clone());
        if let Some((start, gap)) = start.and_then(|start| map.by_start.remove_entry(&start)) {
            map.add(start, key.to_vec(), gap.scan);
            map.add(after(key), gap.end, 0);
        }
    }

    pub(crate) fn note_removed(&mut self, key: &[u8]) {
        self.0.get_mut().add(key.to_vec(), after(key), 0);
    }
}

impl GapMap {
    /// Returns the gap that contains a key, with its start.
    fn containing(&self, key: &[u8]) -> Option<(&Vec<u8>, &Gap)> {
        let mut before = self.by_start.range::<[u8], _>((Unbounded, Included(key)));
        let last = before.next_back();
        last.filter(|(_, gap)| key < gap.end.as_slice())
    }

    /// Returns the start of the first gap after a key.
    fn next_start(&self, key: &[u8]) -> Option<&[u8]> {
        let mut behind = self.by_start.range::<[u8], _>((Excluded(key), Unbounded));
        behind.next().map(|(start, _)| start.as_slice())
    }

    /// Adds a gap, and merges it with those that it overlaps or touches.
    fn add(&mut self, mut start: Vec<u8>, mut end: Vec<u8>, mut scan: u64) {
        if start >= end {
            return;
        }
        while let Some((other, gap)) = self.take_touching(&start, &end) {
            start = start.min(other);
            end = end.max(gap.end);
            scan = scan.max(gap.scan);
        }
        self.by_start.insert(start, Gap { end, scan });
        if self.by_start.len() > GAPS_MAX {
            let mut scans: Vec<_> = self.by_start.values().map(|gap| gap.scan).collect();
            let median = *scans.select_nth_unstable(GAPS_MAX / 2).1;
            self.by_start.retain(|_, gap| gap.scan > median);
        }
    }

    fn take_touching(&mut self, start: &[u8], end: &[u8]) -> Option<(Vec<u8>, Gap)> {
        let mut before = self.by_start.range::<[u8], _>((Unbounded, Included(end)));
        let last = before.next_back();
        let (other, _) = last.filter(|(_, gap)| gap.end.as_slice() >= start)?;
        let other = other.clone();
        self.by_start.remove_entry(&other)
    }
}

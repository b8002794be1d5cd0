//! [`Gaps`]: ranges of keys that are known to have no row.
//!
//! A store keeps a tombstone for each removed row until it compacts, and a scan steps over all
//! tombstones in its range. A scan that is repeated over a range whose rows come and go would get
//! slower each time, so it skips the known gaps.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use millrace_model::tables::Row;
use millrace_model::{Fault, Tables};

use super::scan::after;

/// Most gaps that are kept. Beyond that, the half that was scanned least recently is dropped.
const GAPS_MAX: usize = 8_192;

/// A hint in memory that saves work and decides nothing: a scan returns the same rows without it.
///
/// Invariants: no row is in a gap, so the owner reports each write with [`Gaps::written`]; gaps
/// neither overlap nor touch.
#[derive(Debug, Default)]
pub(crate) struct Gaps(
    // Queries learn gaps too, and they only have a shared reference to the machine.
    RefCell<Known>,
);

#[derive(Debug, Default)]
struct Known {
    by_start: BTreeMap<Vec<u8>, Gap>,
    scans: u64,
}

#[derive(Debug)]
struct Gap {
    /// The first key behind the gap.
    end: Vec<u8>,
    /// The number of the last scan that crossed it; 0 if none has.
    scan: u64,
}

impl Gaps {
    /// As [`Tables::scan`]. Learns the gaps before the first row and behind the last, and widens
    /// each gap that it crosses up to the rows around it.
    pub(crate) fn scan(
        &self,
        tables: &dyn Tables,
        (from, until): (&[u8], &[u8]),
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut known = self.0.borrow_mut();
        known.scans += 1;
        let scan = known.scans;
        let mut rows: Vec<Row> = Vec::new();
        let mut at = from.to_vec();
        while rows.len() < limit {
            let empty_from = rows.last().map_or_else(|| from.to_vec(), |it| after(&it.0));
            if let Some((_, gap)) = known.around(&at) {
                at.clone_from(&gap.end);
            }
            if at.as_slice() >= until {
                known.add(empty_from, until.to_vec(), scan);
                break;
            }
            let stop = known.next_start(&at).map_or(until, |next| next.min(until));
            let stop = stop.to_vec();
            let found = tables.scan(&at, &stop, limit - rows.len())?;
            if let Some((first, _)) = found.first() {
                known.add(empty_from, first.clone(), scan);
            }
            rows.extend(found);
            at = stop;
        }
        Ok(rows)
    }

    /// A row was written.
    pub(crate) fn written(&mut self, key: &[u8]) {
        let known = self.0.get_mut();
        let start = known.around(key).map(|(start, _)| start.clone());
        if let Some((start, gap)) = start.and_then(|start| known.by_start.remove_entry(&start)) {
            known.add(start, key.to_vec(), gap.scan);
            known.add(after(key), gap.end, 0);
        }
    }

    /// A row was removed.
    pub(crate) fn removed(&mut self, key: &[u8]) {
        self.0.get_mut().add(key.to_vec(), after(key), 0);
    }
}

impl Known {
    /// The gap that contains a key, with its start.
    fn around(&self, key: &[u8]) -> Option<(&Vec<u8>, &Gap)> {
        let mut before = self.by_start.range::<[u8], _>((Unbounded, Included(key)));
        let last = before.next_back();
        last.filter(|(_, gap)| key < gap.end.as_slice())
    }

    /// The start of the first gap behind a key.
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

//! A cache of the next waiting entries and the row of each lane (key or priority) with a backlog.
//!
//! Without it, a consumer that takes one entry of each key costs two scans and two lookups per
//! entry. No outcome depends on the cache.

use std::collections::{BTreeMap, VecDeque};

use millrace_model::Lane;

use super::OpenLane;

/// While fewer lanes than the first number are cached, a scan reads as many entries as the second.
/// This bounds the memory to about 5 MiB. Further lanes are scanned each time.
const READ_AHEAD: [(usize, usize); 2] = [(2_048, 64), (16_384, 16)];

#[derive(Debug, Default)]
pub(super) struct Prefetch(BTreeMap<Lane, Run>);

/// All entries of a lane that wait from `from` up to the last of `sequences`, which is never empty.
#[derive(Debug)]
struct Run {
    from: u64,
    sequences: VecDeque<u64>,
    /// The lane's row as it was last written: `Some(None)` if that removed it.
    row: Option<Option<OpenLane>>,
}

impl Prefetch {
    /// Returns the first `limit` entries in `from..until`, if all of them are cached.
    pub(super) fn get(&self, lane: Lane, from: u64, until: u64, limit: usize) -> Option<Vec<u64>> {
        let run = self.0.get(&lane).filter(|run| run.from <= from)?;
        let sequences = run
            .sequences
            .iter()
            .copied()
            .skip_while(|sequence| *sequence < from);
        let in_range = sequences.take_while(|sequence| *sequence < until);
        let page: Vec<_> = in_range.take(limit).collect();
        let covers_range = run.sequences.back().is_some_and(|last| *last >= until);
        (page.len() == limit || covers_range).then_some(page)
    }

    /// Returns how many entries to scan when `limit` are needed.
    pub(super) fn scan_limit(&self, lane: Lane, limit: usize) -> usize {
        let other_lanes = self.0.len() - usize::from(self.0.contains_key(&lane));
        let step = READ_AHEAD.iter().find(|(lanes, _)| other_lanes < *lanes);
        step.map_or(limit, |(_, entries)| limit.max(*entries))
    }

    /// Returns the lane's row, if it is cached.
    pub(super) fn row(&self, lane: Lane) -> Option<Option<OpenLane>> {
        self.0.get(&lane)?.row
    }

    /// Records that the lane's row was written or removed.
    pub(super) fn note_row(&mut self, lane: Lane, row: Option<OpenLane>) {
        if let Some(run) = self.0.get_mut(&lane) {
            run.row = Some(row);
        }
    }

    /// Keeps the result of a scan that began at `from`.
    pub(super) fn set(&mut self, lane: Lane, from: u64, sequences: &[u64]) {
        let sequences = sequences.iter().copied().collect();
        let row = self.row(lane);
        self.0.insert(
            lane,
            Run {
                from,
                sequences,
                row,
            },
        );
    }

    /// Drops the lane's run if the new entry would be missing from it.
    pub(super) fn note_insert(&mut self, lane: Lane, sequence: u64) {
        let last_cached = self.0.get(&lane).and_then(|run| run.sequences.back());
        if last_cached.is_some_and(|last| sequence < *last) {
            self.0.remove(&lane);
        }
    }

    pub(super) fn note_remove(&mut self, lane: Lane, sequence: u64) {
        let Some(run) = self.0.get_mut(&lane) else {
            return;
        };
        if let Some(index) = run.sequences.iter().position(|cached| *cached == sequence) {
            run.sequences.remove(index);
        }
        if run.sequences.is_empty() {
            self.0.remove(&lane);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_results_are_returned() {
        let mut prefetch = Prefetch::default();
        let lane = Lane(1);
        prefetch.set(lane, 5, &[10, 20, 30]);
        assert_eq!(prefetch.get(lane, 11, u64::MAX, 2), Some(vec![20, 30]));
        assert_eq!(prefetch.get(lane, 5, 30, 9), Some(vec![10, 20]));
        assert_eq!(prefetch.get(lane, 11, u64::MAX, 3), None);
        assert_eq!(prefetch.get(lane, 4, u64::MAX, 1), None);
        prefetch.note_remove(lane, 10);
        prefetch.note_insert(lane, 40);
        assert_eq!(prefetch.get(lane, 5, u64::MAX, 1), Some(vec![20]));
        prefetch.note_insert(lane, 10);
        assert_eq!(prefetch.get(lane, 5, u64::MAX, 1), None);
    }

    #[test]
    fn lanes_beyond_the_bound_are_not_read_ahead() {
        let mut prefetch = Prefetch::default();
        let limits = |it: &Prefetch| [1, u64::MAX].map(|lane| it.scan_limit(Lane(lane), 1));
        (0..2_048).for_each(|it| prefetch.set(Lane(it), 0, &[it]));
        assert_eq!(limits(&prefetch), [64, 16]);
        (2_048..16_384).for_each(|it| prefetch.set(Lane(it), 0, &[it]));
        assert_eq!(limits(&prefetch), [16, 1]);
        prefetch.note_remove(Lane(0), 0);
        assert_eq!(limits(&prefetch), [16, 16]);
    }
}

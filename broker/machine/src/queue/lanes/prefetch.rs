//! A cache of the next waiting entries of each lane (key or priority) with a backlog.
//!
//! Without it, a consumer that takes one entry of each key costs two scans per entry, a third of
//! all its work. No outcome depends on the cache.

use std::collections::{BTreeMap, VecDeque};

use millrace_model::Lane;

/// The entries of a lane that one scan reads.
const READ_AHEAD: usize = 16;

/// Bounds the memory to about 400 KiB. Further lanes are scanned each time.
const LANES_MAX: usize = 2_048;

#[derive(Debug, Default)]
pub(super) struct Prefetch(BTreeMap<Lane, Run>);

/// All entries of a lane that wait from `from` up to the last of `sequences`, which is never empty.
#[derive(Debug)]
struct Run {
    from: u64,
    sequences: VecDeque<u64>,
}

impl Prefetch {
    /// Returns the first `limit` entries in `from..until`, if all of them are cached.
    pub(super) fn get(&self, lane: Lane, from: u64, until: u64, limit: usize) -> Option<Vec<u64>> {
        let run = self.0.get(&lane).filter(|it| it.from <= from)?;
        let sequences = run.sequences.iter().copied();
        let in_range = sequences.filter(|it| (from..until).contains(it));
        let page: Vec<_> = in_range.take(limit).collect();
        let covers_range = run.sequences.back().is_some_and(|last| *last >= until);
        (page.len() == limit || covers_range).then_some(page)
    }

    /// Returns how many entries to scan when `limit` are needed.
    pub(super) fn scan_limit(&self, lane: Lane, limit: usize) -> usize {
        let has_space = self.0.len() < LANES_MAX || self.0.contains_key(&lane);
        if has_space {
            limit.max(READ_AHEAD)
        } else {
            limit
        }
    }

    /// Keeps the result of a scan that began at `from`.
    pub(super) fn set(&mut self, lane: Lane, from: u64, sequences: &[u64]) {
        let sequences = sequences.iter().copied().collect();
        self.0.insert(lane, Run { from, sequences });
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
        if let Some(at) = run.sequences.iter().position(|it| *it == sequence) {
            run.sequences.remove(at);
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
        (0..LANES_MAX as u64).for_each(|it| prefetch.set(Lane(it), 0, &[it]));
        let limits = |it: &Prefetch| [1, u64::MAX].map(|lane| it.scan_limit(Lane(lane), 1));
        assert_eq!(limits(&prefetch), [READ_AHEAD, 1]);
        prefetch.note_remove(Lane(0), 0);
        assert_eq!(limits(&prefetch), [READ_AHEAD, READ_AHEAD]);
    }
}

//! The in-memory index from a group's entries to their records on disk, at 8 bytes per entry.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::{LogId, SegmentId};

/// The position of a record in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) offset: u32,
    pub(crate) body_len: u32,
}

/// The location of an entry on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryLocation {
    pub(crate) id: LogId,
    pub(crate) segment: SegmentId,
    pub(crate) slot: Slot,
}

/// The consecutive entries `first..=last`, which are all in `segment`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryRun {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) segment: SegmentId,
}

/// Consecutive entries of one term in one segment.
#[derive(Debug)]
struct Run {
    segment: SegmentId,
    term: u64,
    slots: Vec<Slot>,
}

/// The locations of a group's synced entries. Purged entries stay until their segment is recycled.
#[derive(Debug, Default)]
pub(crate) struct Index {
    /// Keyed by first index. Runs do not overlap. Recycled segments leave gaps.
    runs: BTreeMap<u64, Run>,
}

impl Index {
    /// Adds an entry, whose index must be higher than all others.
    pub(crate) fn push(&mut self, location: EntryLocation) {
        if let Some((first, run)) = self.runs.iter_mut().next_back() {
            let next = first + run.slots.len() as u64;
            assert!(
                location.id.index >= next,
                "entry {} overlaps the index, which reaches {next}",
                location.id.index
            );
            let is_same_run = run.term == location.id.term && run.segment == location.segment;
            if is_same_run && location.id.index == next {
                run.slots.push(location.slot);
                return;
            }
            run.slots.shrink_to_fit();
        }
        let run = Run {
            segment: location.segment,
            term: location.id.term,
            slots: vec![location.slot],
        };
        self.runs.insert(location.id.index, run);
    }

    pub(crate) fn get(&self, index: u64) -> Option<EntryLocation> {
        let (first, run) = self.runs.range(..=index).next_back()?;
        let slot = *run.slots.get(usize::try_from(index - first).ok()?)?;
        Some(EntryLocation {
            id: LogId::new(run.term, index),
            segment: run.segment,
            slot,
        })
    }

    /// Returns the runs of entries in `segments`, in index order.
    pub(crate) fn runs_in(&self, segments: &BTreeSet<SegmentId>) -> Vec<EntryRun> {
        self.runs
            .iter()
            .filter(|(_, run)| segments.contains(&run.segment) && !run.slots.is_empty())
            .map(|(first, run)| EntryRun {
                first: *first,
                last: first + run.slots.len() as u64 - 1,
                segment: run.segment,
            })
            .collect()
    }

    /// Removes the entries after `last`, or all entries for `None`.
    pub(crate) fn truncate_after(&mut self, last: Option<u64>) {
        let Some(last) = last else {
            self.runs.clear();
            return;
        };
        self.runs.split_off(&(last + 1));
        if let Some((first, run)) = self.runs.iter_mut().next_back() {
            run.slots
                .truncate(usize::try_from(last - first + 1).unwrap_or(usize::MAX));
        }
    }

    /// Like [`Self::truncate_after`], but affects only the segments before `before`.
    pub(crate) fn cut(&mut self, before: SegmentId, last: Option<u64>) {
        self.runs.retain(|first, run| {
            if run.segment < before {
                let kept_count = last.map_or(0, |last| (last + 1).saturating_sub(*first));
                run.slots
                    .truncate(usize::try_from(kept_count).unwrap_or(usize::MAX));
            }
            !run.slots.is_empty()
        });
    }

    /// Removes the entries in `segment`.
    pub(crate) fn drop_segment(&mut self, segment: SegmentId) {
        self.runs.retain(|_, run| run.segment != segment);
    }

    /// Returns the first missing index after `purged` and up to `last`.
    pub(crate) fn first_gap(&self, purged: Option<u64>, last: u64) -> Option<u64> {
        let start = match purged {
            Some(purged) => purged + 1,
            // A log that was never purged may start at any index.
            None => self.runs.keys().next().copied().unwrap_or(0),
        };
        let run_at_start = self.runs.range(..=start).next_back();
        let from = run_at_start.map_or(start, |(first, _)| *first);
        let mut next = start;
        for (first, run) in self.runs.range(from..) {
            if *first > next || next > last {
                break;
            }
            next = next.max(first + run.slots.len() as u64);
        }
        (next <= last).then_some(next)
    }
}

//! Tracks which segments a group still needs, for its entries or for payloads in them.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::SegmentId;

/// The segments that one group prevents from being recycled. The contract is in [`crate::refs`].
///
/// After a crash, the tables are at some state between the last synced one and the newest. That
/// state replays all later entries, and may read any payload that it refers to. So a segment is
/// needed while it holds an unpurged entry, an entry that the synced tables have not applied, or a
/// payload that such a state refers to.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// The highest index that the group ever had in each segment. A truncation does not lower it,
    /// because the log is soon purged past that index anyway.
    last_index: BTreeMap<SegmentId, u64>,
    /// The last report of the group's tables. Without one, all segments with entries of the group
    /// are needed.
    flushed: Option<FlushedTables>,
}

/// The state of a group's tables that is on disk.
#[derive(Debug)]
struct FlushedTables {
    applied: u64,
    segments: BTreeSet<SegmentId>,
}

impl Retention {
    /// Records that the group has entry `index` in `segment`.
    pub(crate) fn hold(&mut self, segment: SegmentId, index: u64) {
        let last = self.last_index.entry(segment).or_default();
        *last = index.max(*last);
    }

    /// Records that the tables are synced up to `applied`, and refer to payloads in `segments`.
    pub(crate) fn set_flushed(&mut self, applied: u64, segments: BTreeSet<SegmentId>) {
        self.flushed = Some(FlushedTables { applied, segments });
    }

    /// Returns whether the group needs `segment`, given that its log is durably purged up to
    /// `purged`.
    pub(crate) fn needs(&self, segment: SegmentId, purged: Option<u64>) -> bool {
        let Some(last) = self.last_index.get(&segment).copied() else {
            return false;
        };
        let (Some(purged), Some(flushed)) = (purged, &self.flushed) else {
            return true;
        };
        last > purged || last > flushed.applied || flushed.segments.contains(&segment)
    }

    /// Returns whether all of the group's entries in `segment` are durably purged and applied, so
    /// that only payloads can be needed.
    pub(crate) fn needs_payloads_only(&self, segment: SegmentId, purged: Option<u64>) -> bool {
        let last = self.last_index.get(&segment);
        let is_covered = |index: u64| last.is_none_or(|last| *last <= index);
        let applied = self.flushed.as_ref().map(|flushed| flushed.applied);
        purged.is_some_and(is_covered) && applied.is_some_and(is_covered)
    }

    /// Returns the last entry that no restart replays.
    #[cfg(simulation)]
    pub(crate) fn flushed_index(&self) -> Option<u64> {
        self.flushed.as_ref().map(|flushed| flushed.applied)
    }

    /// Returns the highest index that the group ever had in any of `segments`.
    pub(crate) fn last_index_in(&self, segments: &BTreeSet<SegmentId>) -> Option<u64> {
        let last = |segment| self.last_index.get(segment).copied();
        segments.iter().filter_map(last).max()
    }

    /// Forgets the segments before `segment`, where the group has no valid entries left.
    pub(crate) fn forget_before(&mut self, segment: SegmentId) {
        self.last_index = self.last_index.split_off(&segment);
    }

    /// Forgets a recycled segment.
    pub(crate) fn forget(&mut self, segment: SegmentId) {
        self.last_index.remove(&segment);
    }
}

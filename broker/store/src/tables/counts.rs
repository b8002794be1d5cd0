//! Counts a group's references to the payloads in each segment of the log.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::Fault;

use crate::log::SegmentId;

/// The references to one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentRefs {
    /// The exact number of references.
    pub(crate) references: u64,
    /// The lengths of the payloads, added once for each reference: an upper bound of the live
    /// bytes.
    pub(crate) bytes: u64,
}

/// A change of [`SegmentRefs`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) references: i64,
    pub(crate) bytes: i64,
}

impl SegmentRefs {
    /// Encodes the counts as the value of a row.
    pub(crate) fn encode(self) -> Vec<u8> {
        [self.references.to_be_bytes(), self.bytes.to_be_bytes()].concat()
    }

    /// Decodes a row. Earlier versions of the broker did not store `bytes`.
    pub(crate) fn decode(row: &[u8]) -> Option<Self> {
        let (references, rest) = row.split_first_chunk()?;
        let bytes = match rest {
            [] => 0,
            rest => u64::from_be_bytes(rest.try_into().ok()?),
        };
        let references = u64::from_be_bytes(*references);
        Some(Self { references, bytes })
    }

    /// Returns the counts after `change`, or `None` if the references would become negative.
    fn changed(self, change: Change) -> Option<Self> {
        Some(Self {
            references: self.references.checked_add_signed(change.references)?,
            bytes: self.bytes.saturating_add_signed(change.bytes),
        })
    }
}

/// The reference counts of all segments.
///
/// # Invariants
/// 1. A segment is in `counts` exactly if its count is not zero.
/// 2. A segment is in `zeroed`, with the commit's number, if its count became zero after the last
///    synced commit. No segment is in both maps.
/// 3. `changed` holds every segment whose row in fjall is outdated, or will be once the current
///    flush has finished.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    counts: BTreeMap<SegmentId, SegmentRefs>,
    zeroed: BTreeMap<SegmentId, u64>,
    changed: BTreeSet<SegmentId>,
}

impl Counts {
    /// Creates the counts from synced rows.
    pub(crate) fn restored(counts: BTreeMap<SegmentId, SegmentRefs>) -> Self {
        Self {
            counts,
            ..Self::default()
        }
    }

    /// Adds `change` to the count of `segment`, in commit number `seq`.
    ///
    /// # Errors
    /// The count would become negative.
    pub(crate) fn change(
        &mut self,
        segment: SegmentId,
        change: Change,
        seq: u64,
    ) -> Result<(), Fault> {
        let old_count = self.counts.get(&segment).copied().unwrap_or_default();
        let Some(new_count) = old_count.changed(change) else {
            let reason = format!(
                "segment {} has {} references, {} were added",
                segment.0, old_count.references, change.references
            );
            return Err(Fault::new("count references", reason));
        };

        if new_count.references == 0 && old_count.references > 0 {
            self.counts.remove(&segment);
            self.zeroed.insert(segment, seq);
        } else if new_count.references > 0 {
            self.counts.insert(segment, new_count);
            self.zeroed.remove(&segment);
        }
        if new_count != old_count {
            self.changed.insert(segment);
        }
        Ok(())
    }

    /// Drops all references to `segment` in commit number `seq`, because its payloads were spilled.
    pub(crate) fn move_out(&mut self, segment: SegmentId, seq: u64) {
        if self.counts.remove(&segment).is_some() {
            self.zeroed.insert(segment, seq);
            self.changed.insert(segment);
        }
    }

    /// Returns the counts that changed since the last call. A count of zero is `None`.
    pub(crate) fn take_changed(
        &mut self,
    ) -> impl Iterator<Item = (SegmentId, Option<SegmentRefs>)> {
        let changed = std::mem::take(&mut self.changed);
        let with_count = |segment| (segment, self.counts.get(&segment).copied());
        changed.into_iter().map(with_count)
    }

    /// Records that all commits up to number `seq` are synced.
    pub(crate) fn synced(&mut self, seq: u64) {
        self.zeroed.retain(|_, zeroed| *zeroed > seq);
    }

    /// Returns the counts that are not zero.
    pub(crate) fn live(&self) -> &BTreeMap<SegmentId, SegmentRefs> {
        &self.counts
    }

    /// Returns every segment that the synced state, the current state, or any state in between
    /// refers to.
    pub(crate) fn needed(&self) -> BTreeSet<SegmentId> {
        self.counts
            .keys()
            .chain(self.zeroed.keys())
            .copied()
            .collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn by(references: i64) -> Change {
        Change {
            references,
            bytes: references * 10,
        }
    }

    fn live(references: u64) -> SegmentRefs {
        SegmentRefs {
            references,
            bytes: references * 10,
        }
    }

    #[test]
    fn a_segment_is_needed_until_its_last_release_is_synced() {
        let (one, two) = (SegmentId(1), SegmentId(2));
        let mut counts = Counts::default();
        counts.change(one, by(3), 1).unwrap();
        counts.change(two, by(1), 2).unwrap();
        counts.change(one, by(-3), 3).unwrap();
        counts.synced(2);
        assert_eq!(counts.needed(), BTreeSet::from([one, two]));
        assert_eq!(counts.live(), &BTreeMap::from([(two, live(1))]));
        counts.synced(3);
        assert_eq!(counts.needed(), BTreeSet::from([two]));
        counts.move_out(two, 4);
        assert_eq!((counts.live().len(), counts.needed().len()), (0, 1));
        counts.synced(4);
        assert_eq!(counts.needed(), BTreeSet::new());
    }

    #[test]
    fn changes_are_absolute_counts_and_returned_once() {
        let mut counts = Counts::restored(BTreeMap::from([(SegmentId(7), live(2))]));
        counts.change(SegmentId(7), by(-2), 1).unwrap();
        counts.change(SegmentId(8), by(5), 1).unwrap();
        let changed: Vec<_> = counts.take_changed().collect();
        assert_eq!(
            changed,
            [(SegmentId(7), None), (SegmentId(8), Some(live(5)))]
        );
        assert_eq!(counts.take_changed().count(), 0);
    }

    #[test]
    fn releasing_more_than_there_is_is_a_fault() {
        let mut counts = Counts::default();
        counts.change(SegmentId(1), by(1), 1).unwrap();
        assert!(counts.change(SegmentId(1), by(-2), 2).is_err());
        assert_eq!(counts.live(), &BTreeMap::from([(SegmentId(1), live(1))]));
    }

    #[test]
    fn current_and_earlier_rows_are_decoded() {
        assert_eq!(SegmentRefs::decode(&live(7).encode()), Some(live(7)));
        let old = SegmentRefs::decode(&7_u64.to_be_bytes()).unwrap();
        assert_eq!((old.references, old.bytes), (7, 0));
        assert_eq!(SegmentRefs::decode(&[0; 9]), None);
    }
}

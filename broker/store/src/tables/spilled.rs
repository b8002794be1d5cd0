//! Records which payloads are *spilled*, that is, moved from the log into the tables. While such a
//! *move* runs, it also tracks the references that rows add and release.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, PayloadRef};

use crate::log::SegmentId;

/// Determines which of a group's payloads are spilled.
///
/// A payload is spilled if its entry is at or below `floor`, is in one of `segments`, or is no
/// longer in any segment. Each spilled payload has a row with its reference count, which changes
/// atomically with the referring rows. When the count reaches zero, the flusher removes the row and
/// the bytes in one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpillState {
    /// The last index that an installed snapshot covers. The log's entries up to it are stale.
    pub(crate) floor: u64,
    /// The segments whose payloads were spilled, until the log has recycled them.
    pub(crate) segments: BTreeSet<SegmentId>,
    /// The number of spilled payloads.
    pub(crate) payloads: u64,
    /// Their total size.
    pub(crate) bytes: u64,
    /// Whether a move has begun and not finished, so that orphaned payloads may exist.
    pub(crate) copying: bool,
}

/// The format version of the row.
const VERSION: u8 = 1;

impl SpillState {
    /// Encodes the state as the value of a row.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut row = vec![VERSION, u8::from(self.copying)];
        for number in [self.floor, self.payloads, self.bytes] {
            row.extend_from_slice(&number.to_be_bytes());
        }
        for segment in &self.segments {
            row.extend_from_slice(&segment.0.to_be_bytes());
        }
        row
    }

    /// Inverse of [`SpillState::encode`].
    ///
    /// # Errors
    /// The row is damaged, or has a newer format.
    pub(crate) fn decode(row: &[u8]) -> Result<Self, Fault> {
        let invalid =
            |reason: String| Fault::new("read the state of payloads outside the log", reason);
        let [version, rest @ ..] = row else {
            return Err(invalid("an empty row".into()));
        };
        if *version != VERSION {
            let reason = format!("format {version}, this broker reads {VERSION}");
            return Err(invalid(reason));
        }
        let [copying, encoded_numbers @ ..] = rest else {
            return Err(invalid("a short row".into()));
        };
        let ([floor, payloads, bytes, segments @ ..], []) = encoded_numbers.as_chunks::<8>() else {
            return Err(invalid("a row of a wrong length".into()));
        };
        let segments = segments.iter().map(|id| SegmentId(u64::from_be_bytes(*id)));
        Ok(Self {
            floor: u64::from_be_bytes(*floor),
            segments: segments.collect(),
            payloads: u64::from_be_bytes(*payloads),
            bytes: u64::from_be_bytes(*bytes),
            copying: *copying != 0,
        })
    }

    /// Returns whether the payloads of entry `index` are spilled. `segment` is the log segment that
    /// holds the entry, if any.
    pub(crate) fn is_spilled(&self, index: u64, segment: Option<SegmentId>) -> bool {
        index <= self.floor || segment.is_none_or(|segment| self.segments.contains(&segment))
    }
}

/// Records the changes of references to the segments that a move is emptying.
#[derive(Debug)]
pub(crate) struct MoveTracker {
    /// The segments that are being emptied.
    pub(crate) segments: BTreeSet<SegmentId>,
    /// Whether an earlier move had not ended when this one began.
    pub(crate) copying: bool,
    changes: Vec<ReferenceChange>,
    /// Whether more than [`CHANGES_MAX`] changes occurred, in which case the move must restart.
    pub(crate) overrun: bool,
}

#[derive(Debug)]
struct ReferenceChange {
    /// The number of the commit that made the change.
    seq: u64,
    payload: PayloadRef,
    delta: i64,
}

/// The most changes that are tracked, at 32 bytes each.
const CHANGES_MAX: usize = 64 << 10;

impl MoveTracker {
    pub(crate) fn new(segments: BTreeSet<SegmentId>, copying: bool) -> Self {
        Self {
            segments,
            copying,
            changes: Vec::new(),
            overrun: false,
        }
    }

    /// Records a change made in commit number `seq`.
    pub(crate) fn record(&mut self, seq: u64, payload: PayloadRef, delta: i64) {
        if self.changes.len() < CHANGES_MAX {
            self.changes.push(ReferenceChange {
                seq,
                payload,
                delta,
            });
        } else {
            self.overrun = true;
        }
    }

    /// Returns the net change for each payload after commit number `seq`.
    pub(crate) fn since(&self, seq: u64) -> BTreeMap<PayloadRef, i64> {
        let mut sums = BTreeMap::new();
        for change in self.changes.iter().filter(|change| change.seq > seq) {
            *sums.entry(change.payload).or_default() += change.delta;
        }
        sums
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_row_round_trips_and_damage_is_a_fault() {
        let spilled = SpillState {
            floor: 9,
            segments: [SegmentId(3), SegmentId(5)].into(),
            payloads: 2,
            bytes: 700,
            copying: true,
        };
        let row = spilled.encode();
        assert_eq!(SpillState::decode(&row).unwrap(), spilled);
        for cut in (0..row.len()).filter(|cut| *cut < 26 || cut % 8 != 2) {
            assert!(SpillState::decode(&row[..cut]).is_err(), "{cut}");
        }
        let mut newer = row;
        newer[0] += 1;
        assert!(SpillState::decode(&newer).is_err());
    }

    #[test]
    fn an_entry_is_spilled_below_the_floor_or_if_its_segment_is_spilled_or_missing() {
        let spilled = SpillState {
            floor: 9,
            segments: [SegmentId(3)].into(),
            ..SpillState::default()
        };
        assert!(spilled.is_spilled(9, Some(SegmentId(8))));
        assert!(spilled.is_spilled(10, Some(SegmentId(3))));
        assert!(spilled.is_spilled(10, None));
        assert!(!spilled.is_spilled(10, Some(SegmentId(8))));
    }
}

//! Rebuilds the in-memory state from the records of the live segments.

use std::collections::BTreeMap;

use millrace_model::GroupId;

use crate::fault::Damage;
use crate::log::checkpoint::{Checkpoint, GroupCheckpoint};
use crate::log::group_state::GroupState;
use crate::log::index::{EntryLocation, Slot};
use crate::log::record::Kind;
use crate::log::scan::{Scan, ScannedRecord};
use crate::log::segment::SegmentFile;
use crate::log::{LogError, SegmentId};

/// The state that results from the records replayed so far.
#[derive(Default)]
pub(crate) struct Replay {
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    checkpoint: Checkpoint,
    last_segment: Option<SegmentId>,
    /// Whether gaps between a group's entries are tolerated.
    is_lenient: bool,
}

/// The result of a replay.
pub(crate) struct ReplayedState {
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    pub(crate) checkpoint: Checkpoint,
}

impl Replay {
    /// Creates a replay for salvage, which tolerates gaps.
    pub(crate) fn lenient() -> Self {
        Self {
            is_lenient: true,
            ..Self::default()
        }
    }

    /// Replays the readable records of the next segment of a damaged log.
    pub(crate) fn replay_surviving(&mut self, file: &SegmentFile, records: &[ScannedRecord]) {
        for record in records {
            // Only a checkpoint can fail here, and the surrounding records hold the same state.
            let _ = self.apply(file, record, false);
        }
    }

    /// Replays the records of the next segment.
    pub(crate) fn segment(&mut self, file: &SegmentFile, scan: &Scan) -> Result<(), LogError> {
        // If the ids are not consecutive, the segments in between were recycled. The checkpoint at
        // the start of this segment then replaces their records.
        let mut is_contiguous = self
            .last_segment
            .is_some_and(|last| last.0 + 1 == file.id.0);
        for record in &scan.records {
            self.apply(file, record, is_contiguous)?;
            is_contiguous = true;
        }
        self.last_segment = Some(file.id);
        Ok(())
    }

    /// Applies one record. `is_contiguous` means that the record before it was replayed too, so
    /// that a checkpoint must match the replayed state.
    fn apply(
        &mut self,
        file: &SegmentFile,
        record: &ScannedRecord,
        is_contiguous: bool,
    ) -> Result<(), LogError> {
        let header = &record.header;
        match header.kind {
            Kind::Checkpoint => return self.apply_checkpoint(file, record, is_contiguous),
            Kind::Seal | Kind::End => return Ok(()),
            _ => {}
        }

        let group_checkpoint = self.checkpoint.groups.entry(header.group).or_default();
        let group = self.groups.entry(header.group).or_default();
        match header.kind {
            Kind::Entry => {
                if self.is_lenient {
                    // The record of a truncation may be lost.
                    group.index.truncate_after(header.id.index.checked_sub(1));
                } else if let Some(last) = group_checkpoint.last
                    && last.index + 1 != header.id.index
                {
                    let reason = format!(
                        "{:?} of group {} does not follow {:?}",
                        header.id, header.group, group_checkpoint.last
                    );
                    return Err(Damage::new(&file.path, record.offset.into(), reason).into());
                }

                group_checkpoint.last = Some(header.id);
                let slot = Slot {
                    offset: record.offset,
                    body_len: header.body_len,
                };
                group.index.push(EntryLocation {
                    id: header.id,
                    segment: file.id,
                    slot,
                });
                group.retention.hold(file.id, header.id.index);
            }
            Kind::Vote => group_checkpoint.vote.clone_from(&record.body),
            Kind::Truncate => {
                let last = header.optional_id();
                group_checkpoint.truncate(last, file.id);
                group.index.truncate_after(last.map(|last| last.index));
            }
            Kind::Purge => group_checkpoint.purge(header.id),
            Kind::Reset => {
                group_checkpoint.reset(file.id);
                group.release();
            }
            Kind::Committed => group_checkpoint.committed = header.optional_id(),
            Kind::Seal | Kind::End | Kind::Checkpoint => {}
        }
        Ok(())
    }

    fn apply_checkpoint(
        &mut self,
        file: &SegmentFile,
        record: &ScannedRecord,
        is_contiguous: bool,
    ) -> Result<(), LogError> {
        let stored_checkpoint = decode_checkpoint(file, record)?;
        self.checkpoint.set_live(stored_checkpoint.live.clone());
        if is_contiguous && !self.agrees_with(&stored_checkpoint) {
            let reason = "a checkpoint does not match the preceding records";
            return Err(Damage::new(&file.path, record.offset.into(), reason).into());
        }
        for (id, group_checkpoint) in &stored_checkpoint.groups {
            let group = self.groups.entry(*id).or_default();
            for cut in &group_checkpoint.cuts {
                group.index.cut(cut.before, cut.last);
                // This truncation removed all of the group's entries in earlier segments.
                if cut.last.is_none() {
                    group.retention.forget_before(cut.before);
                }
            }
        }
        self.checkpoint = stored_checkpoint;
        Ok(())
    }

    /// Compares a stored checkpoint with the replayed state. Committed positions are ignored,
    /// because a position whose record did not fit into the segment is only in the checkpoint.
    fn agrees_with(&self, stored_checkpoint: &Checkpoint) -> bool {
        let without_committed = |(id, group): (&GroupId, &GroupCheckpoint)| {
            let mut group = group.clone();
            group.committed = None;
            (*id, group)
        };
        self.checkpoint
            .groups
            .iter()
            .map(without_committed)
            .eq(stored_checkpoint.groups.iter().map(without_committed))
    }

    /// Returns the final state without checking for gaps.
    pub(crate) fn finish_leniently(mut self) -> ReplayedState {
        for (id, group_checkpoint) in &mut self.checkpoint.groups {
            let group = self.groups.entry(*id).or_default();
            // A committed position may be written before the entries that it covers, and a torn
            // write may have lost those.
            let last = group_checkpoint.last.or(group_checkpoint.purged);
            group_checkpoint.committed = group_checkpoint.committed.min(last);
            group.vote.clone_from(&group_checkpoint.vote);
            group.committed = group_checkpoint.committed;
            group.last = group_checkpoint.last;
            group.purged = group_checkpoint.purged;
            group.purged_durably = group_checkpoint.purged;
        }
        ReplayedState {
            groups: self.groups,
            checkpoint: self.checkpoint,
        }
    }

    /// Returns the final state. A gap in a group's entries is reported as damage in `end`, the last
    /// segment.
    pub(crate) fn finish(self, end: &SegmentFile) -> Result<ReplayedState, LogError> {
        let state = self.finish_leniently();
        for (id, group_checkpoint) in &state.checkpoint.groups {
            let group = &state.groups[id];
            let purged = group_checkpoint.purged.map(|purged| purged.index);
            let Some(last) = group_checkpoint.last.map(|last| last.index) else {
                continue;
            };
            if let Some(gap) = group.index.first_gap(purged, last) {
                let reason = format!(
                    "group {id}: entry {gap} is missing; the log has {purged:?} (purged) to {last}"
                );
                return Err(Damage::new(&end.path, 0, reason).into());
            }
        }
        Ok(state)
    }
}

/// Decodes the body of a checkpoint record.
pub(crate) fn decode_checkpoint(
    file: &SegmentFile,
    record: &ScannedRecord,
) -> Result<Checkpoint, Damage> {
    let decoded = record.body.as_deref().and_then(Checkpoint::decode);
    let reason = "a checkpoint cannot be decoded";
    decoded.ok_or_else(|| Damage::new(&file.path, record.offset.into(), reason))
}

//! Makes the state of memory from the records of the live segments.

use std::collections::BTreeMap;

use millrace_model::GroupId;

use crate::fault::Damage;
use crate::log::checkpoint::{Checkpoint, GroupPoint};
use crate::log::group_state::GroupState;
use crate::log::index::{Place, Slot};
use crate::log::record::Kind;
use crate::log::scan::{Found, Scan};
use crate::log::segment::SegmentFile;
use crate::log::{LogError, SegmentId};

/// The state so far.
#[derive(Default)]
pub(crate) struct Replay {
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    stream: Checkpoint,
    last_segment: Option<SegmentId>,
    is_lenient: bool,
}

impl Replay {
    /// For a damaged log, whose gaps are no errors.
    pub(crate) fn lenient() -> Self {
        Self {
            is_lenient: true,
            ..Self::default()
        }
    }

    /// Takes in what is left of the next segment of a damaged log.
    pub(crate) fn survivors(&mut self, file: &SegmentFile, records: &[Found]) {
        for found in records {
            // Only a checkpoint can fail here, and the records around it say the same.
            let _ = self.record(file, found, false);
        }
    }

    /// Takes in the records of the next segment.
    pub(crate) fn segment(&mut self, file: &SegmentFile, scan: &Scan) -> Result<(), LogError> {
        // Between segments that do not follow each other, others were given back: their records are
        // not to be had, and the checkpoint at the start stands for them.
        let mut follows = self
            .last_segment
            .is_some_and(|last| last.0 + 1 == file.id.0);
        for found in &scan.records {
            self.record(file, found, follows)?;
            follows = true;
        }
        self.last_segment = Some(file.id);
        Ok(())
    }

    fn record(&mut self, file: &SegmentFile, found: &Found, follows: bool) -> Result<(), LogError> {
        let header = &found.header;
        match header.kind {
            Kind::Checkpoint => return self.checkpoint(file, found, follows),
            Kind::Seal | Kind::End => return Ok(()),
            _ => {}
        }
        let point = self.stream.groups.entry(header.group).or_default();
        let group = self.groups.entry(header.group).or_default();
        match header.kind {
            Kind::Entry => {
                if self.is_lenient {
                    // The record of a truncation may be lost.
                    group.index.truncate_after(header.id.index.checked_sub(1));
                } else if point
                    .last
                    .is_some_and(|last| last.index + 1 != header.id.index)
                {
                    let reason = format!(
                        "{:?} of group {} does not follow {:?}",
                        header.id, header.group, point.last
                    );
                    return Err(Damage::new(&file.path, found.offset.into(), reason).into());
                }
                point.last = Some(header.id);
                let slot = Slot {
                    offset: found.offset,
                    body_len: header.body_len,
                };
                group.index.push(Place {
                    id: header.id,
                    segment: file.id,
                    slot,
                });
                group.pins.hold(file.id, header.id.index);
            }
            Kind::Vote => point.vote.clone_from(&found.body),
            Kind::Truncate => {
                let last = header.optional_id();
                point.truncate(last, file.id);
                group.index.truncate_after(last.map(|last| last.index));
            }
            Kind::Purge => point.purge(header.id),
            Kind::Reset => {
                point.reset(file.id);
                group.release();
            }
            Kind::Committed => point.committed = header.optional_id(),
            Kind::Seal | Kind::End | Kind::Checkpoint => {}
        }
        Ok(())
    }

    fn checkpoint(
        &mut self,
        file: &SegmentFile,
        found: &Found,
        follows: bool,
    ) -> Result<(), LogError> {
        let written = decode_checkpoint(file, found)?;
        self.stream.set_live(written.live.clone());
        if follows && !self.agrees_with(&written) {
            let reason = "a checkpoint does not match the preceding records";
            return Err(Damage::new(&file.path, found.offset.into(), reason).into());
        }
        for (id, point) in &written.groups {
            let group = self.groups.entry(*id).or_default();
            for cut in &point.cuts {
                group.index.cut(cut.before, cut.last);
                if cut.last.is_none() {
                    group.pins.forget_before(cut.before);
                }
            }
        }
        self.stream = written;
        Ok(())
    }

    /// Committed positions are left out: one that found no room for its record is in the checkpoint
    /// alone.
    fn agrees_with(&self, written: &Checkpoint) -> bool {
        let blank = |(id, point): (&GroupId, &GroupPoint)| {
            (
                *id,
                GroupPoint {
                    committed: None,
                    ..point.clone()
                },
            )
        };
        self.stream
            .groups
            .iter()
            .map(blank)
            .eq(written.groups.iter().map(blank))
    }

    /// The state at the end of the stream, gaps and all.
    pub(crate) fn finish_leniently(mut self) -> (BTreeMap<GroupId, GroupState>, Checkpoint) {
        for (id, point) in &mut self.stream.groups {
            let group = self.groups.entry(*id).or_default();
            // The committed position stands in the stream before the entries that it names, and
            // these may have been torn off.
            point.committed = point.committed.min(point.last.or(point.purged));
            (group.vote, group.committed) = (point.vote.clone(), point.committed);
            (group.purged, group.last, group.purged_durably) =
                (point.purged, point.last, point.purged);
        }
        (self.groups, self.stream)
    }

    /// The state at the end of the stream, in the segment `end`.
    pub(crate) fn finish(
        self,
        end: &SegmentFile,
    ) -> Result<(BTreeMap<GroupId, GroupState>, Checkpoint), LogError> {
        let (groups, stream) = self.finish_leniently();
        for (id, point) in &stream.groups {
            let group = &groups[id];
            let purged = point.purged.map(|purged| purged.index);
            let Some(last) = point.last.map(|last| last.index) else {
                continue;
            };
            if let Some(gap) = group.index.first_gap(purged, last) {
                let reason = format!(
                    "group {id}: entry {gap} is missing; the log has {purged:?} (purged) to {last}"
                );
                return Err(Damage::new(&end.path, 0, reason).into());
            }
        }
        Ok((groups, stream))
    }
}

/// The checkpoint in `found`.
pub(crate) fn decode_checkpoint(file: &SegmentFile, found: &Found) -> Result<Checkpoint, Damage> {
    let decoded = found.body.as_deref().and_then(Checkpoint::decode);
    decoded.ok_or_else(|| {
        Damage::new(
            &file.path,
            found.offset.into(),
            "a checkpoint cannot be decoded",
        )
    })
}

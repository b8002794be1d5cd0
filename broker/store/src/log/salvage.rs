//! Opens a copy of a damaged log, with the records that can still be read.
//!
//! Such a log has gaps, so it must never serve clients. It is only read to rescue the remaining
//! data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use crate::disk;
use crate::fault::IoFault;
use crate::log::cursor::WriteCursor;
use crate::log::outline::PendingOutlines;
use crate::log::record::{ALIGN, Header, Kind};
use crate::log::recovery::RecoveredLog;
use crate::log::replay::{Replay, ReplayedState};
use crate::log::scan::{ScannedRecord, record_at};
use crate::log::segment::{FIRST_RECORD, SegmentFile, live_name, parse_live_name, random};
use crate::log::spares::create_spare;
use crate::log::state::{LiveSegment, State};
use crate::log::tail::Tail;
use crate::log::watermark::{Mark, Watermark};
use crate::log::{LogError, LogOptions, SegmentId};

/// The damage found in a log that was opened for salvage.
#[derive(Clone, Debug, Default)]
pub struct LogDamage {
    /// A description of each damaged region.
    pub places: Vec<String>,
    /// Whether the last entries of any group may be missing without leaving a gap.
    pub may_lack_end: bool,
}

pub(crate) fn open(
    dir: &Path,
    options: &LogOptions,
) -> Result<(RecoveredLog, LogDamage), LogError> {
    let mut paths = BTreeMap::new();
    for entry in disk::read_dir(dir).map_err(IoFault::at("list", dir))? {
        let entry = entry.map_err(IoFault::at("list", dir))?;
        let id = parse_live_name(&entry.file_name().to_string_lossy());
        paths.extend(id.map(|id| (id, entry.path())));
    }
    let mark = Watermark::open(dir).ok().flatten().map(|(_, mark)| mark);
    let mut damage = LogDamage::default();
    let (mut replay, mut segments) = (Replay::lenient(), BTreeMap::new());
    let last = paths.keys().next_back().copied().unwrap_or_default();
    for (id, path) in paths {
        let Some(file) = SegmentFile::open(&path, id)? else {
            damage.record(id, "has a damaged header", true);
            continue;
        };
        let (records, end) = read_surviving_records(&file, &mut damage)?;
        let is_ended = records.last().is_some_and(|it| it.header.kind == Kind::End);
        let is_cut = mark
            .as_ref()
            .is_some_and(|it| it.segment == id && it.offset > end);
        if is_cut || (id < last && !is_ended) {
            damage.record(id, &format!("ends early, at offset {end}"), true);
        }
        replay.replay_surviving(&file, &records);
        let file = Arc::new(file);
        segments.insert(id, LiveSegment { file, end });
    }
    let ReplayedState {
        groups,
        mut checkpoint,
    } = replay.finish_leniently();
    let expected = checkpoint
        .live
        .iter()
        .copied()
        .chain(mark.as_ref().map(|it| it.segment));
    for id in &expected.collect::<BTreeSet<_>>() - &segments.keys().copied().collect() {
        damage.record(id, "cannot be used", true);
    }
    if mark.is_none() {
        damage
            .places
            .push("the watermark cannot be read".to_owned());
        damage.may_lack_end = true;
    }
    // New records go to a new segment, whatever state the last one is in.
    let (id, log) = (SegmentId(last.0 + 1), random());
    checkpoint.live = segments.keys().copied().chain([id]).collect();
    let spare = create_spare(dir, u64::MAX, options.first_bytes(), || false)?;
    let tail = Tail::begin(&spare, id, log, &checkpoint)?;
    let (file, end) = (Arc::clone(&tail.file), tail.next);
    segments.insert(id, LiveSegment { file, end });
    let cursor = WriteCursor {
        watermark: Watermark::create(dir, &Mark::at_tail(&tail, &checkpoint))?,
        log,
        watermarked_groups: checkpoint.groups.keys().copied().collect(),
        checkpoint,
        tail,
        next_id: id.0 + 1,
        outlines: PendingOutlines::default(),
    };
    let opened = RecoveredLog {
        state: State::new(groups, segments, Vec::new(), options),
        cursor,
        is_new: false,
        spare_number: u64::MAX / 2,
    };
    Ok((opened, damage))
}

impl LogDamage {
    fn record(&mut self, segment: SegmentId, problem: &str, may_hide_entries: bool) {
        self.places
            .push(format!("{} {problem}", live_name(segment)));
        self.may_lack_end |= may_hide_entries;
    }
}

/// Returns the records whose headers are intact, and the end offset of the last one. An entry with
/// a damaged body is included, because its other blocks are still readable.
fn read_surviving_records(
    file: &SegmentFile,
    damage: &mut LogDamage,
) -> Result<(Vec<ScannedRecord>, u32), IoFault> {
    let mut buffer = vec![0; file.size as usize];
    file.read_at(&mut buffer, 0)?;
    let (mut records, mut end, mut offset) = (Vec::new(), FIRST_RECORD, FIRST_RECORD);
    while offset < file.size {
        let header = Header::decode(&buffer[offset as usize..], file.salt, offset);
        let after = header.map(|it| u64::from(offset) + it.record_bytes() as u64);
        let after = after
            .and_then(|it| u32::try_from(it).ok())
            .filter(|it| *it <= file.size);
        let Some((header, after)) = header.zip(after) else {
            offset += ALIGN as u32;
            continue;
        };
        if offset > end {
            damage.record(
                file.id,
                &format!("is damaged from offset {end} to {offset}"),
                true,
            );
        }
        if let Ok(record) = record_at(file, &buffer[offset as usize..], offset) {
            records.push(record);
        } else {
            damage.record(
                file.id,
                &format!("has a damaged record at offset {offset}"),
                false,
            );
            let body = None;
            records.extend((header.kind == Kind::Entry).then_some(ScannedRecord {
                header,
                offset,
                body,
            }));
        }
        (end, offset) = (after, after);
    }
    Ok((records, end))
}

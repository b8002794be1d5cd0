//! Opens a copy of a damaged log, with the records that can still be read.
//!
//! Such a log has gaps, so it must never serve clients. It is only read to rescue the remaining
//! data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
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

/// Replays every readable record in `dir`, and starts a new segment for further writes.
pub(crate) fn open(
    dir: &Path,
    options: &LogOptions,
) -> Result<(RecoveredLog, LogDamage), LogError> {
    let paths = segment_paths(dir)?;
    let mark = Watermark::open(dir).ok().flatten().map(|(_, mark)| mark);

    let mut damage = LogDamage::default();
    let mut replay = Replay::lenient();
    let mut segments = BTreeMap::new();
    let last_id = paths.keys().next_back().copied().unwrap_or_default();
    for (id, path) in paths {
        let Some(file) = SegmentFile::open(&path, id)? else {
            damage.record(id, "has a damaged header");
            continue;
        };
        let (records, end) = read_surviving_records(&file, &mut damage)?;

        let has_end_record = records
            .last()
            .is_some_and(|record| record.header.kind == Kind::End);
        let ends_before_mark = mark
            .as_ref()
            .is_some_and(|mark| mark.segment == id && mark.offset > end);
        if ends_before_mark || (id < last_id && !has_end_record) {
            damage.record(id, &format!("ends early, at offset {end}"));
        }

        replay.replay_surviving(&file, &records);
        let file = Arc::new(file);
        segments.insert(id, LiveSegment { file, end });
    }

    // The checkpoint and the watermark show which segments should exist.
    let ReplayedState {
        groups,
        mut checkpoint,
    } = replay.finish_leniently();
    let mut expected_ids = checkpoint.live.clone();
    if let Some(mark) = &mark {
        expected_ids.insert(mark.segment);
    }
    expected_ids.retain(|id| !segments.contains_key(id));
    for id in expected_ids {
        damage.record(id, "cannot be used");
    }
    if mark.is_none() {
        damage
            .places
            .push("the watermark cannot be read".to_owned());
        damage.may_lack_end = true;
    }

    // New records go to a new segment, whatever state the last one is in.
    let id = SegmentId(last_id.0 + 1);
    let log_id = random();
    checkpoint.live = segments.keys().copied().chain([id]).collect();
    // This spare and later ones get numbers that no existing file has.
    let spare = create_spare(dir, u64::MAX, options.first_bytes(), || false)?;
    let tail = Tail::begin(&spare, id, log_id, &checkpoint)?;
    segments.insert(id, LiveSegment::from_tail(&tail));

    let cursor = WriteCursor {
        watermark: Watermark::create(dir, &Mark::at_tail(&tail, &checkpoint))?,
        log_id,
        watermarked_groups: checkpoint.groups.keys().copied().collect(),
        checkpoint,
        tail,
        next_segment_id: id.0 + 1,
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

/// Lists the live segments in `dir`.
fn segment_paths(dir: &Path) -> Result<BTreeMap<SegmentId, PathBuf>, IoFault> {
    let mut paths = BTreeMap::new();
    for entry in disk::read_dir(dir).map_err(IoFault::at("list", dir))? {
        let entry = entry.map_err(IoFault::at("list", dir))?;
        if let Some(id) = parse_live_name(&entry.file_name().to_string_lossy()) {
            paths.insert(id, entry.path());
        }
    }
    Ok(paths)
}

impl LogDamage {
    /// Records damage that may hide entries.
    fn record(&mut self, segment: SegmentId, problem: &str) {
        self.places
            .push(format!("{} {problem}", live_name(segment)));
        self.may_lack_end = true;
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

    let mut records = Vec::new();
    let mut end = FIRST_RECORD;
    let mut offset = FIRST_RECORD;
    while offset < file.size {
        let Some((header, record_end)) = intact_header(file, &buffer, offset) else {
            offset += ALIGN as u32;
            continue;
        };

        if offset > end {
            let problem = format!("is damaged from offset {end} to {offset}");
            damage.record(file.id, &problem);
        }

        if let Ok(record) = record_at(file, &buffer[offset as usize..], offset) {
            records.push(record);
        } else {
            // The header is intact, so this damage cannot hide an entry.
            let name = live_name(file.id);
            let place = format!("{name} has a damaged record at offset {offset}");
            damage.places.push(place);
            if header.kind == Kind::Entry {
                records.push(ScannedRecord {
                    header,
                    offset,
                    body: None,
                });
            }
        }
        end = record_end;
        offset = record_end;
    }
    Ok((records, end))
}

/// Returns the header at `offset` and the end of its record, if the record lies within the file.
fn intact_header(file: &SegmentFile, buffer: &[u8], offset: u32) -> Option<(Header, u32)> {
    let header = Header::decode(&buffer[offset as usize..], file.salt, offset)?;
    let end = u32::try_from(u64::from(offset) + header.record_bytes() as u64).ok()?;
    (end <= file.size).then_some((header, end))
}

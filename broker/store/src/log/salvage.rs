//! Opens a copy of a damaged log, with the records that can still be read.
//!
//! Such a log has gaps, and must never serve. It is read to save what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use crate::disk;
use crate::fault::IoFault;
use crate::log::outline::Recent;
use crate::log::record::{ALIGN, Header, Kind};
use crate::log::recovery::Opened;
use crate::log::replay::Replay;
use crate::log::scan::{Found, next};
use crate::log::segment::{FIRST_RECORD, SegmentFile, live_name, parse_live_name, random};
use crate::log::spares::make;
use crate::log::start::Start;
use crate::log::state::{Live, State};
use crate::log::tail::Tail;
use crate::log::watermark::{Mark, Watermark};
use crate::log::{LogError, LogOptions, SegmentId};

/// What is wrong with a log that was opened for salvage.
#[derive(Clone, Debug, Default)]
pub struct LogDamage {
    /// The damaged places, in words.
    pub places: Vec<String>,
    /// Whether the last entries of any group may be missing without leaving a gap.
    pub may_lack_end: bool,
}

pub(crate) fn open(dir: &Path, options: &LogOptions) -> Result<(Opened, LogDamage), LogError> {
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
            damage.note(id, "has a damaged header", true);
            continue;
        };
        let (records, end) = survivors(&file, &mut damage)?;
        let is_ended = records.last().is_some_and(|it| it.header.kind == Kind::End);
        let is_cut = mark
            .as_ref()
            .is_some_and(|it| it.segment == id && it.offset > end);
        if is_cut || (id < last && !is_ended) {
            damage.note(id, &format!("ends early, at offset {end}"), true);
        }
        replay.survivors(&file, &records);
        let file = Arc::new(file);
        segments.insert(id, Live { file, end });
    }
    let (groups, mut stream) = replay.finish_leniently();
    let known = stream
        .live
        .iter()
        .copied()
        .chain(mark.as_ref().map(|it| it.segment));
    for id in &known.collect::<BTreeSet<_>>() - &segments.keys().copied().collect() {
        damage.note(id, "cannot be used", true);
    }
    if mark.is_none() {
        damage
            .places
            .push("the watermark cannot be read".to_owned());
        damage.may_lack_end = true;
    }
    // New records go to a new segment, whatever state the last one is in.
    let (id, log) = (SegmentId(last.0 + 1), random());
    stream.live = segments.keys().copied().chain([id]).collect();
    let tail = Tail::begin(
        &make(dir, u64::MAX, options.first_bytes(), || false)?,
        id,
        log,
        &stream,
    )?;
    let (file, end) = (Arc::clone(&tail.file), tail.next);
    segments.insert(id, Live { file, end });
    let start = Start {
        watermark: Watermark::create(dir, &Mark::of(&tail, &stream))?,
        log,
        known: stream.groups.keys().copied().collect(),
        stream,
        tail,
        next_id: id.0 + 1,
        outlines: Recent::default(),
    };
    let opened = Opened {
        state: State::new(groups, segments, Vec::new(), options),
        start,
        is_new: false,
        spare_number: u64::MAX / 2,
    };
    Ok((opened, damage))
}

impl LogDamage {
    fn note(&mut self, segment: SegmentId, what: &str, may_hide_entries: bool) {
        self.places.push(format!("{} {what}", live_name(segment)));
        self.may_lack_end |= may_hide_entries;
    }
}

/// The records whose headers are intact, and the end of the last one. An entry with a damaged body
/// stays, since its other blocks can be read.
fn survivors(file: &SegmentFile, damage: &mut LogDamage) -> Result<(Vec<Found>, u32), IoFault> {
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
            damage.note(
                file.id,
                &format!("is damaged from offset {end} to {offset}"),
                true,
            );
        }
        if let Ok((found, _)) = next(file, &buffer, offset) {
            records.push(found);
        } else {
            damage.note(
                file.id,
                &format!("has a damaged record at offset {offset}"),
                false,
            );
            let body = None;
            records.extend((header.kind == Kind::Entry).then_some(Found {
                header,
                offset,
                body,
            }));
        }
        (end, offset) = (after, after);
    }
    Ok((records, end))
}

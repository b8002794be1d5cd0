//! The outline of a sealed segment: its records without the bodies of entries, in a file beside it.
//!
//! A start replays the outline instead of reading the segment. The file is only a cache, and is not
//! synced: if it is missing or damaged, the start reads the segment and writes it again.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use millrace_model::GroupId;

use crate::disk::{self, File};
use crate::log::LogId;
use crate::log::record::{Header, Kind};
use crate::log::scan::{Found, Scan};
use crate::log::segment::SegmentFile;

/// The end of the file's name, in place of `seg`.
pub(crate) const EXTENSION: &str = "outline";

/// A later format must change it. An unknown one counts as a missing file.
const MAGIC: &[u8; 8] = b"millrol1";

/// Marks an entry that follows the last one of its group, in the same term.
const FOLLOWS: u64 = 0;

/// An outline that grows with its segment. Each record is a series of variable-length numbers:
/// kind, group, distance from the record before and length of the body; then tag, term and index,
/// unless it [`FOLLOWS`]; then the body of a vote or checkpoint. An entry takes about five bytes.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    bytes: Vec<u8>,
    /// The end of the last record.
    end: u32,
    /// The groups with a record, and the last entry of each.
    groups: BTreeMap<GroupId, Option<LogId>>,
}

impl Outline {
    pub(crate) fn of(scan: &Scan) -> Self {
        let mut outline = Self::default();
        for found in &scan.records {
            outline.note(&found.header, found.offset, found.body.as_deref());
        }
        outline
    }

    /// Adds the next record of the segment.
    pub(crate) fn note(&mut self, header: &Header, offset: u32, body: Option<&[u8]>) {
        let Header {
            kind, group, id, ..
        } = *header;
        // The next checkpoint has the committed positions. Only that the group exists matters.
        if kind == Kind::Seal || (kind == Kind::Committed && self.groups.contains_key(&group)) {
            return;
        }
        let mut follows = false;
        if !matches!(kind, Kind::Checkpoint | Kind::End) {
            let last = self.groups.entry(group).or_default();
            follows = kind == Kind::Entry && last.replace(id).map(after) == Some(id);
        }
        let code = if follows { FOLLOWS } else { kind as u64 };
        let place = [group.0, offset - self.end, header.body_len].map(u64::from);
        self.put([code].into_iter().chain(place));
        if !follows {
            self.put([header.tag.into(), id.term, id.index]);
        }
        if kind.has_control_body() {
            self.bytes.extend_from_slice(body.unwrap_or_default());
        }
        self.end = offset + u32::try_from(header.record_bytes()).expect("it lies in a segment");
    }

    fn put(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for mut number in numbers {
            while number >= 0x80 {
                self.bytes.push(number.to_le_bytes()[0] | 0x80);
                number >>= 7;
            }
            self.bytes.push(number.to_le_bytes()[0]);
        }
    }

    /// The file for `segment`, which has its end record.
    pub(crate) fn finish(self, segment: &SegmentFile) -> Unwritten {
        let sum = segment.salt.sum(&self.bytes).to_le_bytes();
        Unwritten {
            segment: segment.path.clone(),
            segment_bytes: segment.size,
            contents: [&MAGIC[..], &sum, &self.bytes].concat(),
        }
    }
}

fn after(id: LogId) -> LogId {
    LogId::new(id.term, id.index + 1)
}

/// The contents of an outline's file.
#[derive(Debug)]
pub(crate) struct Unwritten {
    segment: PathBuf,
    segment_bytes: u32,
    contents: Vec<u8>,
}

impl Unwritten {
    /// Writes the file, unless its segment was recycled. A failure only slows the next start.
    fn write(&self) {
        if !disk::exists(&self.segment) {
            return;
        }
        let path = self.segment.with_extension(EXTENSION);
        if let Err(error) = File::create(&path).and_then(|mut it| it.write_all(&self.contents)) {
            tracing::debug!(path = %path.display(), %error, "cannot write a segment's outline");
            remove(&self.segment);
        }
    }
}

/// The outlines of the newest sealed segments, oldest first. A start reads these segments whole,
/// and most are recycled before they need an outline.
#[derive(Debug, Default)]
pub(crate) struct Recent(VecDeque<Unwritten>);

impl Recent {
    /// Adds an outline, and writes the oldest ones until the segments of the rest fit into `bytes`.
    pub(crate) fn push(&mut self, outline: Unwritten, bytes: u64) {
        self.0.push_back(outline);
        while self
            .0
            .iter()
            .map(|it| u64::from(it.segment_bytes))
            .sum::<u64>()
            > bytes
        {
            self.0.pop_front().iter().for_each(Unwritten::write);
        }
    }
}

/// Deletes the outline of a segment, if it has one.
pub(crate) fn remove(segment: &Path) {
    // One that stays is deleted at the next start.
    let _ = disk::remove_file(segment.with_extension(EXTENSION));
}

/// The records of `segment`, if it has an intact outline.
pub(crate) fn read(segment: &SegmentFile) -> Option<Scan> {
    let mut contents = Vec::new();
    let read = |mut file: File| -> io::Result<usize> { file.read_to_end(&mut contents) };
    File::open(segment.path.with_extension(EXTENSION))
        .and_then(read)
        .ok()?;
    let (sum, records) = contents.strip_prefix(MAGIC)?.split_first_chunk()?;
    (u32::from_le_bytes(*sum) == segment.salt.sum(records)).then_some(())?;
    let (mut rest, mut last, mut scan) = (Rest(records), BTreeMap::new(), Scan::empty());
    let mut end = 0;
    while !rest.0.is_empty() {
        let found = rest.record(end, &mut last)?;
        end = found.offset + u32::try_from(found.header.record_bytes()).ok()?;
        scan.add(found, end);
    }
    scan.ended.then_some(scan)
}

/// What is left to decode.
struct Rest<'a>(&'a [u8]);

impl Rest<'_> {
    fn record(&mut self, end: u32, last: &mut BTreeMap<GroupId, LogId>) -> Option<Found> {
        let (code, group) = (self.number::<u8>()?, GroupId(self.number()?));
        let (offset, body_len) = (end.checked_add(self.number()?)?, self.number::<u32>()?);
        let (kind, tag, id) = match u64::from(code) {
            FOLLOWS => (Kind::Entry, 0, after(*last.get(&group)?)),
            _ => (
                Kind::of(code)?,
                self.number()?,
                LogId::new(self.number()?, self.number()?),
            ),
        };
        if kind == Kind::Entry {
            last.insert(group, id);
        }
        let mut body = None;
        if kind.has_control_body() {
            let (bytes, rest) = self.0.split_at_checked(body_len as usize)?;
            (body, self.0) = (Some(Bytes::copy_from_slice(bytes)), rest);
        }
        let header = Header {
            tag,
            body_len,
            ..Header::bare(kind, group, Some(id))
        };
        Some(Found {
            header,
            offset,
            body,
        })
    }

    fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let length = self.0.iter().take(10).position(|byte| *byte < 0x80)? + 1;
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        let number = bytes
            .iter()
            .rev()
            .fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
        T::try_from(number).ok()
    }
}

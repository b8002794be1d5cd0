//! Outlines: sidecar files that list the records of a sealed segment, without the bodies of
//! entries.
//!
//! At startup, the log replays the outline instead of reading the segment. An outline is only a
//! cache, and is not synced. If it is missing or damaged, the segment is read and the outline is
//! written again.

use std::collections::{BTreeMap, VecDeque};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use millrace_model::GroupId;

use crate::disk::{self, File};
use crate::log::LogId;
use crate::log::record::{Header, Kind};
use crate::log::scan::{Scan, ScannedRecord};
use crate::log::segment::SegmentFile;

/// Replaces `seg` in the segment's file name.
pub(crate) const EXTENSION: &str = "outline";

/// Must change with the format. A file with an unknown magic number is treated as missing.
const MAGIC: &[u8; 8] = b"millrol1";

/// The record code for an entry that directly follows its group's previous entry, in the same term.
const FOLLOWS: u64 = 0;

/// Builds an outline while its segment is written. An entry takes about five bytes.
///
/// Each record is a series of varints: the kind, the group, the distance from the previous record,
/// and the body length. Next come the tag, term and index, unless the kind is [`FOLLOWS`]. Votes
/// and checkpoints end with their body.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    bytes: Vec<u8>,
    /// The end of the last record.
    end: u32,
    /// The groups with a record, and the last entry of each.
    groups: BTreeMap<GroupId, Option<LogId>>,
}

impl Outline {
    pub(crate) fn from_scan(scan: &Scan) -> Self {
        let mut outline = Self::default();
        for record in &scan.records {
            outline.add(&record.header, record.offset, record.body.as_deref());
        }
        outline
    }

    /// Adds the next record of the segment.
    pub(crate) fn add(&mut self, header: &Header, offset: u32, body: Option<&[u8]>) {
        let Header {
            kind, group, id, ..
        } = *header;
        // The next checkpoint has the committed positions, so the outline only has to show that the
        // group exists.
        if kind == Kind::Seal || (kind == Kind::Committed && self.groups.contains_key(&group)) {
            return;
        }

        let mut follows = false;
        if !matches!(kind, Kind::Checkpoint | Kind::End) {
            let last_entry = self.groups.entry(group).or_default();
            if kind == Kind::Entry {
                follows = last_entry.map(next_id) == Some(id);
                *last_entry = Some(id);
            }
        }

        let code = if follows { FOLLOWS } else { kind as u64 };
        let fields = [group.0, offset - self.end, header.body_len].map(u64::from);
        self.put([code].into_iter().chain(fields));
        if !follows {
            self.put([header.tag.into(), id.term, id.index]);
        }
        if kind.has_control_body() {
            self.bytes.extend_from_slice(body.unwrap_or_default());
        }
        self.end =
            offset + u32::try_from(header.record_bytes()).expect("a record fits its segment");
    }

    /// Appends `numbers` as varints.
    fn put(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for mut number in numbers {
            while number >= 0x80 {
                self.bytes.push(number.to_le_bytes()[0] | 0x80);
                number >>= 7;
            }
            self.bytes.push(number.to_le_bytes()[0]);
        }
    }

    /// Encodes the outline file for `segment`, which must have its end record.
    pub(crate) fn finish(self, segment: &SegmentFile) -> OutlineFile {
        let sum = segment.salt.sum(&self.bytes).to_le_bytes();
        OutlineFile {
            segment: segment.path.clone(),
            segment_bytes: segment.size,
            contents: [&MAGIC[..], &sum, &self.bytes].concat(),
        }
    }
}

fn next_id(id: LogId) -> LogId {
    LogId::new(id.term, id.index + 1)
}

/// An encoded outline that has not been written yet.
#[derive(Debug)]
pub(crate) struct OutlineFile {
    segment: PathBuf,
    segment_bytes: u32,
    contents: Vec<u8>,
}

impl OutlineFile {
    /// Writes the file, unless its segment was recycled. A failure only slows the next start.
    fn write(&self) {
        if !disk::exists(&self.segment) {
            return;
        }
        let path = self.segment.with_extension(EXTENSION);
        if let Err(error) = File::create(&path).and_then(|mut file| file.write_all(&self.contents))
        {
            tracing::debug!(path = %path.display(), %error, "cannot write a segment's outline");
            remove(&self.segment);
        }
    }
}

/// The unwritten outlines of the newest sealed segments, oldest first. These segments are read in
/// full at startup, and most are recycled before they need an outline.
#[derive(Debug, Default)]
pub(crate) struct PendingOutlines(VecDeque<OutlineFile>);

impl PendingOutlines {
    /// Adds an outline, and writes the oldest ones until the segments of the rest fit into `bytes`.
    pub(crate) fn push(&mut self, outline: OutlineFile, bytes: u64) {
        self.0.push_back(outline);
        let segment_bytes = |files: &VecDeque<OutlineFile>| -> u64 {
            files.iter().map(|file| u64::from(file.segment_bytes)).sum()
        };
        while segment_bytes(&self.0) > bytes {
            if let Some(oldest) = self.0.pop_front() {
                oldest.write();
            }
        }
    }
}

/// Deletes the outline of a segment, if it has one.
pub(crate) fn remove(segment: &Path) {
    // If the removal fails, the next startup deletes the file.
    let _ = disk::remove_file(segment.with_extension(EXTENSION));
}

/// Reads the records of `segment` from its outline. Returns `None` if that is missing or damaged.
pub(crate) fn read(segment: &SegmentFile) -> Option<Scan> {
    let mut contents = Vec::new();
    let mut file = File::open(segment.path.with_extension(EXTENSION)).ok()?;
    file.read_to_end(&mut contents).ok()?;
    let (sum, records) = contents.strip_prefix(MAGIC)?.split_first_chunk()?;
    if u32::from_le_bytes(*sum) != segment.salt.sum(records) {
        return None;
    }
    let mut decoder = Decoder(records);
    let mut last_entries = BTreeMap::new();
    let mut scan = Scan::empty();
    let mut end = 0;
    while !decoder.0.is_empty() {
        let record = decoder.record(end, &mut last_entries)?;
        end = record.offset + u32::try_from(record.header.record_bytes()).ok()?;
        scan.add(record, end);
    }
    scan.has_end_record.then_some(scan)
}

/// Reads records from the front of the remaining bytes.
struct Decoder<'a>(&'a [u8]);

impl Decoder<'_> {
    /// Decodes the record after the one that ends at offset `end`, and updates `last_entries`.
    fn record(
        &mut self,
        end: u32,
        last_entries: &mut BTreeMap<GroupId, LogId>,
    ) -> Option<ScannedRecord> {
        let code: u8 = self.number()?;
        let group = GroupId(self.number()?);
        let offset = end.checked_add(self.number()?)?;
        let body_len: u32 = self.number()?;
        let (kind, tag, id) = match u64::from(code) {
            FOLLOWS => (Kind::Entry, 0, next_id(*last_entries.get(&group)?)),
            _ => (
                Kind::from_byte(code)?,
                self.number()?,
                LogId::new(self.number()?, self.number()?),
            ),
        };

        if kind == Kind::Entry {
            last_entries.insert(group, id);
        }
        let mut body = None;
        if kind.has_control_body() {
            let (bytes, rest) = self.0.split_at_checked(body_len as usize)?;
            body = Some(Bytes::copy_from_slice(bytes));
            self.0 = rest;
        }

        let header = Header {
            tag,
            body_len,
            ..Header::bare(kind, group, Some(id))
        };
        Some(ScannedRecord {
            header,
            offset,
            body,
        })
    }

    /// Decodes a varint, which has at most ten bytes.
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

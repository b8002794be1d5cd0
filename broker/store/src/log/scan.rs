//! Reads a segment record by record, and finds the evidence that distinguishes a torn tail from
//! damage.

use bytes::Bytes;

use crate::fault::{Damage, IoFault};
use crate::log::record::{ALIGN, HEADER_BYTES, Header, Kind, body_is_valid, table_bytes};
use crate::log::segment::{FIRST_RECORD, SegmentFile};

/// A record of a segment.
#[derive(Debug)]
pub(crate) struct ScannedRecord {
    pub(crate) header: Header,
    pub(crate) offset: u32,
    /// The body, for votes and checkpoints only.
    pub(crate) body: Option<Bytes>,
}

impl ScannedRecord {
    /// Returns the offset just after this record.
    pub(crate) fn end(&self) -> u32 {
        self.offset + u32::try_from(self.header.record_bytes()).expect("a record fits its segment")
    }
}

/// The valid records at the start of a segment.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) records: Vec<ScannedRecord>,
    /// The offset just after the last valid record.
    pub(crate) end: u32,
    /// Whether the last valid record is the segment's end record.
    pub(crate) has_end_record: bool,
    /// Why no further record could be read at `end`.
    pub(crate) reason: &'static str,
    /// The highest `synced` offset among the valid records.
    pub(crate) synced: u32,
    /// The first entry that was accepted with a damaged body.
    pub(crate) damage: Option<Damage>,
}

/// The valid record headers that follow the first unreadable record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TrailingRecords {
    pub(crate) proof: Option<SyncProof>,
    /// The offset just after the last trailing record.
    pub(crate) end: u32,
}

/// A later record whose header proves that the unreadable record had been synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SyncProof {
    pub(crate) offset: u32,
    pub(crate) synced: u32,
}

/// Reads `file` into `buffer`, and decodes its records up to the first invalid one.
pub(crate) fn scan(file: &SegmentFile, buffer: &mut Vec<u8>) -> Result<Scan, IoFault> {
    buffer.resize(file.size as usize, 0);
    file.read_at(buffer, 0)?;
    let mut scan = Scan::empty();
    scan.add_valid_records(file, buffer);
    Ok(scan)
}

impl Scan {
    pub(crate) fn empty() -> Self {
        Self {
            records: Vec::new(),
            end: FIRST_RECORD,
            has_end_record: false,
            reason: "no end record",
            synced: FIRST_RECORD,
            damage: None,
        }
    }

    fn add_valid_records(&mut self, file: &SegmentFile, buffer: &[u8]) {
        while !self.has_end_record {
            let rest = buffer.get(self.end as usize..).unwrap_or_default();
            match record_at(file, rest, self.end) {
                Ok(record) => {
                    let end = record.end();
                    self.add(record, end);
                }
                Err(reason) => {
                    self.reason = reason;
                    return;
                }
            }
        }
    }

    /// Continues past entries whose header is intact, since a replay needs nothing else of them.
    /// `was_synced` tells damage at an offset from a torn write.
    pub(crate) fn pass_damaged_entries(
        &mut self,
        file: &SegmentFile,
        buffer: &[u8],
        was_synced: impl Fn(u32) -> bool,
    ) {
        while !self.has_end_record {
            let offset = self.end;
            let rest = buffer.get(offset as usize..).unwrap_or_default();
            let Some(header) = Header::decode(rest, file.salt, offset) else {
                return;
            };
            if header.kind != Kind::Entry || !was_synced(offset) {
                return;
            }

            self.damage
                .get_or_insert(Damage::new(&file.path, offset.into(), self.reason));
            let record = ScannedRecord {
                header,
                offset,
                body: None,
            };
            let end = record.end();
            self.add(record, end);
            self.add_valid_records(file, buffer);
        }
    }

    pub(crate) fn add(&mut self, record: ScannedRecord, end: u32) {
        self.has_end_record = record.header.kind == Kind::End;
        self.synced = self.synced.max(record.header.synced);
        self.records.push(record);
        self.end = end;
    }

    pub(crate) fn checkpoints(&self) -> impl DoubleEndedIterator<Item = &ScannedRecord> {
        self.records
            .iter()
            .filter(|record| record.header.kind == Kind::Checkpoint)
    }
}

/// Decodes and verifies the record at the start of `rest`, which was read from `offset`.
pub(crate) fn record_at(
    file: &SegmentFile,
    rest: &[u8],
    offset: u32,
) -> Result<ScannedRecord, &'static str> {
    let header = Header::decode(rest, file.salt, offset).ok_or("no valid record header")?;
    let bytes = rest
        .get(..header.record_bytes())
        .ok_or("a record reaches beyond the end of the segment")?;
    let body_len = header.body_len as usize;
    let table_len = table_bytes(body_len);
    let (table, body) = bytes[HEADER_BYTES..][..table_len + body_len].split_at(table_len);
    if !body_is_valid(&header, table, body) {
        return Err("the checksum of a record's body is wrong");
    }
    let needs_body = header.kind.has_control_body();
    Ok(ScannedRecord {
        header,
        offset,
        body: needs_body.then(|| Bytes::copy_from_slice(body)),
    })
}

/// Searches after `scan_end` for records written since the file was last
/// reused. A client cannot forge such a record in a body, since the salt of the checksum is secret.
pub(crate) fn scan_trailing(file: &SegmentFile, buffer: &[u8], scan_end: u32) -> TrailingRecords {
    let mut trailing = TrailingRecords {
        proof: None,
        end: scan_end,
    };
    for offset in (scan_end..file.size).step_by(ALIGN) {
        let Some(header) = Header::decode(&buffer[offset as usize..], file.salt, offset) else {
            continue;
        };
        if header.synced > scan_end && trailing.proof.is_none() {
            trailing.proof = Some(SyncProof {
                offset,
                synced: header.synced,
            });
        }
        let end = u64::from(offset) + header.record_bytes() as u64;
        let end_in_file = u32::try_from(end).unwrap_or(u32::MAX).min(file.size);
        trailing.end = trailing.end.max(end_in_file);
    }
    trailing
}

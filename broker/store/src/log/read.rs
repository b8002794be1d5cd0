//! Reads records that are no longer in memory, and verifies what it reads.

use bytes::Bytes;
use millrace_model::GroupId;

use crate::fault::{Damage, IoFault};
use crate::log::index::{EntryLocation, Slot};
use crate::log::record::{
    BLOCK_BYTES, HEADER_BYTES, Header, Kind, blocks_are_valid, body_is_valid, record_bytes,
    table_bytes,
};
use crate::log::segment::SegmentFile;
use crate::log::{LogEntry, LogError};

/// Reads bytes of a segment: either [`SegmentFile::read_at`] or [`SegmentFile::read_cached`].
pub(crate) type ReadFn = fn(&SegmentFile, &mut [u8], u32) -> Result<(), IoFault>;

/// Reads and verifies the entry of `group` at `location`.
pub(crate) fn entry(
    file: &SegmentFile,
    group: GroupId,
    location: &EntryLocation,
    read_file: ReadFn,
) -> Result<LogEntry, LogError> {
    let Slot { offset, body_len } = location.slot;
    let mut record = vec![0; record_bytes(body_len as usize)];
    read_file(file, &mut record, offset)?;
    let header = check_header(file, group, location, &record)?;
    let start = HEADER_BYTES + table_bytes(body_len as usize);
    let end = start + body_len as usize;
    if !body_is_valid(&header, &record[HEADER_BYTES..start], &record[start..end]) {
        return Err(damaged(file, location, "the checksum of the body is wrong"));
    }
    let body = Bytes::from(record).slice(start..end);
    Ok(LogEntry {
        term: header.id.term,
        index: header.id.index,
        tag: header.tag,
        body,
    })
}

/// Reads the bytes `from..to` of an entry's body. Of a large body, only the enclosing blocks are
/// read and verified.
pub(crate) fn slice(
    file: &SegmentFile,
    group: GroupId,
    location: &EntryLocation,
    from: usize,
    to: usize,
    read_file: ReadFn,
) -> Result<Bytes, LogError> {
    let Slot { offset, body_len } = location.slot;
    let body_len = body_len as usize;
    assert!(
        from <= to && to <= body_len,
        "the caller compared {from}..{to} with the length {body_len}"
    );
    if body_len <= BLOCK_BYTES {
        let entry = entry(file, group, location, read_file)?;
        return Ok(entry.body.slice(from..to));
    }

    let mut head = vec![0; HEADER_BYTES + table_bytes(body_len)];
    read_file(file, &mut head, offset)?;
    let header = check_header(file, group, location, &head)?;
    let table = &head[HEADER_BYTES..];
    if crc32c::crc32c(table) != header.body_sum {
        let reason = "the checksum of the block checksums is wrong";
        return Err(damaged(file, location, reason));
    }

    let first_block = from / BLOCK_BYTES;
    let start = first_block * BLOCK_BYTES;
    let end = to.next_multiple_of(BLOCK_BYTES).min(body_len);
    let mut blocks = vec![0; end - start];
    let offset_in_record = u32::try_from(head.len() + start).expect("the body is in the segment");
    read_file(file, &mut blocks, offset + offset_in_record)?;
    if !blocks_are_valid(table, first_block, &blocks) {
        return Err(damaged(file, location, "the checksum of a block is wrong"));
    }
    Ok(Bytes::from(blocks).slice(from - start..to - start))
}

/// Decodes the header at the start of `bytes`, and checks that it belongs to the expected entry.
fn check_header(
    file: &SegmentFile,
    group: GroupId,
    location: &EntryLocation,
    bytes: &[u8],
) -> Result<Header, LogError> {
    let header = Header::decode(bytes, file.salt, location.slot.offset);
    let matches_index = |header: &Header| {
        (header.kind, header.group, header.id, header.body_len)
            == (Kind::Entry, group, location.id, location.slot.body_len)
    };
    let reason = "the header of the record does not match the index";
    header
        .filter(matches_index)
        .ok_or_else(|| damaged(file, location, reason))
}

fn damaged(file: &SegmentFile, location: &EntryLocation, reason: &str) -> LogError {
    let reason = format!(
        "entry {} of term {}: {reason}",
        location.id.index, location.id.term
    );
    Damage::new(&file.path, location.slot.offset.into(), reason).into()
}

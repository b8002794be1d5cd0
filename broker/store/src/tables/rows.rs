//! The reserved keys that the tables use for their own rows, and the names of keyspaces.
//!
//! A payload is *spilled* once it has been moved from the log into the tables.

use millrace_model::{GroupId, PayloadRef};

use crate::log::SegmentId;

/// The first byte of every reserved key. No key of the state machine starts with it.
pub(crate) const RESERVED: u8 = 0;

/// The first key that is not reserved.
pub(crate) const FIRST: &[u8] = &[RESERVED + 1];

/// The key of the last commit's index (8 bytes, big-endian). This row marks a keyspace as complete.
pub(crate) const APPLIED: &[u8] = &[RESERVED, b'a'];

/// The key of the tables' format version (8 bytes, big-endian), which every complete keyspace has.
/// The version covers reserved rows, pages, keyspaces and spilled payloads. The state machine
/// versions its own rows.
pub(crate) const FORMAT: &[u8] = &[RESERVED, b'f'];

/// The [`FORMAT`] that this broker writes, and the newest that it reads.
pub(crate) const FORMAT_MAX: u64 = 1;

/// The key of the [`stamp`](crate::tables::journal::stamp) in a batch of fjall. Only the journal's
/// verification reads it.
pub(crate) const STAMP: &[u8] = &[RESERVED, b'n'];

/// The key of the group's [`SpillState`](crate::tables::spilled::SpillState).
pub(crate) const SPILLED: &[u8] = &[RESERVED, b'z'];

/// The prefix of the reference counts of spilled payloads, one row per payload.
pub(crate) const PAYLOADS: &[u8] = &[RESERVED, b'p'];

/// The first key after those counts.
pub(crate) const PAYLOADS_END: &[u8] = &[RESERVED, b'p' + 1];

pub(crate) const PAYLOAD_KEY_BYTES: usize = 16;

/// The prefix of the reference counts of segments. The key ends with the segment's number, and the
/// value holds references and bytes. Each is 8 bytes, big-endian.
pub(crate) const COUNTS: &[u8] = &[RESERVED, b'r'];

/// The prefix of system rows. The row's name follows.
pub(crate) const SYSTEM: &[u8] = &[RESERVED, b's'];

/// Returns the key of a segment's reference count.
pub(crate) fn count_key(segment: SegmentId) -> Vec<u8> {
    [COUNTS, &segment.0.to_be_bytes()].concat()
}

/// Returns the key of a spilled payload's bytes: index, offset and length, big-endian. The length
/// is included because an empty payload shares its offset with the next one.
pub(crate) fn payload_key(payload: PayloadRef) -> [u8; PAYLOAD_KEY_BYTES] {
    let mut key = [0; PAYLOAD_KEY_BYTES];
    key[..8].copy_from_slice(&payload.index.to_be_bytes());
    key[8..12].copy_from_slice(&payload.offset.to_be_bytes());
    key[12..].copy_from_slice(&payload.len.to_be_bytes());
    key
}

/// Inverse of [`payload_key`].
pub(crate) fn read_payload_key(key: &[u8]) -> Option<PayloadRef> {
    let (index, rest) = key.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    Some(PayloadRef {
        index: u64::from_be_bytes(*index),
        offset: u32::from_be_bytes(*offset),
        len: u32::from_be_bytes(rest.try_into().ok()?),
    })
}

/// Returns the key of a spilled payload's reference count.
pub(crate) fn payload_count_key(payload: PayloadRef) -> Vec<u8> {
    [PAYLOADS, &payload_key(payload)].concat()
}

pub(crate) fn system_key(name: &str) -> Vec<u8> {
    [SYSTEM, name.as_bytes()].concat()
}

/// Encodes a number as the value of a row.
pub(crate) fn number(value: u64) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

/// Inverse of [`number`].
pub(crate) fn read_number(value: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(value.try_into().ok()?))
}

/// Which of a group's two keyspaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Rows, counts and positions.
    Rows,
    /// The bytes of spilled payloads.
    Payloads,
}

impl Part {
    fn letter(self) -> char {
        match self {
            Self::Rows => 'g',
            Self::Payloads => 'p',
        }
    }
}

/// Returns the name of a group's keyspace. Each received snapshot starts a new generation.
pub(crate) fn keyspace_name(part: Part, group: GroupId, generation: u64) -> String {
    format!("{}{group}-{generation}", part.letter())
}

/// Parses the generation from a keyspace name. Returns `None` for another group or part.
pub(crate) fn generation_of(part: Part, group: GroupId, name: &str) -> Option<u64> {
    name.strip_prefix(&format!("{}{group}-", part.letter()))?
        .parse()
        .ok()
}

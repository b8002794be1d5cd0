//! Encodes and verifies the chunks of a snapshot.

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use millrace_model::Fault;

/// The snapshot format that this broker reads and writes.
pub const FORMAT: u16 = 1;

/// The maximum size of a chunk's payload, in bytes.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;

/// Bytes of a chunk's header.
pub const CHUNK_HEADER_BYTES: usize = 28;

const MAGIC: &[u8; 4] = b"MRSC";

/// The offset of the checksum in the header.
const SUM_AT: usize = CHUNK_HEADER_BYTES - 4;

/// The position of a chunk in its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    First = 1,
    Middle = 2,
    Last = 3,
}

/// The fields of a chunk's header that identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    /// A random number that all chunks of one transfer share.
    pub(crate) stream: u64,
    pub(crate) sequence: u32,
}

/// Returns the fault for an invalid or misordered chunk.
pub(crate) fn invalid(reason: impl std::fmt::Display) -> Fault {
    Fault::new("receive a snapshot", reason)
}

/// Returns the total length of the chunk that starts with `header`. This splits a stream of
/// concatenated chunks.
///
/// # Errors
/// `header` is not a chunk header.
pub fn chunk_bytes(header: &[u8; CHUNK_HEADER_BYTES]) -> Result<usize, Fault> {
    let (_, length_and_sum) = header.split_at(SUM_AT - 4);
    let length = length_and_sum.first_chunk().copied().unwrap_or_default();
    let length = u32::from_le_bytes(length) as usize;
    if !header.starts_with(MAGIC) || length > CHUNK_BYTES_MAX {
        return Err(invalid("not a snapshot chunk"));
    }
    Ok(CHUNK_HEADER_BYTES + length)
}

impl Header {
    /// Builds a chunk from this header and `payload`.
    pub(crate) fn encode(self, payload: &[u8]) -> Bytes {
        assert!(
            payload.len() <= CHUNK_BYTES_MAX,
            "the caller splits payloads"
        );
        let mut chunk = BytesMut::with_capacity(CHUNK_HEADER_BYTES + payload.len());
        chunk.put_slice(MAGIC);
        chunk.put_u16_le(FORMAT);
        chunk.put_u8(self.kind as u8);
        chunk.put_u8(0);
        chunk.put_u64_le(self.stream);
        chunk.put_u32_le(self.sequence);
        chunk.put_u32_le(u32::try_from(payload.len()).expect("at most 1 MiB"));
        chunk.put_u32_le(crc32c::crc32c_append(crc32c::crc32c(&chunk), payload));
        chunk.put_slice(payload);
        chunk.freeze()
    }

    /// Verifies an untrusted chunk, and splits it into header and payload.
    pub(crate) fn decode(chunk: &Bytes) -> Result<(Self, Bytes), Fault> {
        if chunk.len() > CHUNK_HEADER_BYTES + CHUNK_BYTES_MAX {
            let reason = format!("a chunk of {} bytes is too long", chunk.len());
            return Err(invalid(reason));
        }
        let Some(header) = chunk.first_chunk::<CHUNK_HEADER_BYTES>() else {
            let reason = format!("a chunk of {} bytes is truncated", chunk.len());
            return Err(invalid(reason));
        };

        let Some(mut fields) = header.strip_prefix(MAGIC) else {
            return Err(invalid("not a snapshot chunk"));
        };
        let format = fields.get_u16_le();
        if format != FORMAT {
            let reason = format!(
                "the snapshot has format {format}, this broker reads {FORMAT}: the sender is newer"
            );
            return Err(invalid(reason));
        }

        let kind = fields.get_u8();
        let _reserved = fields.get_u8();
        let stream = fields.get_u64_le();
        let sequence = fields.get_u32_le();
        let len = fields.get_u32_le() as usize;
        let expected_sum = fields.get_u32_le();

        let payload = chunk.slice(CHUNK_HEADER_BYTES..);
        if payload.len() != len {
            let reason = format!("chunk {sequence} has {} bytes of {len}", payload.len());
            return Err(invalid(reason));
        }
        let sum = crc32c::crc32c_append(crc32c::crc32c(&header[..SUM_AT]), &payload);
        if sum != expected_sum {
            return Err(invalid(format!(
                "the checksum of chunk {sequence} is wrong: it was damaged in transit"
            )));
        }

        let kind = match kind {
            1 => Kind::First,
            2 => Kind::Middle,
            3 => Kind::Last,
            other => {
                return Err(invalid(format!(
                    "chunk {sequence} has unknown kind {other}"
                )));
            }
        };
        let header = Self {
            kind,
            stream,
            sequence,
        };
        Ok((header, payload))
    }
}

//! Reads the chunks of a snapshot, and checks each as it arrives.

use std::fmt;

use bytes::{Buf as _, Bytes, BytesMut};
use millrace_model::base::digest::{Digest, Digester};
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::snapshot::chunk::{Header, Kind, invalid};
use crate::snapshot::{RECORD_HEADER_BYTES, RECORD_PAYLOAD, RECORD_ROW, VALUE_BYTES_MAX};
use crate::tables::rows;

/// Bytes of the first chunk's payload.
const FIRST_BYTES: usize = 4 + 8;
/// Bytes of the last chunk's payload.
const LAST_BYTES: usize = 4 + 8 + 32;

/// Decodes one snapshot. It verifies each chunk on arrival, and the overall digest with the last
/// chunk.
#[derive(Default)]
pub struct Reader {
    /// The random number that all chunks of the snapshot share.
    stream: Option<u64>,
    /// The sequence number that the next chunk must have.
    sequence: u32,
    /// Set by the first chunk.
    origin: Option<Origin>,
    /// The start of a record that continues in the next chunk.
    partial_record: BytesMut,
    records: u64,
    digester: Digester,
    /// Set by the last chunk.
    digest: Option<Digest>,
}

/// The contents of the first chunk.
#[derive(Clone, Copy, Debug)]
struct Origin {
    group: GroupId,
    applied: u64,
}

/// A summary of a complete snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The group that the snapshot was taken from.
    pub group: GroupId,
    /// The index of the last entry that it includes.
    pub applied: u64,
    /// The number of payloads and rows.
    pub records: u64,
    /// The digest of all records.
    pub digest: Digest,
}

/// A decoded record.
pub(crate) enum Record {
    /// A stored event, with the number of references to it.
    Payload(PayloadRef, u64, Bytes),
    /// A row: key and value.
    Row(Bytes, Bytes),
}

impl Reader {
    /// Verifies the next chunk, and discards its records.
    ///
    /// # Errors
    /// The chunk is damaged, truncated, too long, out of order, repeated, from another snapshot, or
    /// in a newer format. The reader cannot be used afterwards.
    pub fn check(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        self.read(chunk, |_| Ok(()))
    }

    /// Verifies the next chunk, and passes each record that ends in it to `on_record`.
    ///
    /// # Errors
    /// As [`Reader::check`], or the error of `on_record`.
    pub(crate) fn read(
        &mut self,
        chunk: &Bytes,
        mut on_record: impl FnMut(Record) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (header, payload) = Header::decode(chunk)?;
        self.check_order(&header)?;
        self.sequence += 1;
        match header.kind {
            Kind::First => self.first_chunk(&payload),
            Kind::Middle => {
                self.partial_record.extend_from_slice(&payload);
                while let Some(record) = self.next_record()? {
                    on_record(record)?;
                }
                Ok(())
            }
            Kind::Last => self.last_chunk(&payload),
        }
    }

    /// Returns the snapshot's group, once the first chunk has been read.
    pub fn group(&self) -> Option<GroupId> {
        self.origin.map(|origin| origin.group)
    }

    /// Returns the summary, once the last chunk has been read.
    ///
    /// # Errors
    /// Chunks are missing.
    pub fn contents(&self) -> Result<Contents, Fault> {
        let (Some(Origin { group, applied }), Some(digest)) = (self.origin, self.digest) else {
            let reason = format!(
                "it ends after {} chunks, without the last one",
                self.sequence
            );
            return Err(invalid(reason));
        };
        Ok(Contents {
            group,
            applied,
            records: self.records,
            digest,
        })
    }

    fn check_order(&mut self, header: &Header) -> Result<(), Fault> {
        let sequence = header.sequence;
        if self.digest.is_some() {
            let reason = format!("chunk {sequence} comes after the last one");
            return Err(invalid(reason));
        }
        if sequence != self.sequence {
            let expected = self.sequence;
            let reason = format!("expected chunk {expected}, got {sequence}");
            return Err(invalid(reason));
        }
        if *self.stream.get_or_insert(header.stream) != header.stream {
            let reason = format!("chunk {sequence} belongs to another snapshot");
            return Err(invalid(reason));
        }
        if (header.kind == Kind::First) != (sequence == 0) {
            let reason = format!("chunk {sequence} has an unexpected kind");
            return Err(invalid(reason));
        }
        Ok(())
    }

    fn first_chunk(&mut self, payload: &Bytes) -> Result<(), Fault> {
        if payload.len() != FIRST_BYTES {
            return Err(invalid("the first chunk has a wrong length"));
        }
        let mut rest = payload.clone();
        self.origin = Some(Origin {
            group: GroupId(rest.get_u32_le()),
            applied: rest.get_u64_le(),
        });
        Ok(())
    }

    /// Decodes the next record, if it has arrived completely.
    fn next_record(&mut self) -> Result<Option<Record>, Fault> {
        let Some(mut header) = self.partial_record.get(..RECORD_HEADER_BYTES) else {
            return Ok(None);
        };
        let kind = header.get_u8();
        let key_len = usize::from(header.get_u16_le());
        let value_len = header.get_u32_le() as usize;
        if value_len > VALUE_BYTES_MAX {
            let reason = format!("a record of {value_len} bytes is too long");
            return Err(invalid(reason));
        }
        if self.partial_record.len() < RECORD_HEADER_BYTES + key_len + value_len {
            return Ok(None);
        }
        self.partial_record.advance(RECORD_HEADER_BYTES);
        let key = self.partial_record.split_to(key_len).freeze();
        let value = self.partial_record.split_to(value_len).freeze();
        self.digester.row(&key, &value);
        self.records += 1;
        decode_record(kind, key, value).map(Some)
    }

    fn last_chunk(&mut self, payload: &Bytes) -> Result<(), Fault> {
        if payload.len() != LAST_BYTES || !self.partial_record.is_empty() {
            return Err(invalid(
                "the last chunk has a wrong length, or a record before it is truncated",
            ));
        }

        let mut rest = payload.clone();
        let chunks = rest.get_u32_le();
        let records = rest.get_u64_le();
        let digest = self.digester.finish();
        if (chunks, records) != (self.sequence, self.records) || rest != digest.0[..] {
            let reason = format!(
                "the sender reported {records} records in {chunks} chunks, but {} arrived in {}; \
                 or their digests differ",
                self.records, self.sequence
            );
            return Err(invalid(reason));
        }
        self.digest = Some(digest);
        Ok(())
    }
}

fn decode_record(kind: u8, key: Bytes, value: Bytes) -> Result<Record, Fault> {
    match kind {
        RECORD_PAYLOAD => {
            let location = rows::read_payload_key(&key);
            let count = value.first_chunk().map(|count| u64::from_le_bytes(*count));
            let (Some(location), Some(count)) = (location, count) else {
                return Err(invalid("a payload has no location or reference count"));
            };
            Ok(Record::Payload(location, count, value.slice(8..)))
        }
        RECORD_ROW => Ok(Record::Row(key, value)),
        other => Err(invalid(format!("a record has unknown kind {other}"))),
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("origin", &self.origin)
            .field("expects", &self.sequence)
            .finish_non_exhaustive()
    }
}

//! Reads the chunks of a snapshot, and checks each as it arrives.

use std::fmt;

use bytes::{Buf as _, Bytes, BytesMut};
use millrace_model::base::digest::{Digest, Digester};
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::snapshot::chunk::{Header, Kind, bad};
use crate::snapshot::{RECORD_HEADER_BYTES, RECORD_PAYLOAD, RECORD_ROW, VALUE_BYTES_MAX};
use crate::tables::rows;

/// Bytes of the first chunk's payload.
const FIRST_BYTES: usize = 4 + 8;
/// Bytes of the last chunk's payload.
const LAST_BYTES: usize = 4 + 8 + 32;

/// Reads the chunks of one snapshot: each is checked when it comes, and all of them with the last.
#[derive(Default)]
pub struct Reader {
    stream: Option<u64>,
    sequence: u32,
    /// Which group it is of, and the last entry applied there: the first chunk tells.
    of: Option<(GroupId, u64)>,
    /// The beginning of a record.
    carry: BytesMut,
    records: u64,
    digester: Digester,
    /// Set by the last chunk.
    digest: Option<Digest>,
}

/// What a whole snapshot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The group that it is of.
    pub group: GroupId,
    /// The index of the last entry that it knows of.
    pub applied: u64,
    /// Its payloads and rows.
    pub records: u64,
    /// The digest of them all.
    pub digest: Digest,
}

/// A part of a group.
pub(crate) enum Record {
    /// A stored event, with the number of references to it.
    Payload(PayloadRef, u64, Bytes),
    /// A row: key and value.
    Row(Bytes, Bytes),
}

impl Reader {
    /// Checks the next chunk, and forgets what is in it.
    ///
    /// # Errors
    /// It is damaged, cut off, too long, out of order, repeated, of another snapshot, or of a newer
    /// form. Nothing can be read any more then.
    pub fn check(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        self.read(chunk, |_| Ok(()))
    }

    /// Checks the next chunk, and gives the records that end in it.
    ///
    /// # Errors
    /// As [`Reader::check`], or that of `take`.
    pub(crate) fn read(
        &mut self,
        chunk: &Bytes,
        mut take: impl FnMut(Record) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (header, payload) = Header::decode(chunk)?;
        self.check_order(&header)?;
        self.sequence += 1;
        match header.kind {
            Kind::First => self.first(&payload),
            Kind::Middle => {
                self.carry.extend_from_slice(&payload);
                while let Some(record) = self.record()? {
                    take(record)?;
                }
                Ok(())
            }
            Kind::Last => self.last(&payload),
        }
    }

    /// The sequence number of the chunk that must come next.
    pub fn expects(&self) -> u32 {
        self.sequence
    }

    /// Which group it is of, once the first chunk is there.
    pub fn group(&self) -> Option<GroupId> {
        self.of.map(|(group, _)| group)
    }

    /// The content, once the last chunk is there.
    ///
    /// # Errors
    /// Chunks are missing.
    pub fn contents(&self) -> Result<Contents, Fault> {
        let (Some((group, applied)), Some(digest)) = (self.of, self.digest) else {
            let reason = format!(
                "it ends after {} chunks, without the last one",
                self.sequence
            );
            return Err(bad(reason));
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
            return Err(bad(format!("chunk {sequence} comes after the last one")));
        }
        if sequence != self.sequence {
            let expected = self.sequence;
            let reason = format!("expected chunk {expected}, got {sequence}");
            return Err(bad(reason));
        }
        if *self.stream.get_or_insert(header.stream) != header.stream {
            return Err(bad(format!("chunk {sequence} belongs to another snapshot")));
        }
        if (header.kind == Kind::First) != (sequence == 0) {
            let reason = format!("chunk {sequence} has an unexpected kind");
            return Err(bad(reason));
        }
        Ok(())
    }

    fn first(&mut self, payload: &Bytes) -> Result<(), Fault> {
        if payload.len() != FIRST_BYTES {
            return Err(bad("the first chunk has a wrong length"));
        }
        let mut rest = payload.clone();
        self.of = Some((GroupId(rest.get_u32_le()), rest.get_u64_le()));
        Ok(())
    }

    /// The next record, once all of it is here.
    fn record(&mut self) -> Result<Option<Record>, Fault> {
        let Some([kind, k0, k1, v0, v1, v2, v3]) =
            self.carry.first_chunk::<RECORD_HEADER_BYTES>().copied()
        else {
            return Ok(None);
        };
        let key_len = usize::from(u16::from_le_bytes([k0, k1]));
        let value_len = u32::from_le_bytes([v0, v1, v2, v3]) as usize;
        if value_len > VALUE_BYTES_MAX {
            return Err(bad(format!("a record of {value_len} bytes is too long")));
        }
        if self.carry.len() < RECORD_HEADER_BYTES + key_len + value_len {
            return Ok(None);
        }
        self.carry.advance(RECORD_HEADER_BYTES);
        let key = self.carry.split_to(key_len).freeze();
        let value = self.carry.split_to(value_len).freeze();
        self.digester.row(&key, &value);
        self.records += 1;
        record(kind, key, value).map(Some)
    }

    fn last(&mut self, payload: &Bytes) -> Result<(), Fault> {
        if payload.len() != LAST_BYTES || !self.carry.is_empty() {
            return Err(bad(
                "the last chunk has a wrong length, or a record before it is truncated",
            ));
        }
        let mut rest = payload.clone();
        let (chunks, records) = (rest.get_u32_le(), rest.get_u64_le());
        let digest = self.digester.finish();
        if (chunks, records) != (self.sequence, self.records) || rest != digest.0[..] {
            let reason = format!(
                "the sender reported {records} records in {chunks} chunks, but {} arrived in {}; \
                 or their digests differ",
                self.records, self.sequence
            );
            return Err(bad(reason));
        }
        self.digest = Some(digest);
        Ok(())
    }
}

fn record(kind: u8, key: Bytes, value: Bytes) -> Result<Record, Fault> {
    match kind {
        RECORD_PAYLOAD => {
            let place = rows::read_payload_key(&key);
            let count = value.first_chunk().map(|count| u64::from_le_bytes(*count));
            let found = place.zip(count);
            let (place, count) =
                found.ok_or_else(|| bad("a payload has no location or reference count"))?;
            Ok(Record::Payload(place, count, value.slice(8..)))
        }
        RECORD_ROW => Ok(Record::Row(key, value)),
        other => Err(bad(format!("a record has unknown kind {other}"))),
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("of", &self.of)
            .field("expects", &self.sequence)
            .finish_non_exhaustive()
    }
}

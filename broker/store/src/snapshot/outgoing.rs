//! Takes a snapshot of a group, and encodes it as chunks.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_model::base::digest::Digester;
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::clock::Instant;
use crate::log::{GroupLog, LogPin};
use crate::snapshot::chunk::{CHUNK_BYTES_MAX, Header, Kind};
use crate::snapshot::{RECORD_HEADER_BYTES, RECORD_PAYLOAD, RECORD_ROW, VALUE_BYTES_MAX};
use crate::spill::{ReferencesOf, SNAPSHOT_AGE_MAX, read_payloads, window};
use crate::tables::{TableHandle, TableSnapshot, rows};

/// The size of a *window*: the payload locations that one pass over the rows collects in memory,
/// about 12 MiB.
pub const WINDOW_PAYLOADS: usize = 256 << 10;

/// Bytes of payloads that are read at once.
const READ_BYTES: usize = 1 << 20;

/// A consistent view of a group's rows, with a pin on the segments that hold their payloads. It is
/// cheap until it is read. Dropping it releases the rows and the segments.
pub struct SnapshotSource {
    tables: TableSnapshot,
    handle: TableHandle,
    log: GroupLog,
    /// Payloads of entries up to this index are read from the tables instead of the log.
    floor: u64,
    references: ReferencesOf,
    taken_at: Instant,
    _pin: LogPin,
}

impl SnapshotSource {
    /// Takes a snapshot of the group of `tables` and `log`. `references` finds the payloads that a
    /// row refers to. Blocks until the rows are in fjall and, if `synced` is set, durable.
    ///
    /// # Errors
    /// As [`TableHandle::snapshot`].
    pub fn take(
        tables: &TableHandle,
        log: GroupLog,
        references: ReferencesOf,
        synced: bool,
    ) -> Result<Self, Fault> {
        // Pinned before the view is taken, and new segments are pinned too: no segment that the
        // view refers to may be recycled in between.
        let mut pin = log.pin();
        let handle = tables.clone();
        let tables = tables.snapshot(synced)?;
        let segments: BTreeSet<_> = tables.live()?.into_keys().collect();
        pin.narrow(&segments);
        let floor = tables.spilled()?.floor;
        Ok(Self {
            tables,
            handle,
            log,
            floor,
            references,
            taken_at: Instant::now(),
            _pin: pin,
        })
    }

    /// Returns the snapshot's group.
    pub fn group(&self) -> GroupId {
        self.tables.group()
    }

    /// Returns the index of the last entry that the snapshot includes.
    pub fn applied(&self) -> u64 {
        self.tables.applied()
    }

    /// Reads the system row `name`.
    ///
    /// # Errors
    /// A [`Fault`] when the row cannot be read.
    pub fn system(&self, name: &str) -> Result<Option<Vec<u8>>, Fault> {
        self.tables.system(name)
    }

    /// Starts a new stream of chunks, which are encoded on demand.
    pub fn chunks(self: &Arc<Self>) -> Chunks {
        Chunks::new(Arc::clone(self))
    }

    fn record_row_damage(&self, fault: Fault) -> Fault {
        let generation = self.tables.keyspaces().generation;
        self.handle.record_row_damage(generation, fault)
    }

    fn payloads(&self, locations: &[PayloadRef]) -> Result<Vec<Bytes>, Fault> {
        let read_spilled = |location| {
            let result = self.tables.payload(location);
            result.map_err(|fault| self.handle.record_payload_damage(fault))
        };
        read_payloads(&self.log, self.floor, locations, read_spilled)
    }
}

fn failed(error: impl fmt::Display) -> Fault {
    Fault::new("read a snapshot", error)
}

impl fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotSource")
            .field("group", &self.group())
            .field("applied", &self.applied())
            .finish_non_exhaustive()
    }
}

/// The part of the snapshot that is encoded next.
enum Stage {
    First,
    Payloads { after: Option<PayloadRef> },
    Rows(Box<dyn Iterator<Item = Result<Row, Fault>> + Send>),
    Last,
    Done,
}

/// The chunks of a snapshot, in order. Iterating blocks on the disk, and ends after the first
/// error.
pub struct Chunks {
    source: Arc<SnapshotSource>,
    stage: Stage,
    /// The unread payloads of the current window, with their reference counts.
    window: std::vec::IntoIter<(PayloadRef, u64)>,
    /// Whether this window is the last.
    window_is_last: bool,
    /// Encoded records that are not yet in a chunk.
    buffer: BytesMut,
    stream: u64,
    sequence: u32,
    records: u64,
    digester: Digester,
}

impl Chunks {
    fn new(source: Arc<SnapshotSource>) -> Self {
        Self {
            source,
            stage: Stage::First,
            window: Vec::new().into_iter(),
            window_is_last: false,
            buffer: BytesMut::new(),
            stream: crate::log::random(),
            sequence: 0,
            records: 0,
            digester: Digester::default(),
        }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, Fault> {
        if self.source.taken_at.elapsed() > SNAPSHOT_AGE_MAX {
            let reason = "the transfer took too long and pinned too much data";
            return Err(failed(reason));
        }

        loop {
            if self.buffer.len() >= CHUNK_BYTES_MAX {
                let payload = self.buffer.split_to(CHUNK_BYTES_MAX);
                return Ok(Some(self.chunk(Kind::Middle, &payload)));
            }
            match std::mem::replace(&mut self.stage, Stage::Done) {
                Stage::First => {
                    self.stage = Stage::Payloads { after: None };
                    return Ok(Some(self.first_chunk()));
                }
                Stage::Payloads { after } => self.stage = self.add_payloads(after)?,
                Stage::Rows(rows) => self.stage = self.add_rows(rows)?,
                Stage::Last if !self.buffer.is_empty() => {
                    self.stage = Stage::Last;
                    let payload = self.buffer.split();
                    return Ok(Some(self.chunk(Kind::Middle, &payload)));
                }
                Stage::Last => return Ok(Some(self.last_chunk())),
                Stage::Done => return Ok(None),
            }
        }
    }

    fn first_chunk(&mut self) -> Bytes {
        let group = self.source.group().0.to_le_bytes();
        let applied = self.source.applied().to_le_bytes();
        self.chunk(Kind::First, &[&group[..], &applied].concat())
    }

    fn last_chunk(&mut self) -> Bytes {
        let chunks = (self.sequence + 1).to_le_bytes();
        let records = self.records.to_le_bytes();
        let digest = self.digester.finish().0;
        self.chunk(Kind::Last, &[&chunks[..], &records, &digest].concat())
    }

    fn chunk(&mut self, kind: Kind, payload: &[u8]) -> Bytes {
        let header = Header {
            kind,
            stream: self.stream,
            sequence: self.sequence,
        };
        self.sequence += 1;
        header.encode(payload)
    }

    /// Encodes about [`READ_BYTES`] of payloads, and returns the next stage. The next window starts
    /// with the first payload beyond `after`.
    fn add_payloads(&mut self, mut after: Option<PayloadRef>) -> Result<Stage, Fault> {
        if self.window.len() == 0 {
            if self.window_is_last {
                return Ok(Stage::Rows(Box::new(self.source.tables.rows())));
            }
            let tables = &self.source.tables;
            let references = self.source.references;
            let reference_counts = window(tables, references, after, WINDOW_PAYLOADS, |_| true)
                .map_err(|fault| self.source.record_row_damage(fault))?;
            self.window_is_last = reference_counts.len() < WINDOW_PAYLOADS;
            after = reference_counts.keys().next_back().copied().or(after);
            self.window = reference_counts.into_iter().collect::<Vec<_>>().into_iter();
        }

        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < READ_BYTES
            && let Some((location, count)) = self.window.next()
        {
            bytes += location.len as usize;
            batch.push((location, count));
        }

        let locations: Vec<_> = batch.iter().map(|(location, _)| *location).collect();
        let payloads = self.source.payloads(&locations)?;
        for ((location, count), bytes) in batch.iter().zip(payloads) {
            let value = [&count.to_le_bytes()[..], &bytes].concat();
            self.add_record(RECORD_PAYLOAD, &rows::payload_key(*location), &value)?;
        }
        Ok(Stage::Payloads { after })
    }

    fn add_rows(
        &mut self,
        mut rows: Box<dyn Iterator<Item = Result<Row, Fault>> + Send>,
    ) -> Result<Stage, Fault> {
        while self.buffer.len() < CHUNK_BYTES_MAX {
            let Some(row) = rows.next() else {
                return Ok(Stage::Last);
            };
            let (key, value) = row.map_err(|fault| self.source.record_row_damage(fault))?;
            self.add_record(RECORD_ROW, &key, &value)?;
        }
        Ok(Stage::Rows(rows))
    }

    fn add_record(&mut self, kind: u8, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let too_long = || failed("a row is too long for a snapshot");
        let key_len = u16::try_from(key.len()).map_err(|_| too_long())?;
        if value.len() > VALUE_BYTES_MAX {
            return Err(too_long());
        }
        let value_len = u32::try_from(value.len()).expect("the limit is below 4 GiB");
        self.buffer
            .reserve(RECORD_HEADER_BYTES + key.len() + value.len());
        self.buffer.extend_from_slice(&[kind]);
        self.buffer.extend_from_slice(&key_len.to_le_bytes());
        self.buffer.extend_from_slice(&value_len.to_le_bytes());
        self.buffer.extend_from_slice(key);
        self.buffer.extend_from_slice(value);
        self.digester.row(key, value);
        self.records += 1;
        Ok(())
    }
}

impl Iterator for Chunks {
    type Item = Result<Bytes, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.next_chunk();
        if next.is_err() {
            self.stage = Stage::Done;
            self.buffer.clear();
        }
        next.transpose()
    }
}

impl fmt::Debug for Chunks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chunks")
            .field("source", &self.source)
            .field("sequence", &self.sequence)
            .finish_non_exhaustive()
    }
}

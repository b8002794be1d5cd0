//! Receives a snapshot, and writes it to staging keyspaces.

use std::fmt;

use bytes::Bytes;
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::snapshot::chunk::invalid;
use crate::snapshot::reader::{Reader, Record};
use crate::tables::{Staging, TableHandle};

/// Bytes of records that are collected before they are written, 16 MiB.
pub const RUN_BYTES: usize = 16 << 20;

/// A snapshot that is being received. All calls block. Dropping it discards the received data.
/// After an error, the transfer must start again.
pub struct Incoming {
    reader: Reader,
    buffer: StagingBuffer,
    fault: Option<Fault>,
}

/// Buffers records, and writes them to the staging keyspaces in large runs.
struct StagingBuffer {
    staging: Staging,
    /// The location, reference count and bytes of each payload.
    payloads: Vec<(PayloadRef, u64, Bytes)>,
    rows: Vec<Row>,
    bytes: usize,
}

impl Incoming {
    /// Starts receiving a snapshot for the group of `tables`, without changing the group. A group
    /// can receive only one at a time.
    ///
    /// # Errors
    /// As [`TableHandle::stage`].
    pub fn begin(tables: &TableHandle) -> Result<Self, Fault> {
        Ok(Self {
            reader: Reader::default(),
            buffer: StagingBuffer {
                staging: tables.stage()?,
                payloads: Vec::new(),
                rows: Vec::new(),
                bytes: 0,
            },
            fault: None,
        })
    }

    /// Returns the receiving group.
    pub fn group(&self) -> GroupId {
        self.buffer.staging.group()
    }

    /// Verifies and stages the next chunk.
    ///
    /// # Errors
    /// The chunk is invalid ([`Reader::check`]) or belongs to another group, or a write failed. All
    /// later calls fail too.
    pub fn push(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        let result = self.stage_chunk(chunk);
        self.fault = result.clone().err();
        result
    }

    /// Checks that the snapshot is complete, and makes it durable.
    ///
    /// # Errors
    /// Chunks are missing, or a write failed.
    pub fn finish(mut self) -> Result<Staging, Fault> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let applied = self.reader.contents()?.applied;
        self.buffer.write()?;
        self.buffer.staging.finish(applied)?;
        Ok(self.buffer.staging)
    }

    fn stage_chunk(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        self.reader.read(chunk, |record| self.buffer.add(record))?;
        // The first chunk names the group. It has no records, so nothing was written yet.
        let own_group = self.group();
        if let Some(group) = self.reader.group()
            && group != own_group
        {
            let reason = format!("it belongs to group {group}, not to {own_group}");
            return Err(invalid(reason));
        }
        Ok(())
    }
}

impl StagingBuffer {
    fn add(&mut self, record: Record) -> Result<(), Fault> {
        match record {
            Record::Payload(location, count, bytes) => {
                self.bytes += bytes.len();
                self.payloads.push((location, count, bytes));
            }
            Record::Row(key, value) => {
                // All payloads precede the rows in a snapshot, so no more of them will arrive.
                if !self.payloads.is_empty() {
                    self.write()?;
                }
                self.bytes += key.len() + value.len();
                self.rows.push((key.to_vec(), value.to_vec()));
            }
        }
        if self.bytes >= RUN_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), Fault> {
        self.bytes = 0;
        if !self.payloads.is_empty() {
            let payloads = std::mem::take(&mut self.payloads);
            self.staging.add_payloads(&payloads)?;
        }
        if !self.rows.is_empty() {
            self.staging.add_rows(std::mem::take(&mut self.rows))?;
        }
        Ok(())
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming")
            .field("group", &self.group())
            .field("reader", &self.reader)
            .finish_non_exhaustive()
    }
}

//! The receiving side.

use std::fmt;

use bytes::Bytes;
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::snapshot::chunk::bad;
use crate::snapshot::reader::{Reader, Record};
use crate::tables::{Staging, TableHandle};

/// Bytes of records that are collected before they are written, 16 MiB.
pub const RUN_BYTES: usize = 16 << 20;

/// A snapshot that is being received. Every call blocks; dropping it forgets what came. After an
/// error it takes nothing more: begin again.
pub struct Incoming {
    reader: Reader,
    run: Run,
    fault: Option<Fault>,
}

/// Records on their way to the disk.
struct Run {
    staging: Staging,
    payloads: Vec<(PayloadRef, u64, Bytes)>,
    rows: Vec<Row>,
    bytes: usize,
}

impl Incoming {
    /// Begins to receive for the group of `tables`: one at a time. Nothing of the group is touched.
    ///
    /// # Errors
    /// As [`TableHandle::stage`].
    pub fn begin(tables: &TableHandle) -> Result<Self, Fault> {
        Ok(Self {
            reader: Reader::default(),
            run: Run {
                staging: tables.stage()?,
                payloads: Vec::new(),
                rows: Vec::new(),
                bytes: 0,
            },
            fault: None,
        })
    }

    /// Which group it is for.
    pub fn group(&self) -> GroupId {
        self.run.staging.group()
    }

    /// The sequence number of the chunk that must come next.
    pub fn expects(&self) -> u32 {
        self.reader.expects()
    }

    /// Takes the next chunk.
    ///
    /// # Errors
    /// It is damaged, cut off, too long, out of order, repeated, of another snapshot, of another
    /// group, or of a newer form; or the disk refused. All later calls fail.
    pub fn push(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        let taken = self.take(chunk);
        self.fault = taken.clone().err();
        taken
    }

    /// The last chunk came and everything agrees: makes it durable.
    ///
    /// # Errors
    /// Chunks are missing, or the disk refused.
    pub fn finish(mut self) -> Result<Staging, Fault> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let applied = self.reader.contents()?.applied;
        self.run.write()?;
        self.run.staging.finish(applied)?;
        Ok(self.run.staging)
    }

    fn take(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        self.reader.read(chunk, |record| self.run.add(record))?;
        // The first chunk names the group. It has no records, so nothing was written yet.
        match self.reader.group().filter(|group| *group != self.group()) {
            None => Ok(()),
            Some(group) => {
                let own = self.group();
                Err(bad(format!("it belongs to group {group}, not to {own}")))
            }
        }
    }
}

impl Run {
    fn add(&mut self, record: Record) -> Result<(), Fault> {
        match record {
            Record::Payload(place, count, bytes) => {
                self.bytes += bytes.len();
                self.payloads.push((place, count, bytes));
            }
            Record::Row(key, value) => {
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
            .field("expects", &self.expects())
            .finish_non_exhaustive()
    }
}

//! Reads payloads, which are slices of entries. Neighbouring payloads are read together.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::log::index::EntryLocation;
use crate::log::read::{self, ReadFn};
use crate::log::record::BLOCK_BYTES;
use crate::log::segment::SegmentFile;
use crate::log::shared::BlockKey;
use crate::log::{GroupLog, LogEntry, LogError};

/// The largest gap between two payloads of an entry for which one read is cheaper than two.
const GAP_BYTES: usize = 64 << 10;

/// A slice goes through the block cache if at least this many such slices fit into a block.
const CACHED_SLICES_PER_BLOCK_MIN: usize = 4;

/// Where an entry can be read from.
pub(crate) enum Source {
    Memory(LogEntry),
    /// Holding the file keeps its segment from being reused.
    Disk {
        file: Arc<SegmentFile>,
        location: EntryLocation,
    },
}

impl Source {
    pub(crate) fn body_len(&self) -> usize {
        match self {
            Self::Memory(entry) => entry.body.len(),
            Self::Disk { location, .. } => location.slot.body_len as usize,
        }
    }
}

impl GroupLog {
    /// Reads `len` bytes at `offset` in the body of entry `index`, even if it is purged. A cached
    /// entry is not copied. Otherwise, the enclosing 16 KiB blocks are read and verified.
    ///
    /// # Errors
    /// `Missing`, `OutOfBody`, `Io`, `Damage`.
    pub fn payload(&self, index: u64, offset: u32, len: u32) -> Result<Bytes, LogError> {
        let location = PayloadRef { index, offset, len };
        let source = self.source(&self.shared.lock(), index)?;
        check_bounds(self.group, &source, &location)?;
        let from = offset as usize;
        self.read_slice_blocking(&source, from, from + len as usize)
    }

    /// Reads several payloads, and returns them in the requested order.
    ///
    /// # Errors
    /// As [`GroupLog::payload`], for the first that fails.
    pub fn payloads(&self, locations: &[PayloadRef]) -> Result<Vec<Bytes>, LogError> {
        let sources = self.locate_entries(locations)?;
        self.read_grouped(&sources, locations, |source, from, to| {
            self.read_slice_blocking(source, from, to)
        })
    }

    /// Like [`GroupLog::payloads`], but reads only from memory and the page cache. Returns `None`
    /// on a cache miss or any error. Call [`GroupLog::payloads`] to get the error.
    pub fn cached_payloads(&self, locations: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let sources = self.locate_entries(locations).ok()?;
        let payloads = self.read_grouped(&sources, locations, |source, from, to| {
            self.read_slice_cached(source, from, to)
        });
        payloads.ok()
    }

    /// Returns `batch_result`, the result of reading all `locations` together. If it failed and the
    /// log is open for salvage, retries each payload with `read_one`, and substitutes those that
    /// are unreadable.
    pub(crate) fn or_substitutes(
        &self,
        batch_result: Result<Vec<Bytes>, Fault>,
        locations: &[PayloadRef],
        read_one: impl Fn(PayloadRef) -> Result<Bytes, Fault>,
    ) -> Result<Vec<Bytes>, Fault> {
        let (Err(_), Some(substitute)) = (&batch_result, self.shared.options.substitute) else {
            return batch_result;
        };
        let read_or_substitute = |location: &PayloadRef| {
            read_one(*location).unwrap_or_else(|_| substitute(location.len))
        };
        Ok(locations.iter().map(read_or_substitute).collect())
    }

    /// Locates the entries that contain the payloads, keyed by index.
    fn locate_entries(&self, locations: &[PayloadRef]) -> Result<BTreeMap<u64, Source>, LogError> {
        let mut sources = BTreeMap::new();
        let state = self.shared.lock();
        for location in locations {
            if let Entry::Vacant(vacant) = sources.entry(location.index) {
                vacant.insert(self.source(&state, location.index)?);
            }
        }
        Ok(sources)
    }

    /// Reads the payloads with one call of `read_slice` for each group of [`Neighbours`].
    fn read_grouped(
        &self,
        sources: &BTreeMap<u64, Source>,
        locations: &[PayloadRef],
        read_slice: impl Fn(&Source, usize, usize) -> Result<Bytes, LogError>,
    ) -> Result<Vec<Bytes>, LogError> {
        for location in locations {
            check_bounds(self.group, &sources[&location.index], location)?;
        }
        let mut payloads = vec![Bytes::new(); locations.len()];
        for neighbours in neighbours(locations) {
            let source = &sources[&neighbours.index];
            let bytes = read_slice(source, neighbours.from, neighbours.to)?;
            for position in neighbours.members {
                let from = locations[position].offset as usize - neighbours.from;
                payloads[position] = bytes.slice(from..from + locations[position].len as usize);
            }
        }
        Ok(payloads)
    }

    /// Reads a slice, and records the damage if that fails.
    fn read_slice_blocking(
        &self,
        source: &Source,
        from: usize,
        to: usize,
    ) -> Result<Bytes, LogError> {
        match (
            self.read_slice(source, from, to, SegmentFile::read_at),
            source,
        ) {
            (Err(error), Source::Disk { file, location }) => {
                Err(self.shared.record_damage(file, location.slot.offset, error))
            }
            (result, _) => result,
        }
    }

    /// Reads a slice without waiting for the disk. Small slices go through the block cache: a queue
    /// with keys reads single events from many blocks, each block must be verified in full, and the
    /// next keys often need the same blocks.
    fn read_slice_cached(
        &self,
        source: &Source,
        from: usize,
        to: usize,
    ) -> Result<Bytes, LogError> {
        let read = |from, to| self.read_slice(source, from, to, SegmentFile::read_cached);
        let block_len = source.body_len().min(BLOCK_BYTES);
        let is_small = from < to && (to - from) * CACHED_SLICES_PER_BLOCK_MIN <= block_len;
        let (file, location) = match source {
            Source::Disk { file, location } if is_small => (file, location),
            _ => return read(from, to),
        };

        // Returns the part of `from..to` that lies in the block at `block_start`.
        let read_in_block = |block_start: usize| {
            let block_end = (block_start + BLOCK_BYTES).min(source.body_len());
            let key = BlockKey {
                segment: file.id,
                record_offset: location.slot.offset,
                block_start,
            };
            let blocks = &self.shared.blocks;
            let block = blocks.get_or_insert_with(&key, || read(block_start, block_end))?;
            let overlap = from.max(block_start) - block_start..to.min(block_end) - block_start;
            Ok::<_, LogError>(block.slice(overlap))
        };

        // A small slice spans at most two blocks.
        let first_block = from - from % BLOCK_BYTES;
        let second_block = first_block + BLOCK_BYTES;
        let head = read_in_block(first_block)?;
        if to <= second_block {
            return Ok(head);
        }
        Ok([head, read_in_block(second_block)?].concat().into())
    }

    /// Reads `from..to` of an entry's body, from memory or with `read_file`.
    fn read_slice(
        &self,
        source: &Source,
        from: usize,
        to: usize,
        read_file: ReadFn,
    ) -> Result<Bytes, LogError> {
        match source {
            Source::Memory(entry) => Ok(entry.body.slice(from..to)),
            Source::Disk { file, location } => {
                let bytes = read::slice(file, self.group, location, from, to, read_file)?;
                self.count_disk_read(to - from);
                Ok(bytes)
            }
        }
    }
}

/// Returns `OutOfBody` if the payload extends beyond its entry.
pub(crate) fn check_bounds(
    group: GroupId,
    source: &Source,
    location: &PayloadRef,
) -> Result<(), LogError> {
    let end = u64::from(location.offset) + u64::from(location.len);
    if end <= source.body_len() as u64 {
        return Ok(());
    }
    let body = u32::try_from(source.body_len()).expect("a body is smaller than a segment");
    Err(LogError::OutOfBody {
        group,
        index: location.index,
        body,
        end,
    })
}

/// Payloads of one entry that are read together.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Neighbours {
    pub(crate) index: u64,
    /// `from..to` is the range of the body that covers all members.
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// The positions of the members in the list of requested payloads.
    pub(crate) members: Vec<usize>,
}

/// Groups the payloads that are cheaper to read together.
pub(crate) fn neighbours(locations: &[PayloadRef]) -> Vec<Neighbours> {
    let mut order: Vec<usize> = (0..locations.len()).collect();
    order.sort_by_key(|position| locations[*position]);
    let mut groups: Vec<Neighbours> = Vec::new();
    for position in order {
        let location = locations[position];
        let from = location.offset as usize;
        let to = from + location.len as usize;
        if let Some(last) = groups.last_mut()
            && last.index == location.index
            && from <= last.to + GAP_BYTES
        {
            last.to = last.to.max(to);
            last.members.push(position);
        } else {
            groups.push(Neighbours {
                index: location.index,
                from,
                to,
                members: vec![position],
            });
        }
    }
    groups
}

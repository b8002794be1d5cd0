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
use crate::log::{GroupLog, LogEntry, LogError};

/// The largest gap between two payloads of an entry for which one read is cheaper than two.
const GAP_BYTES: usize = 64 << 10;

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
        self.resolve(&source, from, from + len as usize, SegmentFile::read_at)
    }

    /// Reads several payloads, and returns them in the requested order.
    ///
    /// # Errors
    /// As [`GroupLog::payload`], for the first that fails.
    pub fn payloads(&self, locations: &[PayloadRef]) -> Result<Vec<Bytes>, LogError> {
        let sources = self.locate_entries(locations)?;
        self.resolve_all(&sources, locations, |source, from, to| {
            self.resolve(source, from, to, SegmentFile::read_at)
        })
    }

    /// Like [`GroupLog::payloads`], but reads only from memory and the page cache. Returns `None`
    /// on a cache miss or any error. Call [`GroupLog::payloads`] to get the error.
    pub fn cached_payloads(&self, locations: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let sources = self.locate_entries(locations).ok()?;
        let payloads = self.resolve_all(&sources, locations, |source, from, to| {
            self.resolve_cached(source, from, to)
        });
        payloads.ok()
    }

    /// Returns `read`, the result of reading all `locations` together. If it failed and the log is
    /// open for salvage, retries each payload with `read_one`, and substitutes those that are
    /// unreadable.
    pub(crate) fn or_substitutes(
        &self,
        read: Result<Vec<Bytes>, Fault>,
        locations: &[PayloadRef],
        read_one: impl Fn(PayloadRef) -> Result<Bytes, Fault>,
    ) -> Result<Vec<Bytes>, Fault> {
        let Some(substitute) = self.shared.options.substitute.filter(|_| read.is_err()) else {
            return read;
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

    fn resolve_all(
        &self,
        sources: &BTreeMap<u64, Source>,
        locations: &[PayloadRef],
        resolve: impl Fn(&Source, usize, usize) -> Result<Bytes, LogError>,
    ) -> Result<Vec<Bytes>, LogError> {
        for location in locations {
            check_bounds(self.group, &sources[&location.index], location)?;
        }
        let mut payloads = vec![Bytes::new(); locations.len()];
        for neighbours in neighbours(locations) {
            let source = &sources[&neighbours.index];
            let bytes = resolve(source, neighbours.from, neighbours.to)?;
            for at in neighbours.members {
                let from = locations[at].offset as usize - neighbours.from;
                payloads[at] = bytes.slice(from..from + locations[at].len as usize);
            }
        }
        Ok(payloads)
    }

    /// Reads a slice without waiting for the disk. Small slices go through the block cache: a queue
    /// with keys reads single events from many blocks, each block must be verified in full, and the
    /// next keys often need the same blocks.
    fn resolve_cached(&self, source: &Source, from: usize, to: usize) -> Result<Bytes, LogError> {
        let read = |from, to| self.resolve(source, from, to, SegmentFile::read_cached);
        let is_small = from < to && (to - from) * 4 <= source.body_len().min(BLOCK_BYTES);
        let (file, location) = match source {
            Source::Disk { file, location } if is_small => (file, location),
            _ => return read(from, to),
        };
        let part = |start: usize| {
            let end = (start + BLOCK_BYTES).min(source.body_len());
            let block = self
                .shared
                .blocks
                .get_or_insert_with(&(file.id.0, location.slot.offset, start), || {
                    read(start, end)
                })?;
            Ok::<_, LogError>(block.slice(from.max(start) - start..to.min(end) - start))
        };
        let start = from - from % BLOCK_BYTES;
        if to <= start + BLOCK_BYTES {
            return part(start);
        }
        Ok([part(start)?, part(start + BLOCK_BYTES)?].concat().into())
    }

    fn resolve(
        &self,
        source: &Source,
        from: usize,
        to: usize,
        fill: ReadFn,
    ) -> Result<Bytes, LogError> {
        match source {
            Source::Memory(entry) => Ok(entry.body.slice(from..to)),
            Source::Disk { file, location } => {
                let bytes = read::slice(file, self.group, location, from, to, fill)?;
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
    order.sort_by_key(|at| locations[*at]);
    let mut groups: Vec<Neighbours> = Vec::new();
    for at in order {
        let location = locations[at];
        let from = location.offset as usize;
        let to = from + location.len as usize;
        match groups
            .last_mut()
            .filter(|last| last.index == location.index && from <= last.to + GAP_BYTES)
        {
            Some(last) => {
                last.to = last.to.max(to);
                last.members.push(at);
            }
            None => groups.push(Neighbours {
                index: location.index,
                from,
                to,
                members: vec![at],
            }),
        }
    }
    groups
}

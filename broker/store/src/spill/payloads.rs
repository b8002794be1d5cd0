//! Reads payloads from the log, or from the tables if they were *spilled* (moved out of the log).
//!
//! The *floor* is the last log index that an installed snapshot covers. Payloads up to it came with
//! the snapshot, and the log's entries at those indexes are stale.

use bytes::Bytes;
use millrace_model::{Fault, PayloadRef};

use crate::fault::Damage;
use crate::log::{GroupLog, LogError};
use crate::tables::TableHandle;

/// Reads the payloads of one group. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Payloads {
    log: GroupLog,
    tables: TableHandle,
}

impl Payloads {
    /// Creates a reader. `log` and `tables` must belong to the same group.
    pub fn new(log: GroupLog, tables: TableHandle) -> Self {
        debug_assert_eq!(log.id(), tables.id(), "log and tables of one group");
        Self { log, tables }
    }

    /// Reads payloads, and returns them in the requested order. Neighbours in the log are read
    /// together. All data from the disk is verified.
    ///
    /// # Errors
    /// A payload was deleted with its last reference, is damaged, or cannot be read.
    pub fn read(&self, locations: &[PayloadRef]) -> Result<Vec<Bytes>, Fault> {
        let read_spilled = |location| self.tables.payload(location);
        let floor = self.tables.floor();
        read_payloads(&self.log, floor, locations, read_spilled)
    }

    /// Describes known damage in a file that the group still needs.
    pub fn damage(&self) -> Option<String> {
        for segment in self.log.damaged_segments() {
            if !segment.is_purged || self.tables.live().contains_key(&segment.id) {
                let Damage {
                    file,
                    offset,
                    reason,
                } = segment.damage;
                return Some(format!("{} at offset {offset}: {reason}", file.display()));
            }
        }
        self.tables.payload_damage().map(|fault| fault.to_string())
    }

    /// Like [`Payloads::read`], but reads only from memory and the page cache. Returns `None` on a
    /// cache miss or any error. Call [`Payloads::read`] to get the error.
    pub fn read_cached(&self, locations: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let floor = self.tables.floor();
        if locations.iter().any(|location| location.index <= floor) {
            return None;
        }
        self.log.cached_payloads(locations)
    }
}

/// Reads payloads from `log`. Those at or below `floor`, and those that the log no longer has, come
/// from `read_spilled`.
pub(crate) fn read_payloads(
    log: &GroupLog,
    floor: u64,
    locations: &[PayloadRef],
    read_spilled: impl Fn(PayloadRef) -> Result<Option<Bytes>, Fault>,
) -> Result<Vec<Bytes>, Fault> {
    let read_one = |location: PayloadRef| {
        if location.index > floor {
            match log.payload(location.index, location.offset, location.len) {
                Err(LogError::Missing { .. }) => {}
                // A repair may have spilled a good copy.
                Err(error) => return read_spilled(location)?.ok_or_else(|| failed(error)),
                Ok(bytes) => return Ok(bytes),
            }
        }
        read_spilled(location)?.ok_or_else(|| missing(location))
    };
    let read_each = || locations.iter().copied().map(read_one).collect();
    let result = if locations.iter().all(|location| location.index > floor) {
        log.payloads(locations).or_else(|_| read_each())
    } else {
        read_each()
    };
    log.or_substitutes(result, locations, read_one)
}

fn failed(error: LogError) -> Fault {
    const CONTEXT: &str = "read a payload";
    match error {
        LogError::Damage(damage) => Fault::damage(CONTEXT, damage),
        other => Fault::new(CONTEXT, other),
    }
}

/// Returns the fault for a payload that is neither in the log nor spilled.
fn missing(location: PayloadRef) -> Fault {
    let PayloadRef { index, offset, len } = location;
    let reason = format!(
        "{len} bytes at {offset} of entry {index} are neither in the log nor outside of it"
    );
    Fault::new("read a payload", reason)
}

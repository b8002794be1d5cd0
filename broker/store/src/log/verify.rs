//! Incrementally verifies the live segments.

use std::sync::Arc;

use crate::fault::Damage;
use crate::log::record::Header;
use crate::log::scan::record_at;
use crate::log::segment::{FIRST_RECORD, SegmentFile};
use crate::log::{Log, LogError};

/// The bytes that one step reads, unless a single record is larger.
const STEP_BYTES: usize = 2 << 20;

impl Log {
    /// Makes [`Log::verify_more`] read all segments that are not known to be damaged.
    pub fn restart_verification(&self) {
        let mut state = self.shared().lock();
        let intact = state
            .segments
            .keys()
            .filter(|id| !state.damaged.contains_key(id));
        state.unverified = intact.map(|id| (*id, FIRST_RECORD)).collect();
    }

    /// Verifies the next part of the segments, newest first, beginning with those that
    /// [`Log::open`] skipped. Returns the bytes read, or `None` when all are verified. Blocks.
    ///
    /// # Errors
    /// `Damage`, which [`Log::damage`] lists from then on. The next call goes on to other segments.
    pub fn verify_more(&self) -> Result<Option<u32>, LogError> {
        let shared = self.shared();
        let (file, from, until) = loop {
            let mut state = shared.lock();
            let Some((id, from)) = state.unverified.pop_last() else {
                return Ok(None);
            };
            // Otherwise the segment has been recycled.
            if let Some(segment) = state.segments.get(&id) {
                break (Arc::clone(&segment.file), from, segment.end);
            }
        };

        let verified_to =
            verify(&file, from, until).map_err(|error| shared.record_damage(&file, from, error));
        if let Ok(end) = verified_to
            && end < until
        {
            shared.lock().unverified.insert(file.id, end);
        }

        // Holding the file kept the segment from being recycled.
        drop(file);
        shared.check_recyclable();
        verified_to.map(|end| Some(end - from))
    }
}

/// Verifies the record at `from`, and those after it within one step and before `until`. Returns
/// the offset just after the last one.
fn verify(file: &SegmentFile, from: u32, until: u32) -> Result<u32, LogError> {
    let remaining_bytes = until.saturating_sub(from) as usize;
    let mut buffer = vec![0; STEP_BYTES.min(remaining_bytes)];
    file.read_at(&mut buffer, from)?;
    let header = Header::decode(&buffer, file.salt, from);
    if let Some(header) = header
        && header.record_bytes() > buffer.len()
    {
        buffer.resize(header.record_bytes().min(remaining_bytes), 0);
        file.read_at(&mut buffer, from)?;
    }

    let mut end = from;
    while end < until {
        match record_at(file, &buffer[(end - from) as usize..], end) {
            Ok(record) => end = record.end(),
            // The buffer may end within the record. The next step begins with it.
            Err(_) if end > from => break,
            Err(reason) => return Err(Damage::new(&file.path, end.into(), reason).into()),
        }
    }
    Ok(end)
}

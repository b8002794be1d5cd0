//! Incrementally verifies the segments that were skipped at startup.

use std::sync::Arc;

use crate::fault::Damage;
use crate::log::record::{Header, Kind};
use crate::log::scan::record_at;
use crate::log::segment::SegmentFile;
use crate::log::{Log, LogError, outline};

/// The bytes that one step reads, unless a single record is larger.
const STEP_BYTES: usize = 2 << 20;

impl Log {
    /// Verifies the next part of the segments that [`Log::open`] skipped, newest first. Returns the
    /// bytes read, or `None` when all are verified. Blocks.
    ///
    /// # Errors
    /// `Io`, or `Damage`, after which the log no longer opens.
    pub fn verify_more(&self) -> Result<Option<u32>, LogError> {
        let shared = self.shared();
        let (file, from) = loop {
            let mut state = shared.lock();
            let Some((&id, &from)) = state.unverified.last_key_value() else {
                return Ok(None);
            };
            if let Some(segment) = state.segments.get(&id) {
                break (Arc::clone(&segment.file), from);
            }
            // The segment has been recycled.
            state.unverified.remove(&id);
        };
        let result = verify(&file, from);
        match &result {
            Ok(progress) => {
                let mut state = shared.lock();
                if progress.is_complete {
                    state.unverified.remove(&file.id);
                } else {
                    state.unverified.insert(file.id, progress.end);
                }
            }
            // Without its outline (a saved list of its records), the segment is read in full at the
            // next startup, which reports the same damage.
            Err(_) => outline::remove(&file.path),
        }
        // Holding the file kept the segment from being recycled.
        drop(file);
        shared.check_recyclable();
        result.map(|progress| Some(progress.end - from))
    }
}

/// How far a segment has been verified.
struct Progress {
    /// The offset just after the last verified record.
    end: u32,
    /// Whether that record is the segment's end record.
    is_complete: bool,
}

/// Verifies the record at `from`, and all following records within one step.
fn verify(file: &SegmentFile, from: u32) -> Result<Progress, LogError> {
    let remaining_bytes = file.size.saturating_sub(from) as usize;
    let mut buffer = vec![0; STEP_BYTES.min(remaining_bytes)];
    file.read_at(&mut buffer, from)?;
    let header = Header::decode(&buffer, file.salt, from);
    if let Some(header) = header
        && header.record_bytes() > buffer.len()
    {
        buffer.resize(header.record_bytes().min(remaining_bytes), 0);
        file.read_at(&mut buffer, from)?;
    }
    let (mut end, mut is_complete) = (from, false);
    while !is_complete {
        match record_at(file, &buffer[(end - from) as usize..], end) {
            Ok(record) => {
                end = record.end();
                is_complete = record.header.kind == Kind::End;
            }
            // The buffer may end within the record. The next step begins with it.
            Err(_) if end > from => break,
            Err(reason) => return Err(Damage::new(&file.path, end.into(), reason).into()),
        }
    }
    Ok(Progress { end, is_complete })
}

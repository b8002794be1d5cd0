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
            match state.segments.get(&id) {
                Some(live) => break (Arc::clone(&live.file), from),
                None => drop(state.unverified.remove(&id)),
            }
        };
        let verified = verify(&file, from);
        match &verified {
            Ok(progress) if progress.is_complete => drop(shared.lock().unverified.remove(&file.id)),
            Ok(progress) => drop(shared.lock().unverified.insert(file.id, progress.end)),
            // Without its outline, the segment is read at the next startup, which reports the same
            // damage.
            Err(_) => outline::remove(&file.path),
        }
        // Holding the file kept the segment from being recycled.
        drop(file);
        shared.check_recyclable();
        verified.map(|progress| Some(progress.end - from))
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
    let left = file.size.saturating_sub(from) as usize;
    let mut buffer = vec![0; STEP_BYTES.min(left)];
    file.read_at(&mut buffer, from)?;
    let length =
        |bytes: &[u8], at| Header::decode(bytes, file.salt, at).map(|it| it.record_bytes());
    if let Some(large) = length(&buffer, from).filter(|it| *it > buffer.len()) {
        buffer.resize(large.min(left), 0);
        file.read_at(&mut buffer, from)?;
    }
    let mut at = from;
    loop {
        match record_at(file, &buffer[(at - from) as usize..], at) {
            Ok(record) if record.header.kind == Kind::End => {
                return Ok(Progress {
                    end: record.end(),
                    is_complete: true,
                });
            }
            Ok(record) => at = record.end(),
            // The buffer may end within the record. The next step begins with it.
            Err(_) if at > from => {
                return Ok(Progress {
                    end: at,
                    is_complete: false,
                });
            }
            Err(reason) => return Err(Damage::new(&file.path, at.into(), reason).into()),
        }
    }
}

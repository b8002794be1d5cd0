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
    /// Verifies the next piece of the segments that [`Log::open`] took on trust, the newest first.
    /// Returns the bytes read, or `None` when all are verified. Blocks.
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
            Ok((_, true)) => drop(shared.lock().unverified.remove(&file.id)),
            Ok((end, false)) => drop(shared.lock().unverified.insert(file.id, *end)),
            // The next start then reads the segment, and reports the same.
            Err(_) => outline::remove(&file.path),
        }
        // A segment is not recycled while it is being read.
        drop(file);
        shared.look_for_recyclable();
        verified.map(|(end, _)| Some(end - from))
    }
}

/// Verifies at least the record at `from`. Returns the end of the last one, and whether it is the
/// segment's end record.
fn verify(file: &SegmentFile, from: u32) -> Result<(u32, bool), LogError> {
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
            Ok((found, end)) if found.header.kind == Kind::End => return Ok((end, true)),
            Ok((_, end)) => at = end,
            // The buffer may end within the record. The next step begins with it.
            Err(_) if at > from => return Ok((at, false)),
            Err(reason) => return Err(Damage::new(&file.path, at.into(), reason).into()),
        }
    }
}

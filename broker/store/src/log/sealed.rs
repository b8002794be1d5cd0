//! Replays the sealed segments at startup: the newest from their records, and the others from their
//! outlines.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::fault::Damage;
use crate::log::outline::{self, Outline, PendingOutlines};
use crate::log::replay::Replay;
use crate::log::scan::{Scan, scan};
use crate::log::segment::{FIRST_RECORD, SegmentFile};
use crate::log::state::LiveSegment;
use crate::log::{LogError, SegmentId};

/// The sealed segments of a log that is being opened.
#[derive(Default)]
pub(crate) struct SealedSegments {
    pub(crate) segments: BTreeMap<SegmentId, LiveSegment>,
    /// The segments that were loaded from outlines, with the offset at which to start verifying.
    pub(crate) unverified: BTreeMap<SegmentId, u32>,
    pub(crate) outlines: PendingOutlines,
}

impl SealedSegments {
    /// Replays `files` in order. Only the newest `read_bytes`, and segments without an outline, are
    /// read in full.
    pub(crate) fn replay(
        files: Vec<SegmentFile>,
        read_bytes: Option<u64>,
        replay: &mut Replay,
    ) -> Result<Self, LogError> {
        let (mut sealed, mut buffer) = (Self::default(), Vec::new());
        let mut left: u64 = files.iter().map(|it| u64::from(it.size)).sum();
        for file in files {
            let is_old = read_bytes.is_some_and(|it| left > it);
            let outlined = is_old.then(|| outline::read(&file)).flatten();
            let is_outlined = outlined.is_some();
            let scan = outlined.map_or_else(|| read(&file, &mut buffer), Ok)?;
            replay.segment(&file, &scan)?;
            if is_outlined {
                sealed.unverified.insert(file.id, FIRST_RECORD);
            } else if let Some(bytes) = read_bytes {
                let kept_bytes = if is_old { 0 } else { bytes };
                sealed
                    .outlines
                    .push(Outline::from_scan(&scan).finish(&file), kept_bytes);
            }
            left -= u64::from(file.size);
            let (file, end) = (Arc::new(file), scan.end);
            sealed.segments.insert(file.id, LiveSegment { file, end });
        }
        Ok(sealed)
    }
}

/// Scans a sealed segment. A missing end record is damage.
fn read(file: &SegmentFile, buffer: &mut Vec<u8>) -> Result<Scan, LogError> {
    let scan = scan(file, buffer)?;
    if !scan.ended {
        return Err(Damage::new(&file.path, scan.end.into(), scan.reason).into());
    }
    Ok(scan)
}

//! Replays the sealed (full) segments at startup: the newest from their records, and the others
//! from their *outlines*, sidecar files that list a segment's records without the entries' bodies.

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
    pub(crate) damaged: BTreeMap<SegmentId, Damage>,
    pub(crate) outlines: PendingOutlines,
}

impl SealedSegments {
    /// Replays `files` in order. Only the newest `read_bytes`, and segments without an outline, are
    /// read in full.
    pub(crate) fn replay(
        files: Vec<SegmentFile>,
        read_bytes: Option<u64>,
        opens_damaged: bool,
        replay: &mut Replay,
    ) -> Result<Self, LogError> {
        let mut sealed = Self::default();
        let mut buffer = Vec::new();
        let mut remaining_bytes: u64 = files.iter().map(|file| u64::from(file.size)).sum();

        for file in files {
            let is_old = read_bytes.is_some_and(|limit| remaining_bytes > limit);
            let outline_scan = if is_old { outline::read(&file) } else { None };
            let is_outlined = outline_scan.is_some();
            let scan = match outline_scan {
                Some(scan) => scan,
                None => scan_sealed(&file, &mut buffer, opens_damaged)?,
            };
            replay.segment(&file, &scan)?;

            if is_outlined {
                sealed.unverified.insert(file.id, FIRST_RECORD);
            } else if let Some(bytes) = read_bytes {
                // An old segment's outline is written now. A newer one waits until it is old.
                let pending_bytes = if is_old { 0 } else { bytes };
                let outline = Outline::from_scan(&scan).finish(&file);
                sealed.outlines.push(outline, pending_bytes);
            }
            if let Some(damage) = scan.damage {
                sealed.damaged.insert(file.id, damage);
            }

            remaining_bytes -= u64::from(file.size);
            let file = Arc::new(file);
            let end = scan.end;
            sealed.segments.insert(file.id, LiveSegment { file, end });
        }
        Ok(sealed)
    }
}

/// Scans a sealed segment. A missing end record is damage.
fn scan_sealed(
    file: &SegmentFile,
    buffer: &mut Vec<u8>,
    opens_damaged: bool,
) -> Result<Scan, LogError> {
    let mut scan = scan(file, buffer)?;
    if opens_damaged {
        scan.pass_damaged_entries(file, buffer, |_| true);
    }
    if !scan.has_end_record {
        return Err(Damage::new(&file.path, scan.end.into(), scan.reason).into());
    }
    Ok(scan)
}

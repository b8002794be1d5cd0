//! Replays the sealed segments at an opening: the newest from their records, the others from their
//! outlines.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::fault::Damage;
use crate::log::outline::{self, Outline, Recent};
use crate::log::replay::Replay;
use crate::log::scan::{Scan, scan};
use crate::log::segment::{FIRST_RECORD, SegmentFile};
use crate::log::state::Live;
use crate::log::{LogError, SegmentId};

/// The sealed segments of a log that is being opened.
#[derive(Default)]
pub(crate) struct Sealed {
    pub(crate) segments: BTreeMap<SegmentId, Live>,
    /// Those that were not read, with the offset at which their verification begins.
    pub(crate) unverified: BTreeMap<SegmentId, u32>,
    pub(crate) outlines: Recent,
}

impl Sealed {
    /// Replays `files` in order. Reads the last of them that fit into `read_bytes`, and those that
    /// lack an outline.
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
                    .push(Outline::of(&scan).finish(&file), kept_bytes);
            }
            left -= u64::from(file.size);
            let (file, end) = (Arc::new(file), scan.end);
            sealed.segments.insert(file.id, Live { file, end });
        }
        Ok(sealed)
    }
}

/// The records of a segment that must be whole.
fn read(file: &SegmentFile, buffer: &mut Vec<u8>) -> Result<Scan, LogError> {
    let scan = scan(file, buffer)?;
    if !scan.ended {
        return Err(Damage::new(&file.path, scan.end.into(), scan.reason).into());
    }
    Ok(scan)
}

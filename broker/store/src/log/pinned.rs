//! The segment files that a pin holds, shared between the pin and the state of the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Instant;
use crate::log::SegmentId;
use crate::log::segment::SegmentFile;

/// The segments of a pin. A segment is not recycled while its file is referenced: see
/// `State::take_recyclable`.
pub(crate) struct PinnedSegments {
    created_at: Instant,
    pub(crate) files: Mutex<PinnedFiles>,
}

#[derive(Default)]
pub(crate) struct PinnedFiles {
    pub(crate) held: BTreeMap<SegmentId, Arc<SegmentFile>>,
    /// Whether new segments are pinned too.
    pub(crate) grows: bool,
}

impl PinnedSegments {
    /// Pins `held` and all future segments.
    pub(crate) fn new(held: BTreeMap<SegmentId, Arc<SegmentFile>>) -> Self {
        Self {
            created_at: Instant::now(),
            files: Mutex::new(PinnedFiles { held, grows: true }),
        }
    }

    /// Pins a new segment, unless the pin was narrowed.
    pub(crate) fn add_segment(&self, file: &Arc<SegmentFile>) {
        let mut files = self.files.lock();
        if files.grows {
            files.held.insert(file.id, Arc::clone(file));
        }
    }

    /// Releases all segments if the pin is older than `age`. Returns whether any were released.
    pub(crate) fn expire(&self, age: Duration) -> bool {
        if self.created_at.elapsed() <= age {
            return false;
        }
        let released_files = std::mem::take(&mut *self.files.lock());
        !released_files.held.is_empty()
    }
}

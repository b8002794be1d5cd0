//! Pins: keep segments from being recycled during a long read, such as a snapshot.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::log::SegmentId;
use crate::log::pinned::{PinnedFiles, PinnedSegments};
use crate::log::shared::Shared;

/// Prevents segments from being recycled, even if no group needs them. It holds the segments that
/// existed when it was created and, until it is narrowed, all later ones.
///
/// The segments are released when the pin is dropped, or by
/// [`Log::expire_pins`](crate::log::Log::expire_pins). Reads from them may then fail with
/// `Missing`.
pub struct LogPin {
    shared: Arc<Shared>,
    pinned: Arc<PinnedSegments>,
}

impl LogPin {
    /// Pins all current and future segments.
    pub(crate) fn all(shared: &Arc<Shared>) -> Self {
        let mut state = shared.lock();
        let segments = state.segments.iter();
        let files = segments.map(|(id, live)| (*id, Arc::clone(&live.file)));
        let pinned = Arc::new(PinnedSegments::new(files.collect()));
        state.pins.retain(|pin| pin.strong_count() > 0);
        state.pins.push(Arc::downgrade(&pinned));
        drop(state);
        Self {
            shared: Arc::clone(shared),
            pinned,
        }
    }

    /// Releases all segments except `segments`, and stops pinning new ones.
    pub fn narrow(&mut self, segments: &BTreeSet<SegmentId>) {
        let mut files = self.pinned.files.lock();
        files.held.retain(|id, _| segments.contains(id));
        files.grows = false;
        drop(files);
        self.shared.check_recyclable();
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        *self.pinned.files.lock() = PinnedFiles::default();
        self.shared.check_recyclable();
    }
}

impl fmt::Debug for LogPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set()
            .entries(self.pinned.files.lock().held.keys())
            .finish()
    }
}

//! Keeping segments for somebody who reads them over a longer time.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::log::SegmentId;
use crate::log::pinned::{Files, PinnedSegments};
use crate::log::shared::Shared;

/// Keeps segments from being given back, whatever the groups need: those in use when it was made
/// and, until it is narrowed, those that began since. Dropping it releases them, and so does
/// [`Log::expire_pins`](crate::log::Log::expire_pins): what is read from them after that may be
/// missing.
pub struct LogPin {
    shared: Arc<Shared>,
    held: Arc<PinnedSegments>,
}

impl LogPin {
    /// Every segment that is in use now or begins from now on.
    pub(crate) fn all(shared: &Arc<Shared>) -> Self {
        let mut state = shared.lock();
        let segments = state.segments.iter();
        let files = segments.map(|(id, live)| (*id, Arc::clone(&live.file)));
        let held = Arc::new(PinnedSegments::new(files.collect()));
        state.pins.retain(|pin| pin.strong_count() > 0);
        state.pins.push(Arc::downgrade(&held));
        drop(state);
        Self {
            shared: Arc::clone(shared),
            held,
        }
    }

    /// Releases all but `segments`, and holds no further ones.
    pub fn narrow(&mut self, segments: &BTreeSet<SegmentId>) {
        let mut files = self.held.files();
        files.held.retain(|id, _| segments.contains(id));
        files.grows = false;
        drop(files);
        self.shared.look_for_recyclable();
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        *self.held.files() = Files::default();
        self.shared.look_for_recyclable();
    }
}

impl fmt::Debug for LogPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set()
            .entries(self.held.files().held.keys())
            .finish()
    }
}

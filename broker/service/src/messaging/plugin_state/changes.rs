//! [`Changes`]: the writes of a plugin that are not committed.

use millrace_model::Timestamp;
use millrace_model::messaging::state::Writes;

use super::layer::Layer;

/// Uncommitted values and timers. They are kept and undone together.
pub(crate) struct Changes {
    pub(super) values: Layer,
    pub(super) timers: Layer,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            values: Layer::default(),
            timers: Layer::of_timers(),
        }
    }
}

impl Changes {
    fn each(&mut self, change: impl FnMut(&mut Layer)) {
        [&mut self.values, &mut self.timers]
            .into_iter()
            .for_each(change);
    }

    /// As [`Layer::begin`].
    pub(super) fn begin(&mut self, at: Timestamp) {
        self.each(|layer| layer.begin(at));
    }

    /// As [`Layer::end`].
    pub(super) fn end(&mut self, holds: bool) -> Writes {
        Writes {
            values: self.values.end(holds),
            timers: self.timers.end(holds),
        }
    }

    /// As [`Layer::save`].
    pub(crate) fn save(&mut self, position: u64) {
        self.each(|layer| layer.save(position));
    }

    /// As [`Layer::roll_back`].
    pub(super) fn roll_back(&mut self, position: u64) {
        self.each(|layer| layer.roll_back(position));
    }

    /// As [`Layer::keep`].
    pub(super) fn keep(&mut self) {
        self.each(Layer::keep);
    }

    /// As [`Layer::undo_failed`].
    pub(crate) fn undo_failed(&mut self) {
        self.each(Layer::undo_failed);
    }

    /// As [`Layer::release_savepoints`].
    pub(super) fn release_savepoints(&mut self) {
        self.each(Layer::release_savepoints);
    }

    /// Keys that were written.
    pub(super) fn keys(&self) -> usize {
        self.values.left.len() + self.timers.left.len()
    }

    /// Bytes that were written.
    pub(super) fn bytes(&self) -> usize {
        self.values.bytes + self.timers.bytes
    }
}

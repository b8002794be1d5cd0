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
            timers: Layer::for_timers(),
        }
    }
}

impl Changes {
    fn for_both_layers(&mut self, change: impl FnMut(&mut Layer)) {
        [&mut self.values, &mut self.timers]
            .into_iter()
            .for_each(change);
    }

    /// As [`Layer::begin`].
    pub(super) fn begin(&mut self, at: Timestamp) {
        self.for_both_layers(|layer| layer.begin(at));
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
        self.for_both_layers(|layer| layer.save(position));
    }

    /// As [`Layer::roll_back`].
    pub(super) fn roll_back(&mut self, position: u64) {
        self.for_both_layers(|layer| layer.roll_back(position));
    }

    /// As [`Layer::keep`].
    pub(super) fn keep(&mut self) {
        self.for_both_layers(Layer::keep);
    }

    /// As [`Layer::undo_failed`].
    pub(crate) fn undo_failed(&mut self) {
        self.for_both_layers(Layer::undo_failed);
    }

    /// As [`Layer::release_savepoints`].
    pub(super) fn release_savepoints(&mut self) {
        self.for_both_layers(Layer::release_savepoints);
    }

    /// Returns the number of written keys.
    pub(super) fn keys(&self) -> usize {
        self.values.written.len() + self.timers.written.len()
    }

    /// Returns the number of written bytes.
    pub(super) fn bytes(&self) -> usize {
        self.values.bytes + self.timers.bytes
    }
}

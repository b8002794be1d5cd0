//! [`Paused`]: what repairs keep in memory between two of their steps.

use parking_lot::Mutex;

/// The most repairs of one kind that are kept.
const KEPT_MAX: usize = 4;

/// The indexes of repairs, each under a key that includes the position of its next step. Losing one
/// only repeats work.
#[derive(Default)]
pub(super) struct Paused<T>(Mutex<Vec<(String, T)>>);

impl<T> Paused<T> {
    /// Takes the indexes of a repair whose previous step this node has taken.
    pub(super) fn resume(&self, key: &str) -> Option<T> {
        let mut paused = self.0.lock();
        let index = paused.iter().position(|(paused_at, _)| paused_at == key)?;
        Some(paused.remove(index).1)
    }

    pub(super) fn pause(&self, key: String, indexes: T) {
        let mut paused = self.0.lock();
        paused.insert(0, (key, indexes));
        paused.truncate(KEPT_MAX);
    }
}

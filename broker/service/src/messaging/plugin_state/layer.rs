//! [`Layer`]: the uncommitted writes to a plugin's values, or to its timers.
//!
//! Writes can be undone at two levels. Those of the current event are undone unless it ends
//! successfully. Those of finished events are undone by returning to a savepoint.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use millrace_model::messaging::state::{Size, StateWriteError, Value, Write};
use millrace_model::messaging::timer::{Timer, TimerId};
use millrace_model::{Timestamp, limit};

/// A key's entry in [`Layer::written`]: `None` if the key was not written, `Some(None)` if it was
/// deleted, and otherwise its new value.
type LayerEntry = Option<Option<Value>>;

/// The entry that each key had before it was first overwritten.
type UndoLog = BTreeMap<String, LayerEntry>;

/// Uncommitted writes, layered over the committed state.
#[derive(Default)]
pub(crate) struct Layer {
    /// When the current event was accepted.
    pub(crate) at: Timestamp,
    /// The values that the events have written, by key. `None` is a deletion.
    pub(crate) written: BTreeMap<String, Option<Value>>,
    /// The bytes written so far, including those that were overwritten.
    pub(crate) bytes: usize,
    /// Undoes the writes of the current event.
    event_undo: UndoLog,
    /// The bytes that the current event has written.
    event_bytes: usize,
    /// The points that the layer can still return to, oldest first.
    savepoints: Vec<Savepoint>,
    /// In a layer of timers: the timers in `written`, in the order of firing.
    timer_index: Option<BTreeSet<TimerId>>,
}

/// The state of the layer before an event or timer.
struct Savepoint {
    /// The position of that event or timer.
    position: u64,
    /// The value of [`Layer::bytes`] at this point.
    bytes: usize,
    /// Undoes the writes between this savepoint and the next.
    undo: UndoLog,
}

impl Layer {
    pub(crate) fn for_timers() -> Self {
        Self {
            timer_index: Some(BTreeSet::new()),
            ..Self::default()
        }
    }

    /// Returns the timer that is due first.
    pub(crate) fn next_timer(&self) -> Option<Timer> {
        let key = &self.timer_index.as_ref()?.first()?.key;
        Some(Timer::from_entry((key.clone(), self.written[key].clone()?)))
    }

    /// Deletes a key between two events.
    pub(crate) fn remove(&mut self, key: &str) {
        self.discard_event();
        let previous = self.replace(key, Some(None));
        if let Some(savepoint) = self.savepoints.last_mut() {
            savepoint.undo.entry(key.to_owned()).or_insert(previous);
        }
    }

    /// Sets or removes an entry of `written`, and returns the previous one.
    fn replace(&mut self, key: &str, entry: LayerEntry) -> LayerEntry {
        let new_due = due_time(&entry);
        let previous = match entry {
            Some(value) => self.written.insert(key.to_owned(), value),
            None => self.written.remove(key),
        };

        if let Some(index) = &mut self.timer_index {
            if let Some(due) = due_time(&previous) {
                index.remove(&TimerId {
                    due,
                    key: key.to_owned(),
                });
            }
            if let Some(due) = new_due {
                index.insert(TimerId {
                    due,
                    key: key.to_owned(),
                });
            }
        }
        previous
    }

    /// Begins an event that was accepted at `at`, and undoes one that was not ended.
    pub(crate) fn begin(&mut self, at: Timestamp) {
        self.discard_event();
        self.at = at;
        self.event_bytes = 0;
    }

    /// Returns whether a new key fits, in addition to these writes and the `committed` state.
    pub(crate) fn has_capacity(&self, committed: Size, key: &str, value: &Value) -> bool {
        let bytes = (self.bytes + key.len() + value.bytes.len()) as u64;
        committed.keys + (self.written.len() as u64) < limit::STATE_KEYS_MAX
            && committed.bytes + bytes <= limit::STATE_BYTES_MAX
    }

    /// Writes a key for the current event, within the limits of one event.
    pub(crate) fn write(&mut self, Write { key, value }: Write) -> Result<(), StateWriteError> {
        let bytes = key.len() + value.as_ref().map_or(0, |value| value.bytes.len());
        self.event_bytes += bytes;

        let is_new_key = !self.event_undo.contains_key(&key);
        let has_too_many_keys = is_new_key && self.event_undo.len() >= limit::STATE_EVENT_KEYS_MAX;
        if has_too_many_keys || self.event_bytes > limit::STATE_EVENT_BYTES_MAX {
            return Err(StateWriteError::TooLarge);
        }

        self.bytes += bytes;
        let previous = self.replace(&key, Some(value));
        self.event_undo.entry(key).or_insert(previous);
        Ok(())
    }

    /// Ends the current event. Returns its writes if it has `succeeded`, and otherwise undoes them.
    pub(crate) fn end(&mut self, succeeded: bool) -> Vec<Write> {
        if !succeeded {
            self.discard_event();
            return Vec::new();
        }

        // The keys of the undo log are those that the event has written.
        let undo = std::mem::take(&mut self.event_undo);
        let writes = undo.keys().map(|key| Write {
            key: key.clone(),
            value: self.written[key].clone(),
        });
        let writes = writes.collect();

        // From here on, the last savepoint undoes these writes. It keeps its own, older entries.
        if let Some(savepoint) = self.savepoints.last_mut() {
            for (key, previous) in undo {
                savepoint.undo.entry(key).or_insert(previous);
            }
        }
        writes
    }

    /// Undoes the writes of the current event, if it has any.
    fn discard_event(&mut self) {
        let undo = std::mem::take(&mut self.event_undo);
        self.restore(undo);
    }

    /// Starts a savepoint for the event or timer at this position.
    pub(crate) fn save(&mut self, position: u64) {
        self.savepoints.push(Savepoint {
            position,
            bytes: self.bytes,
            undo: UndoLog::new(),
        });
    }

    /// Undoes the events from `position` on.
    pub(crate) fn roll_back(&mut self, position: u64) {
        self.discard_event();
        while let Some(last) = self.savepoints.last()
            && last.position >= position
        {
            self.undo_failed();
        }
    }

    /// Exempts the changes so far from [`Self::undo_failed`], but not from [`Self::roll_back`].
    pub(crate) fn keep(&mut self) {
        // `undo_failed` returns only to this second savepoint at the same position.
        if let Some(last) = self.savepoints.last() {
            self.save(last.position);
        }
    }

    /// Returns to the last savepoint, which undoes the writes of the last event or timer.
    pub(crate) fn undo_failed(&mut self) {
        self.discard_event();
        if let Some(savepoint) = self.savepoints.pop() {
            self.bytes = savepoint.bytes;
            self.restore(savepoint.undo);
        }
    }

    /// Makes all events so far final.
    pub(crate) fn release_savepoints(&mut self) {
        self.savepoints.clear();
    }

    /// Makes all events final, and drops the deletions and the values that had expired for the last
    /// one. Returns the size of the rest.
    pub(crate) fn compact(&mut self) -> Size {
        self.discard_event();
        self.release_savepoints();

        // A timer's expiry time is its due time, and an overdue timer must still fire.
        let are_timers = self.timer_index.is_some();
        let mut bytes = 0;
        self.written.retain(|key, value| match value {
            Some(value) if are_timers || value.is_live_at(self.at) => {
                bytes += key.len() + value.bytes.len();
                true
            }
            _ => false,
        });
        self.bytes = bytes;

        Size {
            state_id: 0,
            keys: self.written.len() as u64,
            bytes: bytes as u64,
        }
    }

    fn restore(&mut self, undo: UndoLog) {
        for (key, previous) in undo {
            self.replace(&key, previous);
        }
    }

    /// Returns the writes to keys with `prefix` in the range `after < key <= end`, up to `limit`
    /// live values. Deletions and expired values are included, since they hide committed values. If
    /// a full page of writes is reached first, also returns the last key of that page.
    pub(crate) fn scan_writes(
        &self,
        prefix: &str,
        after: Option<&str>,
        end: Option<&str>,
        limit: u32,
    ) -> (Vec<(String, Option<Value>)>, Option<String>) {
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };

        let mut writes = Vec::new();
        let mut live_count = 0;
        for (key, value) in self.written.range::<str, _>((from, Bound::Unbounded)) {
            let is_past_end = end.is_some_and(|end| key.as_str() > end);
            if live_count == limit || !key.starts_with(prefix) || is_past_end {
                break;
            }

            if value
                .as_ref()
                .is_some_and(|value| value.is_live_at(self.at))
            {
                live_count += 1;
            }
            writes.push((key.clone(), value.clone()));
            if writes.len() == limit::PAGE_ITEMS_MAX as usize {
                return (writes, Some(key.clone()));
            }
        }
        (writes, None)
    }
}

/// Returns when the timer of an entry is due. A timer is stored as a value that expires then.
fn due_time(entry: &LayerEntry) -> Option<Timestamp> {
    entry.as_ref()?.as_ref()?.expires_at
}

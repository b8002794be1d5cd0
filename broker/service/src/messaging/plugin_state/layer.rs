//! [`Layer`]: the uncommitted writes to a plugin's values, or to its timers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use millrace_model::messaging::state::{Refusal, Size, Value, Write};
use millrace_model::messaging::timer::{Timer, TimerId};
use millrace_model::{Timestamp, limit};

/// The entries that keys had in [`Layer::written`] before a write; `None` if a key had none.
type PreviousValues = BTreeMap<String, Option<Option<Value>>>;

/// Uncommitted writes, layered over the committed state.
#[derive(Default)]
pub(crate) struct Layer {
    /// When the current event was accepted.
    pub(crate) at: Timestamp,
    /// The values that the events have written, by key. `None` is a deletion.
    pub(crate) written: BTreeMap<String, Option<Value>>,
    /// The bytes written so far.
    pub(crate) bytes: usize,
    /// The entries that the current event has overwritten.
    before: PreviousValues,
    /// The bytes that the current event has written.
    changed: usize,
    /// The events that can still be undone, oldest first.
    savepoints: Vec<Savepoint>,
    /// In a layer of timers: the timers in `written`, in the order of firing.
    due: Option<BTreeSet<TimerId>>,
}

/// Undoes the writes of one event.
struct Savepoint {
    position: u64,
    bytes: usize,
    before: PreviousValues,
}

impl Layer {
    pub(crate) fn for_timers() -> Self {
        Self {
            due: Some(BTreeSet::new()),
            ..Self::default()
        }
    }

    /// Returns the timer that is due first.
    pub(crate) fn next_timer(&self) -> Option<Timer> {
        let key = &self.due.as_ref()?.first()?.key;
        Some(Timer::from_entry((key.clone(), self.written[key].clone()?)))
    }

    /// Deletes a key between two events.
    pub(crate) fn remove(&mut self, key: &str) {
        self.end(false);
        let before = self.replace(key, Some(None));
        if let Some(savepoint) = self.savepoints.last_mut() {
            savepoint.before.entry(key.to_owned()).or_insert(before);
        }
    }

    /// Sets or removes an entry of `written`, and returns the previous one.
    fn replace(&mut self, key: &str, entry: Option<Option<Value>>) -> Option<Option<Value>> {
        let due = |entry: &Option<Option<Value>>| entry.as_ref()?.as_ref()?.expires_at;
        let new = due(&entry);
        let before = match entry {
            Some(value) => self.written.insert(key.to_owned(), value),
            None => self.written.remove(key),
        };
        if let Some(index) = &mut self.due {
            let id = |due| TimerId {
                due,
                key: key.to_owned(),
            };
            if let Some(old) = due(&before) {
                index.remove(&id(old));
            }
            index.extend(new.map(id));
        }
        before
    }

    /// Begins an event that was accepted at `at`.
    pub(crate) fn begin(&mut self, at: Timestamp) {
        self.end(false);
        (self.at, self.changed) = (at, 0);
    }

    /// Returns whether a new key fits, in addition to these writes and the `committed` state.
    pub(crate) fn has_capacity(&self, committed: Size, key: &str, value: &Value) -> bool {
        let bytes = (self.bytes + key.len() + value.bytes.len()) as u64;
        committed.keys + (self.written.len() as u64) < limit::STATE_KEYS_MAX
            && committed.bytes + bytes <= limit::STATE_BYTES_MAX
    }

    /// Writes a key for the current event, within the limits of one event.
    pub(crate) fn write(&mut self, Write { key, value }: Write) -> Result<(), Refusal> {
        let bytes = key.len() + value.as_ref().map_or(0, |value| value.bytes.len());
        self.changed += bytes;
        let is_new = !self.before.contains_key(&key);
        if is_new && self.before.len() >= limit::STATE_EVENT_KEYS_MAX
            || self.changed > limit::STATE_EVENT_BYTES_MAX
        {
            return Err(Refusal::TooLarge);
        }
        self.bytes += bytes;
        let before = self.replace(&key, Some(value));
        self.before.entry(key).or_insert(before);
        Ok(())
    }

    /// Ends the current event. Returns its writes if `holds` is set, and otherwise undoes them.
    pub(crate) fn end(&mut self, holds: bool) -> Vec<Write> {
        let before = std::mem::take(&mut self.before);
        if !holds {
            self.restore(before);
            return Vec::new();
        }
        let writes = before.keys().map(|key| Write {
            key: key.clone(),
            value: self.written[key].clone(),
        });
        let writes = writes.collect();
        if let Some(savepoint) = self.savepoints.last_mut() {
            for (key, value) in before {
                savepoint.before.entry(key).or_insert(value);
            }
        }
        writes
    }

    /// Starts a savepoint for the event or timer at this position.
    pub(crate) fn save(&mut self, position: u64) {
        self.savepoints.push(Savepoint {
            position,
            bytes: self.bytes,
            before: PreviousValues::new(),
        });
    }

    /// Undoes the events from `position` on.
    pub(crate) fn roll_back(&mut self, position: u64) {
        self.end(false);
        while self
            .savepoints
            .last()
            .is_some_and(|it| it.position >= position)
        {
            self.undo_failed();
        }
    }

    /// Exempts the changes so far from [`Self::undo_failed`], but not from [`Self::roll_back`].
    pub(crate) fn keep(&mut self) {
        if let Some(last) = self.savepoints.last() {
            self.save(last.position);
        }
    }

    /// Undoes the writes of the last event or timer.
    pub(crate) fn undo_failed(&mut self) {
        self.end(false);
        if let Some(savepoint) = self.savepoints.pop() {
            self.bytes = savepoint.bytes;
            self.restore(savepoint.before);
        }
    }

    /// Makes all events so far final.
    pub(crate) fn release_savepoints(&mut self) {
        self.savepoints.clear();
    }

    /// Makes all events final, and drops the deletions and the values that had expired for the last
    /// one. Returns the size of the rest.
    pub(crate) fn compact(&mut self) -> Size {
        self.end(false);
        self.release_savepoints();
        let (at, mut bytes, are_timers) = (self.at, 0, self.due.is_some());
        self.written.retain(|key, value| {
            let live = value
                .as_ref()
                .filter(|value| are_timers || value.is_there(at));
            bytes += live.map_or(0, |value| key.len() + value.bytes.len());
            live.is_some()
        });
        self.bytes = bytes;
        Size {
            space: 0,
            keys: self.written.len() as u64,
            bytes: bytes as u64,
        }
    }

    fn restore(&mut self, before: PreviousValues) {
        for (key, value) in before {
            self.replace(&key, value);
        }
    }

    /// Returns the writes to keys with `prefix` in the range `after < key <= end`, up to `limit`
    /// live values. If a full page of writes is reached first, also returns the last key of that
    /// page.
    pub(crate) fn scan_writes(
        &self,
        prefix: &str,
        after: Option<&str>,
        end: Option<&str>,
        mut limit: u32,
    ) -> (Vec<(String, Option<Value>)>, Option<String>) {
        let from = match after.filter(|after| *after >= prefix) {
            Some(after) => Bound::Excluded(after),
            None => Bound::Included(prefix),
        };
        let mut part = Vec::new();
        for (key, value) in self.written.range::<str, _>((from, Bound::Unbounded)) {
            if limit == 0 || !key.starts_with(prefix) || end.is_some_and(|end| key.as_str() > end) {
                break;
            }
            limit -= u32::from(value.as_ref().is_some_and(|it| it.is_there(self.at)));
            part.push((key.clone(), value.clone()));
            if part.len() == limit::PAGE_ITEMS_MAX as usize {
                return (part, Some(key.clone()));
            }
        }
        (part, None)
    }
}

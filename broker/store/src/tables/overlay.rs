//! Overlays: the rows that have been written, but not yet flushed to fjall.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::tables::key::Key;

/// The state of one row in an overlay.
#[derive(Clone, Debug)]
pub(crate) enum Slot {
    /// A row that exists in no older layer, so removing it needs no tombstone.
    Fresh(Vec<u8>),
    /// A row that may replace a value in an older layer.
    Value(Vec<u8>),
    /// A tombstone, which hides any value in an older layer.
    Removed,
}

impl Slot {
    pub(crate) fn value(&self) -> Option<&Vec<u8>> {
        match self {
            Self::Fresh(value) | Self::Value(value) => Some(value),
            Self::Removed => None,
        }
    }

    fn bytes(&self) -> usize {
        self.value().map_or(0, Vec::capacity)
    }
}

/// An ordered map of changes that takes precedence over the older layers: the previous overlay
/// while it is being flushed, and fjall.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overlay {
    /// One map for each first byte of a key, so that short-lived rows are not searched among those
    /// of a backlog.
    rows: Vec<BTreeMap<Key, Slot>>,
    bytes: usize,
    elided: u64,
}

/// The memory of a row, excluding its key's tail and its value. The map's nodes are about two
/// thirds full, and the allocator rounds sizes up.
const ROW_BYTES: usize = (size_of::<Key>() + size_of::<Slot>()) * 3 / 2 + 16;

impl Overlay {
    /// Returns the approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of rows, including tombstones.
    pub(crate) fn len(&self) -> usize {
        self.rows.iter().map(BTreeMap::len).sum()
    }

    /// Returns the number of rows that were inserted and removed without reaching fjall.
    pub(crate) fn elided(&self) -> u64 {
        self.elided
    }

    /// Looks up `key`. `None` means that the caller must check the older layers.
    pub(crate) fn get(&self, key: &Key) -> Option<&Slot> {
        self.rows.get(key.tag())?.get(key)
    }

    /// Inserts a row. The caller guarantees that the key does not exist.
    pub(crate) fn insert(&mut self, key: Key, value: Vec<u8>) {
        self.bytes += ROW_BYTES + key.heap_bytes() + value.capacity();
        match entry(&mut self.rows, key) {
            Entry::Vacant(entry) => {
                entry.insert(Slot::Fresh(value));
            }
            // The tombstone may hide an older row, which must not reappear when the new row is
            // removed.
            Entry::Occupied(mut entry) => {
                self.bytes -= ROW_BYTES + entry.key().heap_bytes() + entry.get().bytes();
                entry.insert(Slot::Value(value));
            }
        }
    }

    /// Inserts or replaces a row.
    pub(crate) fn put(&mut self, key: Key, value: Vec<u8>) {
        self.bytes += ROW_BYTES + key.heap_bytes() + value.capacity();
        match entry(&mut self.rows, key) {
            Entry::Vacant(entry) => {
                entry.insert(Slot::Value(value));
            }
            Entry::Occupied(mut entry) => {
                self.bytes -= ROW_BYTES + entry.key().heap_bytes() + entry.get().bytes();
                let slot = match entry.get() {
                    Slot::Fresh(_) => Slot::Fresh(value),
                    _ => Slot::Value(value),
                };
                entry.insert(slot);
            }
        }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        let row_bytes = ROW_BYTES + key.heap_bytes();
        match entry(&mut self.rows, key) {
            Entry::Vacant(entry) => {
                entry.insert(Slot::Removed);
                self.bytes += row_bytes;
            }
            Entry::Occupied(entry) if matches!(entry.get(), Slot::Fresh(_)) => {
                self.bytes -= row_bytes + entry.remove().bytes();
                self.elided += 1;
            }
            Entry::Occupied(mut entry) => self.bytes -= entry.insert(Slot::Removed).bytes(),
        }
    }

    /// Returns the rows in `from..until`. `until` must not be less than `from`.
    pub(crate) fn range(&self, from: &Key, until: &Key) -> impl Iterator<Item = (&Key, &Slot)> {
        let maps = self.rows.iter().take(until.tag() + 1).skip(from.tag());
        maps.flat_map(move |map| map.range(from..until))
    }

    /// Returns all rows in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, &Slot)> {
        self.rows.iter().flatten()
    }
}

/// Returns the entry of `key`, adding a map for its first byte if necessary.
fn entry(rows: &mut Vec<BTreeMap<Key, Slot>>, key: Key) -> Entry<'_, Key, Slot> {
    if rows.len() <= key.tag() {
        rows.resize_with(key.tag() + 1, BTreeMap::new);
    }
    rows[key.tag()].entry(key)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(n: u8) -> Key {
        Key::new(&[n; 30])
    }

    #[test]
    fn a_fresh_row_leaves_no_trace() {
        let mut overlay = Overlay::default();
        overlay.insert(key(1), vec![1; 10]);
        overlay.put(key(1), vec![2; 100]);
        assert!(overlay.bytes() > 100);
        overlay.remove(key(1));
        assert_eq!(
            (overlay.len(), overlay.bytes(), overlay.elided()),
            (0, 0, 1)
        );
    }

    #[test]
    fn a_row_that_may_be_in_an_older_layer_leaves_a_tombstone() {
        let mut overlay = Overlay::default();
        overlay.put(key(1), vec![1]);
        overlay.remove(key(1));
        assert!(matches!(overlay.get(&key(1)), Some(Slot::Removed)));
        overlay.insert(key(1), vec![2]);
        overlay.remove(key(1));
        assert!(matches!(overlay.get(&key(1)), Some(Slot::Removed)));
        assert_eq!(overlay.elided(), 0);
    }
}

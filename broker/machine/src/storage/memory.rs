//! Tables in memory, for tests and simulations.

use std::collections::BTreeMap;
use std::ops::Bound;

use millrace_model::tables::{KEY_BYTES_MAX, Row};
use millrace_model::{Fault, PayloadRef, Tables};

/// Rows in a map, with a reference count for each log entry. Asserts the contract of [`Tables`]: no
/// key is too long, an inserted row is new, and only retained references are released.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryTables {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    references: BTreeMap<u64, u64>,
}

impl MemoryTables {
    /// Returns the reference count of each log entry that has references.
    #[must_use]
    pub fn references(&self) -> &BTreeMap<u64, u64> {
        &self.references
    }

    /// Returns all rows, sorted by key.
    #[must_use]
    pub fn rows(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.rows
    }
}

fn checked(key: &[u8]) -> &[u8] {
    assert!(key.len() <= KEY_BYTES_MAX, "a key of {} bytes", key.len());
    key
}

impl Tables for MemoryTables {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.rows.get(checked(key)).cloned())
    }

    fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault> {
        if checked(from) >= checked(until) {
            return Ok(Vec::new());
        }
        let range = (Bound::Included(from), Bound::Excluded(until));
        let rows = self.rows.range::<[u8], _>(range).take(limit);
        Ok(rows
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        let replaced = self.rows.insert(checked(key).to_vec(), value);
        assert!(replaced.is_none(), "the row {key:?} was inserted twice");
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.rows.insert(checked(key).to_vec(), value);
    }

    fn remove(&mut self, key: &[u8]) {
        self.rows.remove(checked(key));
    }

    fn retain(&mut self, payload: PayloadRef, count: u32) {
        *self.references.entry(payload.index).or_default() += u64::from(count);
    }

    fn release(&mut self, payload: PayloadRef, count: u32) {
        let references = self.references.get_mut(&payload.index);
        let references = references.expect("a released payload was retained");
        let remaining = references.checked_sub(u64::from(count));
        *references = remaining.expect("only retained references are released");
        if *references == 0 {
            self.references.remove(&payload.index);
        }
    }
}

//! Small rows that are cached in memory, and written at the end of a batch.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use millrace_model::base::row;
use millrace_model::{Fault, Tables};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys;
use super::scan::{damaged, each_tagged};

/// A row that is keyed by an id. A missing row means the default value.
pub(crate) trait Record:
    Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned
{
    type Id: Copy + Debug + Ord + From<u32> + Into<u32>;
    /// The first byte of the keys.
    const TAG: u8;
    /// Name of the record in the text of a fault.
    const NAME: &str;

    /// The invariant that the record violates, if any. Must be cheap: it is called for every record
    /// that a batch touched.
    fn violation(&self) -> Option<&'static str>;
}

/// All records of a kind.
///
/// Invariant: between batches, the rows match `records`, and `touched` is empty.
#[derive(Debug, Default)]
pub(crate) struct Records<R: Record> {
    records: BTreeMap<R::Id, R>,
    touched: BTreeSet<R::Id>,
}

impl<R: Record> Records<R> {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut records = BTreeMap::new();
        each_tagged(tables, R::TAG, |key, value| {
            let id = keys::number(key).ok_or_else(|| damaged(R::NAME))?;
            records.insert(id.into(), row::decode(R::NAME, value)?);
            Ok(())
        })?;
        Ok(Self {
            records,
            touched: BTreeSet::new(),
        })
    }

    pub(crate) fn get(&self, id: R::Id) -> Option<&R> {
        self.records.get(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (R::Id, &R)> {
        self.records.iter().map(|(id, record)| (*id, record))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn touched(&self) -> impl Iterator<Item = R::Id> {
        self.touched.iter().copied()
    }

    /// Returns a record for a change, and creates it if it is missing.
    pub(crate) fn edit(&mut self, id: R::Id) -> &mut R {
        self.touched.insert(id);
        self.records.entry(id).or_default()
    }

    /// Returns an existing record for a change.
    pub(crate) fn edit_existing(&mut self, id: R::Id) -> Option<&mut R> {
        let record = self.records.get_mut(&id)?;
        self.touched.insert(id);
        Some(record)
    }

    pub(crate) fn remove(&mut self, tables: &mut dyn Tables, id: R::Id) -> Option<R> {
        self.touched.remove(&id);
        tables.remove(&keys::numbered(R::TAG, id.into()));
        self.records.remove(&id)
    }

    /// Ends a batch: checks and writes the touched records.
    pub(crate) fn finish(&mut self, tables: &mut dyn Tables) {
        for id in std::mem::take(&mut self.touched) {
            let record = &self.records[&id];
            assert_eq!(record.violation(), None, "{} {id:?}", R::NAME);
            tables.put(&keys::numbered(R::TAG, id.into()), row::encode(record));
        }
    }

    /// Checks the records against their rows.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let name = R::NAME;
        let records = &self.records;
        let rows = Self::open(tables)?.records;
        if rows != *records {
            violations.push(format!("{name}: memory has {records:?}, the rows {rows:?}"));
        }
        if !self.touched.is_empty() {
            violations.push(format!("{name} is touched between two batches"));
        }
        for violation in records.values().filter_map(Record::violation) {
            violations.push(format!("{name}: {violation}"));
        }
        Ok(())
    }
}

//! Small rows that a group holds in memory: one for each topic, parked list and other group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use millrace_model::base::row;
use millrace_model::{Fault, Tables};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys;
use super::scan::{damaged, each_tagged};

/// The row of one thing that has a number. A thing without a row has the default.
pub(crate) trait Record:
    Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned
{
    /// The number.
    type Id: Copy + Debug + Ord + From<u32> + Into<u32>;
    /// First byte of its key.
    const TAG: u8;
    /// Name of the record in the text of a fault.
    const NAME: &str;

    /// The invariant that the record violates, if any. Must be cheap: it is called for every record
    /// that a batch touched.
    fn violation(&self) -> Option<&'static str>;
}

/// All records of a kind.
///
/// Invariant: between two batches the rows are as the list is, and nothing is touched.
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

    /// What this batch has touched so far.
    pub(crate) fn touched(&self) -> impl Iterator<Item = R::Id> {
        self.touched.iter().copied()
    }

    /// The record, to be changed; a new one if there is none.
    pub(crate) fn touch(&mut self, id: R::Id) -> &mut R {
        self.touched.insert(id);
        self.records.entry(id).or_default()
    }

    /// The record, to be changed, if there is one.
    pub(crate) fn touch_known(&mut self, id: R::Id) -> Option<&mut R> {
        let record = self.records.get_mut(&id)?;
        self.touched.insert(id);
        Some(record)
    }

    pub(crate) fn remove(&mut self, tables: &mut dyn Tables, id: R::Id) -> Option<R> {
        self.touched.remove(&id);
        tables.remove(&keys::numbered(R::TAG, id.into()));
        self.records.remove(&id)
    }

    /// Ends a batch: checks and writes what it touched.
    pub(crate) fn finish(&mut self, tables: &mut dyn Tables) {
        for id in std::mem::take(&mut self.touched) {
            let record = &self.records[&id];
            assert_eq!(record.violation(), None, "{} {id:?}", R::NAME);
            tables.put(&keys::numbered(R::TAG, id.into()), row::encode(record));
        }
    }

    /// Checks the rows against memory, and adds what is wrong to `violations`.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let (rows, own) = (Self::open(tables)?.records, &self.records);
        if rows != *own {
            violations.push(format!(
                "{}: memory has {own:?}, the rows {rows:?}",
                R::NAME
            ));
        }
        if !self.touched.is_empty() {
            violations.push(format!("{} is touched between two batches", R::NAME));
        }
        let found = own.values().filter_map(Record::violation);
        violations.extend(found.map(|found| format!("{}: {found}", R::NAME)));
        Ok(())
    }
}

//! A consistent, read-only view of a group's tables, including the *spilled* payloads, which were
//! moved from the log into the tables.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use crate::kv::{Guard, Readable};
use bytes::Bytes;
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::log::SegmentId;
use crate::tables::counts::SegmentRefs;
use crate::tables::fjall_fault::fault;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::rows::{self, SYSTEM};
use crate::tables::shared::SharedState;
use crate::tables::spilled::SpillState;
use crate::tables::state::View;
use crate::tables::store::{StoreInner, read_count};
use crate::tables::{orphans, payload};

/// A group's rows and spilled payloads at one commit. While it exists, fjall retains overwritten
/// data, so do not hold it for long. It must be dropped before the tables are reopened.
pub struct TableSnapshot {
    group: GroupId,
    view: View,
    keyspaces: Keyspaces,
    /// Keeps the database open for as long as the view exists.
    _store: Arc<StoreInner>,
}

impl TableSnapshot {
    /// Implements [`TableHandle::snapshot`](super::TableHandle::snapshot).
    pub(crate) fn take(
        store: &Arc<StoreInner>,
        shared: &SharedState,
        synced: bool,
    ) -> Result<Self, Fault> {
        let (view, keyspaces) = shared.view(synced, || store.control.wake())?;
        Ok(Self {
            group: shared.id,
            view,
            keyspaces,
            _store: Arc::clone(store),
        })
    }

    /// Returns the id of the group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the index of the last entry that the view includes.
    pub fn applied(&self) -> u64 {
        self.view.at.applied
    }

    /// Returns the number of the commit, counted since the tables were opened.
    pub(crate) fn seq(&self) -> u64 {
        self.view.at.seq
    }

    pub(crate) fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// Reads the system row `name`.
    ///
    /// # Errors
    /// A [`Fault`] when the row cannot be read.
    pub fn system(&self, name: &str) -> Result<Option<Vec<u8>>, Fault> {
        self.get(&rows::system_key(name))
    }

    /// Returns the rows in key order, starting with the system rows under their reserved prefix.
    /// Omits node-local rows, such as reference counts.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row, Fault>> + Send + use<> {
        let system_rows = self.with_prefix(SYSTEM).map(|guard| {
            let (key, value) = guard.into_inner().map_err(fault("read a snapshot"))?;
            Ok((key.to_vec(), value.to_vec()))
        });
        system_rows.chain(self.keyspaces.rows_at(&self.view.snapshot))
    }

    /// Returns the state machine's rows in `from..until`, in key order.
    pub(crate) fn range<'a>(
        &self,
        from: &'a [u8],
        until: &'a [u8],
    ) -> impl Iterator<Item = Result<Row, Fault>> + use<'a> {
        self.keyspaces
            .range_at(Some(&self.view.snapshot), from, until)
    }

    /// Returns the references to each segment of the log.
    pub(crate) fn live(&self) -> Result<BTreeMap<SegmentId, SegmentRefs>, Fault> {
        self.with_prefix(rows::COUNTS).map(read_count).collect()
    }

    pub(crate) fn spilled(&self) -> Result<SpillState, Fault> {
        let row = self.get(rows::SPILLED)?;
        row.map_or(Ok(SpillState::default()), |row| SpillState::decode(&row))
    }

    /// Reads a spilled payload, or returns `None` if it was not spilled at this commit.
    pub(crate) fn payload(&self, location: PayloadRef) -> Result<Option<Bytes>, Fault> {
        let key = rows::payload_key(location);
        let value = self.view.snapshot.get(&self.keyspaces.payloads, key);
        let value = value.map_err(fault("read a payload"))?;
        value
            .map(|value| payload::decode(location, &value))
            .transpose()
    }

    /// Reads spilled payloads that are neighbours, in one scan. `locations` must be in order.
    ///
    /// # Errors
    /// One of them is missing or damaged.
    pub(crate) fn payloads(&self, locations: &[PayloadRef]) -> Result<Vec<Bytes>, Fault> {
        let mut payloads = Vec::with_capacity(locations.len());
        let (Some(first), Some(last)) = (locations.first(), locations.last()) else {
            return Ok(payloads);
        };

        let keys = rows::payload_key(*first)..=rows::payload_key(*last);
        let mut wanted = locations.iter().peekable();
        for guard in self.view.snapshot.range(&self.keyspaces.payloads, keys) {
            let (key, value) = guard.into_inner().map_err(fault("read a payload"))?;
            let stored = rows::read_payload_key(&key);
            if let Some(location) = wanted.next_if(|location| Some(**location) == stored) {
                payloads.push(payload::decode(*location, &value)?);
            }
        }

        if wanted.next().is_some() {
            return Err(Fault::new("read a payload", "a spilled payload is missing"));
        }
        Ok(payloads)
    }

    /// Returns the spilled payloads that have a reference count, with that count, in order.
    pub(crate) fn counted(
        &self,
    ) -> impl Iterator<Item = Result<(PayloadRef, u64), Fault>> + Send + use<> {
        self.counted_after(None)
    }

    /// As [`TableSnapshot::counted`], for the payloads beyond `after`.
    pub(crate) fn counted_after(
        &self,
        after: Option<PayloadRef>,
    ) -> impl Iterator<Item = Result<(PayloadRef, u64), Fault>> + Send + use<> {
        let start = match after {
            Some(last) => Bound::Excluded(rows::payload_count_key(last)),
            None => Bound::Included(rows::PAYLOADS.to_vec()),
        };
        let end = Bound::Excluded(rows::PAYLOADS_END.to_vec());

        let counts = self.view.snapshot.range(&self.keyspaces.rows, (start, end));
        counts.map(|guard| {
            let (key, value) = guard
                .into_inner()
                .map_err(fault("read counts of payloads"))?;
            let payload = key
                .strip_prefix(rows::PAYLOADS)
                .and_then(rows::read_payload_key);
            let (Some(payload), Some(count)) = (payload, rows::read_number(&value)) else {
                let reason = "a row has a wrong length";
                return Err(Fault::new("read counts of payloads", reason));
            };
            Ok((payload, count))
        })
    }

    /// Returns the spilled payloads whose bytes are stored, in order.
    pub(crate) fn stored(&self) -> impl Iterator<Item = Result<PayloadRef, Fault>> + Send + use<> {
        let stored = self.view.snapshot.iter(&self.keyspaces.payloads);
        stored.map(orphans::payload_key)
    }

    fn with_prefix(&self, prefix: &'static [u8]) -> impl Iterator<Item = Guard> + Send + use<> {
        self.view.snapshot.prefix(&self.keyspaces.rows, prefix)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let value = self.view.snapshot.get(&self.keyspaces.rows, key);
        let value = value.map_err(fault("read a snapshot"))?;
        Ok(value.map(|value| value.to_vec()))
    }
}

impl fmt::Debug for TableSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableSnapshot")
            .field("group", &self.group)
            .field("applied", &self.applied())
            .finish_non_exhaustive()
    }
}

//! [`TableHandle`]: access to a group's tables from other threads than their owner's.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use crate::kv::Keyspace;
use bytes::Bytes;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::log::SegmentId;
use crate::tables::counts::SegmentRefs;
use crate::tables::fjall_fault::fault;
use crate::tables::shared::SharedState;
use crate::tables::store::StoreInner;
use crate::tables::{Staging, TableSnapshot, orphans, payload, rows};

/// Reads *spilled* payloads, which were moved from the log into the tables, and takes or receives
/// snapshots. Clones are cheap. A handle does not keep the tables open: once their owner has
/// dropped them, every call fails.
#[derive(Clone)]
pub struct TableHandle {
    id: GroupId,
    store: Weak<StoreInner>,
    shared: Weak<SharedState>,
    floor: Arc<AtomicU64>,
}

/// The totals of a set of spilled payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpilledTotals {
    /// The number of payloads.
    pub payloads: u64,
    /// Their total size.
    pub bytes: u64,
}

impl TableHandle {
    pub(crate) fn new(store: &Arc<StoreInner>, shared: &Arc<SharedState>) -> Self {
        Self {
            id: shared.id,
            store: Arc::downgrade(store),
            shared: Arc::downgrade(shared),
            floor: shared.floor(),
        }
    }

    /// Returns the id of the group.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Returns whether the tables have failed because a write found no space.
    pub fn has_failed_on_full_disk(&self) -> bool {
        let Some(shared) = self.shared.upgrade() else {
            return false;
        };
        let health = shared.lock().check();
        health.is_err_and(|fault| fault.is_disk_full())
    }

    /// Returns the last index that an installed snapshot covers. The log's entries up to it are
    /// stale, and must not be read. Takes no lock.
    pub fn floor(&self) -> u64 {
        self.floor.load(Ordering::Acquire)
    }

    /// Reads a spilled payload, or returns `None` if it is not spilled. May block on the disk.
    ///
    /// # Errors
    /// The bytes are damaged or cannot be read; the tables are closed.
    pub fn payload(&self, location: PayloadRef) -> Result<Option<Bytes>, Fault> {
        let (_store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        let value = keyspaces.payloads.get(rows::payload_key(location));
        let result = match value {
            Ok(None) => Ok(None),
            Ok(Some(value)) => payload::decode(location, &value).map(Some),
            Err(error) => Err(fault("read a payload")(error)),
        };
        result.map_err(|fault| self.record_payload_damage(fault))
    }

    /// Verifies about `bytes` of the spilled payloads beyond `after`. Returns the last one and the
    /// bytes read, or `None` if none is left. Blocks.
    ///
    /// # Errors
    /// As [`TableHandle::payload`].
    pub fn verify_payloads(
        &self,
        after: Option<PayloadRef>,
        bytes: u32,
    ) -> Result<Option<(PayloadRef, u32)>, Fault> {
        let (_store, shared) = self.upgrade()?;
        let keyspaces = shared.lock().keyspaces.clone();
        let start = after.map_or(Bound::Unbounded, |last| {
            Bound::Excluded(rows::payload_key(last))
        });

        let mut last = None;
        let mut read_bytes = 0;
        for row in keyspaces.payloads.range((start, Bound::Unbounded)) {
            let location =
                orphans::payload_key(row).map_err(|fault| self.record_payload_damage(fault))?;
            self.payload(location)?;
            last = Some(location);
            read_bytes += location.len;
            if read_bytes >= bytes {
                break;
            }
        }
        Ok(last.map(|last| (last, read_bytes)))
    }

    /// Records a failed read of a spilled payload. A file that was cut short is damage too.
    pub(crate) fn record_payload_damage(&self, fault: Fault) -> Fault {
        let damage = if fault.is_damage() {
            fault
        } else {
            Fault::damage("the tables are damaged", fault)
        };
        if let Some(shared) = self.shared.upgrade() {
            shared
                .payload_damage()
                .get_or_insert_with(|| damage.clone());
        }
        damage
    }

    pub(crate) fn payload_damage(&self) -> Option<Fault> {
        self.shared.upgrade()?.payload_damage().clone()
    }

    /// Returns [`TableStore::is_low_on_space`](crate::tables::TableStore::is_low_on_space), or
    /// `false` once the tables are closed.
    pub fn is_low_on_space(&self) -> bool {
        let store = self.store.upgrade();
        store.is_some_and(|store| store.metrics.short.load(Ordering::Relaxed) != 0)
    }

    /// Takes a snapshot of all committed rows. Blocks until they are in fjall and, if `synced` is
    /// set, durable. Does not block the owner or the flusher.
    ///
    /// # Errors
    /// The tables have failed, were closed or were replaced, or the disk is full.
    pub fn snapshot(&self, synced: bool) -> Result<TableSnapshot, Fault> {
        let (store, shared) = self.upgrade()?;
        TableSnapshot::take(&store, &shared, synced)
    }

    /// Starts staging a snapshot that will replace these tables.
    ///
    /// # Errors
    /// Another snapshot is being staged, the tables are closed, or a write failed.
    pub fn stage(&self) -> Result<Staging, Fault> {
        let (store, shared) = self.upgrade()?;
        Staging::begin(&store, &shared)
    }

    /// Returns the totals of the group's spilled payloads.
    pub fn spilled_totals(&self) -> SpilledTotals {
        let Ok((_store, shared)) = self.upgrade() else {
            return SpilledTotals::default();
        };
        let spilled = &shared.lock().spilled;
        SpilledTotals {
            payloads: spilled.payloads,
            bytes: spilled.bytes,
        }
    }

    /// Returns the total length of the referenced payloads in the log, counted once per reference.
    pub fn referred_bytes(&self) -> u64 {
        self.live().values().map(|live| live.bytes).sum()
    }

    /// Returns the references to each segment of the log.
    pub(crate) fn live(&self) -> BTreeMap<SegmentId, SegmentRefs> {
        let Ok((_store, shared)) = self.upgrade() else {
            return BTreeMap::new();
        };
        shared.lock().counts.live().clone()
    }

    /// Returns strong references to the store and the group's state, unless the tables are closed.
    pub(crate) fn upgrade(&self) -> Result<(Arc<StoreInner>, Arc<SharedState>), Fault> {
        let closed = || Fault::new("inspect tables", "they are closed");
        let store = self.store.upgrade().ok_or_else(closed)?;
        let shared = self.shared.upgrade().ok_or_else(closed)?;
        if shared.lock().closed {
            return Err(closed());
        }
        Ok((store, shared))
    }
}

/// Rewrites the live data. Separated values need two passes: the first finds the dead values, and
/// the second rewrites their files.
pub(crate) fn compact_keyspace(keyspace: &Keyspace) -> Result<(), Fault> {
    let failed = || fault("compact tables");
    keyspace.rotate_memtable_and_wait().map_err(failed())?;
    let passes = if keyspace.is_kv_separated() { 2 } else { 1 };
    for _ in 0..passes {
        keyspace.major_compact().map_err(failed())?;
    }
    Ok(())
}

impl fmt::Debug for TableHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableHandle")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

//! Stages a received snapshot in new keyspaces until it is installed.

use std::fmt;
use std::sync::{Arc, Weak};

use crate::kv::{Keyspace, PersistMode};
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId, PayloadRef};

use crate::tables::disk_reserve;
use crate::tables::fjall_fault::fault;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::page::{Packer, PageKey};
use crate::tables::shared::SharedState;
use crate::tables::spilled::SpillState;
use crate::tables::store::StoreInner;
use crate::tables::{journal, payload, rows};

/// The rows and payloads that will replace those of a group. The group does not change until
/// [`GroupTables::install`](crate::tables::GroupTables::install). Staged data is deleted on drop,
/// or at the next startup after a crash. All calls block.
///
/// # Invariant
/// A group has at most one `Staging`, so no two share their keyspaces. For that, the caller of
/// `complete` must keep this value until the tables have switched to its keyspaces.
pub struct Staging {
    store: Arc<StoreInner>,
    shared: Weak<SharedState>,
    group: GroupId,
    /// `None` once the snapshot is installed.
    keyspaces: Option<Keyspaces>,
    /// The key of the last row that was added, or empty before the first.
    last_row: Vec<u8>,
    /// Packs adjacent rows into *pages*, each of which is one row of fjall.
    packer: Packer,
    last_payload: Option<PayloadRef>,
    spilled: SpillState,
    /// The snapshot's last applied index, set by [`Staging::finish`].
    applied: Option<u64>,
}

/// A complete snapshot that the group's tables can switch to.
pub(crate) struct StagedTables {
    pub(crate) keyspaces: Keyspaces,
    pub(crate) applied: u64,
    pub(crate) spilled: SpillState,
}

impl Staging {
    pub(crate) fn begin(store: &Arc<StoreInner>, shared: &Arc<SharedState>) -> Result<Self, Fault> {
        let mut state = shared.lock();
        state.check_unless_damaged()?;
        if state.staging {
            let reason = format!("group {}: another snapshot is being received", shared.id);
            return Err(Fault::new("receive a snapshot", reason));
        }
        state.staging = true;
        state.generations += 1;
        let generation = state.generations;
        drop(state);
        let mut staging = Self {
            store: Arc::clone(store),
            shared: Arc::downgrade(shared),
            group: shared.id,
            keyspaces: None,
            last_row: Vec::new(),
            packer: Packer::default(),
            last_payload: None,
            spilled: SpillState::default(),
            applied: None,
        };
        staging.keyspaces = Some(store.create_keyspaces(shared.id, generation)?);
        Ok(staging)
    }

    /// Returns the receiving group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Adds payloads, each as its location, reference count and bytes. They must be in ascending
    /// order, and precede all rows.
    ///
    /// # Errors
    /// A payload is out of order, has no references or has the wrong length, or a write failed. The
    /// caller must then drop this value.
    pub fn add_payloads(
        &mut self,
        items: &[(PayloadRef, u64, impl AsRef<[u8]>)],
    ) -> Result<(), Fault> {
        let sizes = items.iter().map(|(_, _, bytes)| bytes.as_ref().len());
        let keyspaces = self.keyspaces_with_space(sizes.sum())?;
        for (location, references, bytes) in items {
            let is_in_order =
                self.last_row.is_empty() && self.last_payload.is_none_or(|last| last < *location);
            let is_valid = bytes.as_ref().len() == location.len as usize && *references > 0;
            if !is_in_order || !is_valid {
                return Err(refused(format!("unexpected payload {location:?}")));
            }
            self.last_payload = Some(*location);
            self.spilled.payloads += 1;
            self.spilled.bytes += u64::from(location.len);
        }
        let payloads = items.iter().map(|(at, _, bytes)| Ok((*at, bytes)));
        ingest_payloads(&keyspaces.payloads, payloads)?;
        let counts = items.iter().map(|(location, count, _)| {
            Ok((rows::payload_count_key(*location), rows::number(*count)))
        });
        ingest(&keyspaces.rows, counts)
    }

    /// Adds rows in ascending order, system rows first.
    ///
    /// # Errors
    /// A row is out of order or has a reserved key, or a write failed. The caller must then drop
    /// this value.
    pub fn add_rows(&mut self, items: Vec<Row>) -> Result<(), Fault> {
        let sizes = items.iter().map(|(key, value)| key.len() + value.len());
        let keyspaces = self.keyspaces_with_space(sizes.sum())?;
        for (key, _) in &items {
            let is_unreserved = key.first().is_some_and(|first| *first != rows::RESERVED);
            let is_valid_key =
                key.starts_with(rows::SYSTEM) || (is_unreserved && PageKey::fits(key));
            if !is_valid_key || *key <= self.last_row {
                return Err(refused(format!("unexpected row {key:02x?}")));
            }
            self.last_row.clone_from(key);
        }

        let mut unpaged = Vec::new();
        let mut pages = Vec::new();
        for (key, value) in items {
            match PageKey::of(&key) {
                Some((page, position)) => pages.extend(self.packer.add(page, position, &value)),
                None => unpaged.push((key, value)),
            }
        }
        ingest(&keyspaces.rows, unpaged.into_iter().map(Ok))?;
        ingest(&keyspaces.rows, pages.into_iter().map(Ok))
    }

    /// Makes the staged data durable. `applied` is the index of the last entry that it includes.
    ///
    /// # Errors
    /// A write failed.
    pub fn finish(&mut self, applied: u64) -> Result<(), Fault> {
        let keyspaces = self.keyspaces_with_space(0)?;
        ingest(&keyspaces.rows, self.packer.end().into_iter().map(Ok))?;
        self.spilled.floor = applied;
        let mut batch = self.store.db.batch().durability(Some(PersistMode::SyncAll));
        batch.insert(&keyspaces.rows, rows::SPILLED, self.spilled.encode());
        journal::stamp(&self.store.db, &mut batch, &keyspaces.rows);
        batch.commit().map_err(fault("complete a snapshot"))?;
        self.applied = Some(applied);
        Ok(())
    }

    /// Reads the staged system row `name`.
    ///
    /// # Errors
    /// A [`Fault`] when the row cannot be read.
    pub fn system(&self, name: &str) -> Result<Option<Vec<u8>>, Fault> {
        let Some(keyspaces) = &self.keyspaces else {
            return Ok(None);
        };
        let value = keyspaces.get(&rows::system_key(name))?;
        Ok(value.map(|value| value.to_vec()))
    }

    /// Returns the snapshot's last applied index, once [`Staging::finish`] has succeeded.
    pub fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Marks this as the newest complete generation of `group`, so that a restart would load it.
    pub(crate) fn complete(&mut self, group: GroupId) -> Result<StagedTables, Fault> {
        let applied = match self.applied {
            Some(applied) if self.group == group => applied,
            _ => {
                let reason = format!("it belongs to group {} or is incomplete", self.group);
                return Err(Fault::new("install a snapshot", reason));
            }
        };
        let keyspaces = self.keyspaces_with_space(0)?;
        let result = self.store.mark_complete(&keyspaces, applied);
        result.map_err(fault("install a snapshot"))?;
        self.keyspaces = None;
        Ok(StagedTables {
            keyspaces,
            applied,
            spilled: self.spilled.clone(),
        })
    }

    /// Returns the keyspaces, if the disk has space for `bytes` more.
    fn keyspaces_with_space(&self, bytes: usize) -> Result<Keyspaces, Fault> {
        if !disk_reserve::has_space(&self.store.dir, bytes)? {
            return Err(Fault::new("receive a snapshot", "the disk is full"));
        }
        self.keyspaces
            .clone()
            .ok_or_else(|| refused("it is already installed".to_owned()))
    }
}

fn refused(reason: String) -> Fault {
    Fault::new("receive a snapshot", reason)
}

/// Writes sorted rows directly into fjall's files, bypassing the journal and the memtable.
fn ingest(
    keyspace: &Keyspace,
    rows: impl Iterator<Item = Result<Row, Fault>>,
) -> Result<(), Fault> {
    // An empty ingestion would leave a file that fjall deletes only at the next start.
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return Ok(());
    }

    let mut ingestion = keyspace.start_ingestion().map_err(fault("write rows"))?;
    for row in rows {
        let (key, value) = row?;
        ingestion.write(key, value).map_err(fault("write a row"))?;
    }
    ingestion.finish().map_err(fault("write rows"))
}

/// Encodes sorted payloads, and writes them directly into fjall's files.
pub(crate) fn ingest_payloads<B: AsRef<[u8]>>(
    keyspace: &Keyspace,
    payloads: impl Iterator<Item = Result<(PayloadRef, B), Fault>>,
) -> Result<(), Fault> {
    let rows = payloads.map(|payload| {
        let (location, bytes) = payload?;
        let value = payload::encode(location, bytes.as_ref());
        Ok((rows::payload_key(location).to_vec(), value))
    });
    ingest(keyspace, rows)
}

impl Drop for Staging {
    fn drop(&mut self) {
        if let Some(keyspaces) = self.keyspaces.take()
            && let Err(fault) = self.store.delete_keyspaces(keyspaces)
        {
            tracing::warn!(
                %fault, group = %self.group,
                "could not remove an uninstalled snapshot; retrying at the next start"
            );
        }
        if let Some(shared) = self.shared.upgrade() {
            shared.lock().staging = false;
        }
    }
}

impl fmt::Debug for Staging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Staging")
            .field("group", &self.group)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

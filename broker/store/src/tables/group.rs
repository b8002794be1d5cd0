//! [`GroupTables`]: the interface through which the apply thread reads and writes a group's rows.
//!
//! Writes collect in memory, in the active *overlay*. Between two commits it may be *frozen*, and
//! is then *in flight* until the flusher thread has written it to fjall, the store on disk.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering::Relaxed;

use crate::clock::Instant;
#[cfg(test)]
use crate::kv::Keyspace;
use crate::tables::recent::RecentPages;
use millrace_model::tables::{KEY_BYTES_MAX, Row};
use millrace_model::{Fault, GroupId, PayloadRef, Tables};

use crate::log::SegmentId;
use crate::tables::counts::Counts;
use crate::tables::frozen_rows::FrozenRows;
use crate::tables::key::Key;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::metrics::nanos_since;
use crate::tables::overlay::Overlay;
use crate::tables::page::PageKey;
use crate::tables::shared::SharedState;
use crate::tables::staging::StagedTables;
use crate::tables::state::{Position, State};
use crate::tables::store::{LoadedTables, StoreInner};
use crate::tables::{Staging, TableHandle, merge, orphans, references, rows};

/// The tables of one group, owned by its apply thread. Dropping them discards unflushed commits, as
/// a crash does. After reopening, the log must be replayed from [`GroupTables::applied`].
pub struct GroupTables {
    store: Arc<StoreInner>,
    shared: Arc<SharedState>,
    // A copy of the state's keyspaces, for reading without the lock.
    keyspaces: Keyspaces,
    recent: RefCell<RecentPages>,
    applied: u64,
    leftovers: usize,
    /// Changes of references since the last commit.
    references: Vec<(PayloadRef, i64)>,
    /// The bytes of log applied since the last request for a sync.
    log_bytes: u64,
    /// Whether `get` and `scan` find no rows.
    is_hidden: bool,
}

impl GroupTables {
    pub(crate) fn open(store: Arc<StoreInner>, group: GroupId) -> Result<Self, Fault> {
        let LoadedTables {
            keyspaces,
            applied,
            counts,
            mut spilled,
            leftovers,
        } = store.load(group)?;
        orphans::sweep(&store, group, &keyspaces, &mut spilled)?;

        let state = State::new(
            keyspaces.clone(),
            applied,
            Counts::restored(counts),
            spilled,
        );
        let synced = state.synced;
        let shared = Arc::new(SharedState::new(group, state));
        store.control.add(&shared)?;
        shared.synced(synced, &*store.options.segments);

        Ok(Self {
            store,
            shared,
            keyspaces,
            applied,
            leftovers,
            references: Vec::new(),
            recent: RefCell::new(RecentPages::new()),
            log_bytes: 0,
            is_hidden: false,
        })
    }

    /// Returns the number of incomplete or replaced snapshots that a crash left behind. They were
    /// removed when these tables were opened.
    pub fn leftovers(&self) -> usize {
        self.leftovers
    }

    /// Returns a handle for other threads.
    pub fn handle(&self) -> TableHandle {
        TableHandle::new(&self.store, &self.shared)
    }

    /// Returns the rows as they are now, committed or not. It copies the active overlay, and does
    /// not wait for the disk.
    pub fn frozen_rows(&self) -> FrozenRows {
        FrozenRows::take(&self.store, &self.shared.lock())
    }

    /// Returns the id of the group.
    pub fn id(&self) -> GroupId {
        self.shared.id
    }

    /// Makes `get` and `scan` find no rows, or find them again. A state machine can thus be created
    /// before it reads rows that may be damaged.
    pub fn hide_rows(&mut self, is_hidden: bool) {
        self.is_hidden = is_hidden;
    }

    /// Reads the system row `name`. System rows are hidden from `get` and `scan`, and so from
    /// digests.
    ///
    /// # Errors
    /// A [`Fault`] when the row cannot be read.
    pub fn system(&self, name: &str) -> Result<Option<Vec<u8>>, Fault> {
        self.read(&rows::system_key(name))
    }

    /// Writes the system row `name`, as part of the next [`GroupTables::commit`].
    pub fn set_system(&mut self, name: &str, value: Vec<u8>) {
        let key = Key::new(&rows::system_key(name));
        self.write(|active| active.put(key, value));
    }

    /// Commits the writes since the last commit atomically, as the result of log entry `index`.
    /// After a crash, the tables are always at some commit. Repeating an index is allowed, to write
    /// system rows.
    ///
    /// Blocks while memory is full and the flusher is behind.
    ///
    /// # Panics
    /// When `index` is before the last commit's: an entry was applied twice.
    pub fn commit(&mut self, index: u64) {
        assert!(
            index >= self.applied,
            "entry {index} was applied after {}",
            self.applied
        );

        let now = Instant::now();
        let mut state = self.shared.lock();
        let seq = state.committed.seq + 1;
        if let Err(fault) = references::update_counts(
            &self.store,
            self.shared.id,
            &mut state,
            &mut self.references,
            seq,
        ) {
            state.fail(fault);
        }

        state.in_batch = false;
        state.committed = Position {
            seq,
            applied: index,
        };

        let was_clean = state.dirty_since.is_none();
        state.dirty_since.get_or_insert(now);
        let has_frozen = state.freeze_if_due(now, &self.store.options);
        if was_clean || has_frozen {
            self.store.control.wake();
        }
        self.wait_for_flusher(state);
        self.applied = index;
    }

    /// Returns the index of the last commit, or 0. After opening, the log is replayed from here. If
    /// the log is purged beyond it, data was lost, and the node must not start.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the index up to which all commits are in fjall and synced.
    pub fn flushed(&self) -> u64 {
        self.shared.lock().synced.applied
    }

    /// Checks whether an earlier call or the flusher has failed. Call it after applying a batch,
    /// before reporting its outcomes.
    ///
    /// # Errors
    /// The first fault; from then on every fallible call returns it.
    pub fn health(&self) -> Result<(), Fault> {
        self.shared.lock().check()
    }

    /// Blocks until all commits are in fjall and synced. Used for a clean shutdown.
    ///
    /// # Errors
    /// A write failed, or the disk is full. A full disk is temporary, and does not affect `health`.
    ///
    /// # Panics
    /// In the middle of a batch.
    pub fn flush(&mut self) -> Result<(), Fault> {
        let mut state = self.lock_between_commits();
        state.sync_urgent = state.committed.seq;
        self.wait_until_reached(state, |state| state.synced.seq)
    }

    /// Requests a flush and a sync without waiting, so that the log can recycle segments. Syncs
    /// stay at least `sync_pause` apart.
    pub fn request_sync(&self) {
        let mut state = self.shared.lock();
        state.freeze_wanted = state.committed.seq;
        state.sync_wanted = state.committed.seq;
        self.store.control.wake();
    }

    /// Records that `bytes` of log were applied, so that syncs keep up with the log.
    pub fn note_log_bytes(&mut self, bytes: u64) {
        self.log_bytes += bytes;
        if self.log_bytes >= self.store.options.sync_log_bytes {
            self.log_bytes = 0;
            self.request_sync();
        }
    }

    /// Returns the number of references to each segment at the last commit. If one of these
    /// segments is missing after opening, payloads were lost.
    pub fn references(&self) -> BTreeMap<SegmentId, u64> {
        let state = self.shared.lock();
        let live = state.counts.live().iter();
        live.map(|(segment, live)| (*segment, live.references))
            .collect()
    }

    /// Returns the segments that the log must retain, as reported after every sync. See
    /// [`crate::refs`].
    pub fn live_segments_flushed(&self) -> BTreeSet<SegmentId> {
        self.shared.lock().counts.needed()
    }

    /// Durably replaces all rows with the staged snapshot. A crash leaves either all old rows or
    /// all new rows. The log's entries up to the snapshot's position are no longer read, and the
    /// caller should purge them. This also revives tables that have failed on damage.
    ///
    /// # Errors
    /// A write failed, or the snapshot is incomplete or belongs to another group. The old tables
    /// are unchanged, unless [`GroupTables::health`] fails.
    ///
    /// # Panics
    /// In the middle of a batch, unless damage has interrupted it.
    pub fn install(&mut self, mut staging: Staging) -> Result<(), Fault> {
        let mut state = self.shared.lock();
        state.check_unless_damaged()?;
        if state.fault.is_some() {
            state.in_batch = false;
            self.references.clear();
        }
        drop(state);
        drop(self.lock_between_commits());

        let staged = staging.complete(self.id())?;
        let old = self.switch(staged)?;
        if let Err(fault) = self.store.delete_keyspaces(old) {
            tracing::warn!(
                %fault, group = %self.id(),
                "could not remove replaced rows; retrying at the next start"
            );
        }
        Ok(())
    }

    /// Switches to the staged keyspaces, and returns the old ones. The flusher no longer writes to
    /// those. Rows that were waiting for disk space are dropped.
    fn switch(&mut self, staged: StagedTables) -> Result<Keyspaces, Fault> {
        let StagedTables {
            keyspaces,
            applied,
            spilled,
        } = staged;
        let mut state = self.shared.lock();
        // A fault would end the wait at once. An open batch keeps further rows from being frozen.
        state.fault.take_if(|fault| fault.is_damage());
        state.in_batch = true;
        let mut state = self.shared.wait(state, State::is_being_written);
        state.in_batch = false;
        state.check_unless_damaged()?;

        let at = Position {
            seq: state.committed.seq + 1,
            applied,
        };
        self.shared.set_floor(spilled.floor);
        self.keyspaces = keyspaces.clone();
        self.recent.replace(RecentPages::new());
        let new_state = State::new(keyspaces, at.applied, Counts::default(), spilled);
        let old = std::mem::replace(&mut *state, new_state);
        state.inherit_from(&old, at);
        self.store.metrics.report(&mut state);
        drop(state);

        *self.shared.payload_damage() = None;
        self.shared.synced(at, &*self.store.options.segments);
        self.shared.notify_all();
        self.applied = at.applied;
        Ok(old.keyspaces)
    }

    #[cfg(test)]
    pub(crate) fn keyspace(&self) -> &Keyspace {
        &self.keyspaces.rows
    }

    /// Waits until the position that `reached` selects is at the last commit. Fails without
    /// recording a fault if the disk is full.
    fn wait_until_reached(
        &self,
        mut state: MutexGuard<'_, State>,
        reached: fn(&State) -> u64,
    ) -> Result<(), Fault> {
        let target = state.committed.seq;
        let space_waits = state.space_waits;
        state.freeze_wanted = target;
        self.store.control.wake();

        let is_behind = |state: &State| reached(state) < target;
        let state = self.shared.wait(state, |state| {
            is_behind(state) && state.space_waits == space_waits
        });
        state.check()?;
        if is_behind(&state) {
            return Err(Fault::disk_full("flush tables", "the disk is full"));
        }
        Ok(())
    }

    fn lock_between_commits(&self) -> MutexGuard<'_, State> {
        let state = self.shared.lock();
        assert!(
            !state.in_batch && self.references.is_empty(),
            "a batch is open"
        );
        state
    }

    /// Blocks while the active overlay is full and the previous one is still being written.
    fn wait_for_flusher<'a>(&'a self, mut state: MutexGuard<'a, State>) {
        let options = &self.store.options;
        let is_full = |state: &State| state.active.bytes() >= options.flush_bytes_max;
        if is_full(&state) && state.in_flight.is_some() {
            let start = Instant::now();
            state = self
                .shared
                .wait(state, |state| is_full(state) && state.in_flight.is_some());
            if state.freeze_if_due(Instant::now(), options) {
                self.store.control.wake();
            }
            let metrics = &self.store.metrics;
            metrics.stalls.fetch_add(1, Relaxed);
            metrics.stall_nanos.fetch_add(nanos_since(start), Relaxed);
        }
        self.store.metrics.report(&mut state);
    }

    fn change_references(&mut self, payload: PayloadRef, change: i64) {
        // Sets `in_batch` only once between two commits, because the lock costs more than the rest.
        if self.references.is_empty() {
            self.shared.lock().in_batch = true;
        }
        match self.references.last_mut() {
            Some((last_payload, sum)) if *last_payload == payload => *sum += change,
            _ => self.references.push((payload, change)),
        }
    }

    fn write(&mut self, change: impl FnOnce(&mut Overlay)) {
        let mut state = self.shared.lock();
        state.in_batch = true;
        change(&mut state.active);
    }

    fn read(&self, bytes: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let key = Key::new(bytes);
        let state = self.shared.lock();
        state.check()?;
        if let Some(value) = state.in_memory(&key) {
            return Ok(value.cloned());
        }
        let written_seq = state.written.seq;
        // The key is in no overlay, so the flusher cannot change it while the lock is released.
        drop(state);
        self.recent
            .borrow_mut()
            .get(&self.keyspaces, written_seq, bytes)
            .map_err(|fault| self.record_fault(fault))
    }

    fn record_fault(&self, fault: Fault) -> Fault {
        self.shared.fail(fault.clone());
        fault
    }
}

fn validate_key(key: &[u8]) -> Key {
    assert!(
        key.first().is_some_and(|b| *b != rows::RESERVED),
        "key {key:02x?} is reserved"
    );
    assert!(key.len() <= KEY_BYTES_MAX, "a key of {} bytes", key.len());
    assert!(PageKey::fits(key), "key {key:02x?} is not a valid row key");
    Key::new(key)
}

impl Tables for GroupTables {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if key < rows::FIRST || self.is_hidden {
            return self.health().map(|()| None);
        }
        self.read(key)
    }

    fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault> {
        let from = from.max(rows::FIRST);
        if from >= until || limit == 0 || self.is_hidden {
            return self.health().map(|()| Vec::new());
        }

        let first = Key::new(from);
        let end = Key::new(until);
        let empty = Overlay::default();
        // Hold the lock throughout, so that the rows in flight stay in memory until fjall is read.
        let state = self.shared.lock();
        state.check()?;
        let older = state
            .in_flight
            .as_ref()
            .map_or(&empty, |frozen| &frozen.rows);
        let overlay = merge::overlays(state.active.range(&first, &end), older.range(&first, &end));
        let stored = self.keyspaces.range(from, until);
        let result = merge::rows(overlay, stored, limit);
        drop(state);
        result.map_err(|fault| self.record_fault(fault))
    }

    fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        let row = validate_key(key);
        debug_assert!(
            !matches!(self.get(key), Ok(Some(_))),
            "row {key:02x?} is there already"
        );
        self.write(|active| active.insert(row, value));
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) {
        let row = validate_key(key);
        self.write(|active| active.put(row, value));
    }

    fn remove(&mut self, key: &[u8]) {
        let row = validate_key(key);
        self.write(|active| active.remove(row));
    }

    fn retain(&mut self, payload: PayloadRef, count: u32) {
        self.change_references(payload, i64::from(count));
    }

    fn release(&mut self, payload: PayloadRef, count: u32) {
        self.change_references(payload, -i64::from(count));
    }
}

impl Drop for GroupTables {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        // Prevent further freezes. Once nothing is in flight either, the group can be reopened.
        state.in_batch = true;
        state.closed = true;
        self.shared.notify_all();
        let is_busy = |state: &State| state.move_tracker.is_some() || state.is_being_written();
        let mut state = self.shared.wait(state, is_busy);
        // Drop the rows that are waiting for disk space, because that wait might never end.
        state.in_flight = None;
        // A failed group stays registered, so that it cannot be reopened.
        if state.fault.is_none() {
            drop(state);
            self.store.control.remove(&self.shared);
        }
    }
}

impl fmt::Debug for GroupTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupTables")
            .field("id", &self.id())
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

const _: () = {
    const fn owned_by_one_thread<T: Send>() {}
    owned_by_one_thread::<GroupTables>();
};

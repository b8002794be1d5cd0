//! The thread that writes rows to fjall, the key-value store on disk, and syncs it.
//!
//! A group collects changed rows in memory, in an *overlay*. A *frozen* overlay takes no more
//! changes, and waits to be written. One pass of the flusher over all groups is a *turn*.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::clock::Instant;
use crate::kv::{Database, PersistMode};
use millrace_model::Fault;

use crate::tables::disk_reserve::DiskReserve;
use crate::tables::fjall_fault::fault;
use crate::tables::metrics::nanos_since;
use crate::tables::shared::SharedState;
use crate::tables::signal::Engine;
use crate::tables::state::{FrozenOverlay, SPACE_CHECK_INTERVAL, View};
use crate::tables::{TableMetrics, TableOptions, write};

/// More journals than this mean that fjall cannot remove old ones.
const JOURNALS_MAX: usize = 3;

/// A key that no payload has.
pub(crate) const NO_PAYLOAD: &[u8] = &[0];

/// fjall compacts a keyspace when four files are flushed. With this many, one more flush is safe.
const FLUSHED_FILES_SAFE: usize = 2;

/// Lets the owners of all groups register their tables with the flusher, wake it and stop it.
pub(crate) struct FlusherControl {
    inner: Mutex<ControlState>,
    pub(crate) engine: Engine,
}

#[derive(Default)]
pub(crate) struct ControlState {
    pub(crate) groups: Vec<Arc<SharedState>>,
    pub(crate) woken: bool,
    pub(crate) stopped: bool,
    fault: Option<Fault>,
}

impl FlusherControl {
    pub(crate) fn new() -> Self {
        Self {
            inner: Mutex::default(),
            engine: Engine::default(),
        }
    }

    /// Makes the flusher check all groups. May be called with a group's state locked, because the
    /// flusher never locks a group while it holds this lock.
    pub(crate) fn wake(&self) {
        self.lock().woken = true;
        self.engine.wake();
    }

    /// Stops the flusher after its current write.
    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
        self.engine.wake();
    }

    /// Registers a group. Fails if it is already registered, or after a fault.
    pub(crate) fn add(&self, shared: &Arc<SharedState>) -> Result<(), Fault> {
        let mut inner = self.lock();
        if let Some(fault) = &inner.fault {
            return Err(fault.clone());
        }
        if inner.groups.iter().any(|other| other.id == shared.id) {
            let reason = format!("group {} is already open", shared.id);
            return Err(Fault::new("open tables", reason));
        }
        self.engine.serve(shared.changes());
        inner.groups.push(Arc::clone(shared));
        Ok(())
    }

    /// Unregisters a group.
    pub(crate) fn remove(&self, shared: &Arc<SharedState>) {
        self.lock()
            .groups
            .retain(|other| !Arc::ptr_eq(other, shared));
    }

    /// Fails all registered groups, and all later registrations.
    pub(crate) fn fail(&self, fault: &Fault) {
        let mut inner = self.lock();
        inner.fault.get_or_insert_with(|| fault.clone());
        let groups = inner.groups.clone();
        drop(inner);
        for shared in groups {
            shared.fail(fault.clone());
        }
    }

    /// Returns whether the flusher or any group has failed. Failed groups stay registered.
    pub(crate) fn has_failed(&self) -> bool {
        let inner = self.lock();
        let has_fault = inner.fault.is_some();
        let groups = inner.groups.clone();
        drop(inner);
        has_fault || groups.iter().any(|shared| shared.lock().check().is_err())
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ControlState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes frozen rows to fjall and syncs it, on its own thread. fjall stalls writers when its
/// workers are behind, and that must never block an apply thread.
pub(crate) struct Flusher {
    pub(crate) db: Database,
    pub(crate) control: Arc<FlusherControl>,
    pub(crate) options: TableOptions,
    pub(crate) metrics: Arc<TableMetrics>,
    pub(crate) reserve: DiskReserve,
    pub(crate) synced_at: Instant,
    /// The number of journals at the end of the last turn.
    pub(crate) journals: usize,
}

impl Flusher {
    /// Runs until stopped or failed. A fault or a panic becomes the fault of all groups.
    #[cfg(not(simulation))]
    pub(crate) fn run(mut self) {
        let control = Arc::clone(&self.control);
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.serve()));
        match outcome {
            Ok(Ok(())) => {}
            Ok(Err(fault)) => {
                tracing::error!(%fault, "tables have failed");
                control.fail(&fault);
            }
            Err(_) => control.fail(&Fault::new("write tables", "the flusher panicked")),
        }
    }

    #[cfg(not(simulation))]
    fn serve(&mut self) -> Result<(), Fault> {
        let mut deadline = None;
        while let Some(groups) = self.control.next(deadline) {
            deadline = self.turn(&groups)?;
        }
        Ok(())
    }

    /// Writes and syncs whatever is due. Returns the deadline for the next turn.
    pub(crate) fn turn(&mut self, groups: &[Arc<SharedState>]) -> Result<Option<Instant>, Fault> {
        for shared in groups {
            self.write_due(shared)?;
        }
        self.refill()?;
        self.release_journals(groups)?;
        if self.sync_is_due(groups) {
            self.sync(groups)?;
        }
        Ok(self.deadline(groups))
    }

    /// Writes at most one overlay, so that a busy group does not delay the others.
    fn write_due(&mut self, shared: &SharedState) -> Result<(), Fault> {
        let mut state = shared.lock();
        state.freeze_if_due(Instant::now(), &self.options);
        let Some(frozen) = state.in_flight.clone() else {
            return Ok(());
        };
        state.awaits_space = false;
        let damage = state.damage.clone();
        drop(state);

        // A compaction that meets the damage would make fjall fail for all groups.
        if let Some(damage) = damage
            && is_near_compaction(&frozen)
        {
            stop_damaged(shared, damage);
            return Ok(());
        }

        if !self.make_space(&frozen)? {
            shared.lock().await_space();
            shared.notify_all();
            return Ok(());
        }
        let removals = match self.write(&frozen) {
            Err(fault) if fault.is_damage() => {
                stop_damaged(shared, fault);
                return Ok(());
            }
            written => written?,
        };

        let mut state = shared.lock();
        if state.views_wanted > 0 {
            // Only this thread writes the rows that a view shows, so the snapshot is exactly this
            // commit.
            state.view = Some(View {
                snapshot: self.db.snapshot(),
                at: frozen.at,
            });
        }
        state.mark_written(Instant::now(), removals);
        self.metrics.report(&mut state);
        drop(state);
        shared.notify_all();
        Ok(())
    }

    /// Returns whether the disk has space for `frozen`, using the tables' reserve if necessary.
    fn make_space(&mut self, frozen: &FrozenOverlay) -> Result<bool, Fault> {
        let stored_bytes = || frozen.keyspaces.rows.disk_space();
        let has_space = self.reserve.make_space(frozen.rows.bytes(), stored_bytes)?;
        let is_short = !has_space || self.reserve.is_depleted();
        self.metrics.short.store(u64::from(is_short), Relaxed);
        Ok(has_space)
    }

    /// Refills the reserve once the disk has space again. This cannot wait for the next flush:
    /// writes are refused while the reserve is depleted, so there may be none.
    fn refill(&mut self) -> Result<(), Fault> {
        if self.reserve.is_depleted() {
            self.reserve.refill()?;
            let is_short = u64::from(self.reserve.is_depleted());
            self.metrics.short.store(is_short, Relaxed);
        }
        Ok(())
    }

    /// Writes the frozen rows. Returns the number of tombstones written to fjall.
    fn write(&self, frozen: &FrozenOverlay) -> Result<u64, Fault> {
        let start = Instant::now();
        let removals = write::write(&self.db, &frozen.keyspaces, &frozen.rows)?;
        let metrics = &self.metrics;
        metrics.flushes.fetch_add(1, Relaxed);
        metrics
            .rows_written
            .fetch_add(frozen.rows.len() as u64, Relaxed);
        metrics.rows_elided.fetch_add(frozen.rows.elided(), Relaxed);
        metrics.flush_nanos.fetch_add(nanos_since(start), Relaxed);
        Ok(removals)
    }

    /// Lets fjall remove old journals when they pile up.
    ///
    /// fjall removes a journal once every keyspace in it has a write in its files that is at least
    /// as new. Payloads pass through the journal only as tombstones, and a compaction can drop all
    /// of them. That journal and all later ones then stay. Flushing a newer tombstone frees them.
    /// If a compaction drops that tombstone too, the next new journal triggers another attempt.
    fn release_journals(&mut self, groups: &[Arc<SharedState>]) -> Result<(), Fault> {
        let journals = self.db.journal_count();
        self.metrics.journals.store(journals as u64, Relaxed);
        if self.reserve.is_depleted() {
            return Ok(());
        }
        let previous_count = std::mem::replace(&mut self.journals, journals);
        if journals <= previous_count.max(JOURNALS_MAX) {
            return Ok(());
        }
        for shared in groups {
            let payloads = shared.lock().keyspaces.payloads.clone();
            let mut batch = self.db.batch();
            batch.remove(&payloads, NO_PAYLOAD);
            batch.commit().map_err(fault("release journals"))?;
            payloads
                .rotate_memtable()
                .map_err(fault("release journals"))?;
        }
        Ok(())
    }

    fn sync_is_due(&self, groups: &[Arc<SharedState>]) -> bool {
        let now = Instant::now();
        let is_urgent = groups.iter().any(|shared| shared.lock().sync_is_urgent());
        is_urgent || self.sync_at(groups, now).is_some_and(|at| at <= now)
    }

    /// Returns when the next sync is due, or `None` if everything is synced.
    fn sync_at(&self, groups: &[Arc<SharedState>], now: Instant) -> Option<Instant> {
        let due_at = |shared: &Arc<SharedState>| shared.lock().sync_at(now, &self.options);
        let earliest_due = groups.iter().filter_map(due_at).min()?;
        Some(earliest_due.max(self.synced_at + self.options.sync_pause))
    }

    fn sync(&mut self, groups: &[Arc<SharedState>]) -> Result<(), Fault> {
        // Read the positions first, because the sync may not cover later writes.
        let written_positions: Vec<_> = groups.iter().map(|shared| shared.lock().written).collect();
        let start = Instant::now();
        self.db
            .persist(PersistMode::SyncAll)
            .map_err(fault("sync rows"))?;
        self.synced_at = Instant::now();
        self.metrics.syncs.fetch_add(1, Relaxed);
        self.metrics
            .sync_nanos
            .fetch_add(nanos_since(start), Relaxed);
        for (shared, at) in groups.iter().zip(written_positions) {
            shared.synced(at, &*self.options.segments);
        }
        Ok(())
    }

    /// Returns the deadline for the next turn, or `None` if nothing is dirty and the reserve is
    /// full.
    fn deadline(&self, groups: &[Arc<SharedState>]) -> Option<Instant> {
        let now = Instant::now();
        let next_check =
            |shared: &Arc<SharedState>| shared.lock().next_check_at(now, &self.options);
        let freeze_at = groups.iter().filter_map(next_check).min();
        let needs_refill = self.reserve.is_depleted();
        let refill_at = needs_refill.then(|| now + SPACE_CHECK_INTERVAL);
        let deadlines = [freeze_at, self.sync_at(groups, now), refill_at];
        deadlines.into_iter().flatten().min()
    }
}

fn is_near_compaction(frozen: &FrozenOverlay) -> bool {
    let rows = &frozen.keyspaces.rows;
    rows.l0_table_count() + rows.sealed_memtable_count() >= FLUSHED_FILES_SAFE
}

/// Fails one group, and drops its rows in flight. The log still has their entries.
fn stop_damaged(shared: &SharedState, damage: Fault) {
    let mut state = shared.lock();
    state.fail(damage);
    state.in_flight = None;
    drop(state);
    shared.notify_all();
}

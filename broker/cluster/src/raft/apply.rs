//! Applies log entries. Each group has one apply lane, the only access to its state machine.
//!
//! **Invariants**: an entry is applied only once it is durable on this node. An outcome is sent
//! only after its batch and position are committed atomically to the tables, receivers are woken,
//! and the catalog is published.

mod suspension;
mod view;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};

use millrace_machine::Machine;
use millrace_model::observe::board::{StatsKey, StatsWriter};
use millrace_model::{Fault, Feature, GroupId, Outcome, QueueId, Timestamp, TopicId};
use millrace_store::log::GroupLog;
use millrace_store::spill::Payloads;
use millrace_store::tables::{GroupTables, Staging, TableHandle};
use openraft::EntryPayload;
use openraft::storage::EntryResponder;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::raft::bad_entry;
use crate::raft::position::{self, SnapshotMeta};
use crate::raft::sampler::{Sample, Sampler};
use crate::raft::term_starts;
use crate::raft::types::{Body, Membership, Outcomes, Position, StoredMembership, TypeConfig};
use crate::{platform, raft::codec};

pub(crate) use view::View;

/// Gives access to a group's applier, to one caller at a time.
///
/// Applying takes microseconds in memory, since the tables' own thread writes the rows later. So it
/// runs on the thread that has the entries: a dedicated thread would cost two context switches for
/// each batch, a third of the latency of a lone publish. Work that blocks on the disk (a flush, a
/// snapshot) goes through [`ApplyLane::call_blocking`].
#[derive(Clone)]
pub(crate) struct ApplyLane {
    applier: Arc<Mutex<Option<Applier>>>,
    tables: TableHandle,
    log: GroupLog,
}

impl ApplyLane {
    /// Opens the machine on `tables`.
    ///
    /// # Errors
    /// A [`Fault`] when the tables cannot be read.
    pub(crate) fn open(
        group: GroupId,
        tables: GroupTables,
        log: GroupLog,
        view: Arc<View>,
    ) -> Result<Self, Fault> {
        let handle = tables.handle();
        let applier = Applier::open(group, tables, log.clone(), view)?;
        Ok(Self {
            applier: Arc::new(Mutex::new(Some(applier))),
            tables: handle,
            log,
        })
    }

    /// A handle to the group's tables that does not need the applier's lock.
    pub(crate) fn tables(&self) -> &TableHandle {
        &self.tables
    }

    /// The group's log.
    pub(crate) fn log(&self) -> &GroupLog {
        &self.log
    }

    /// The group's payloads, in the log or moved out of it.
    pub(crate) fn payloads(&self) -> Payloads {
        Payloads::new(self.log.clone(), self.tables.clone())
    }

    /// Applies entries in order. They must be durable on this node.
    pub(crate) fn apply(&self, entries: Vec<EntryResponder<TypeConfig>>) -> Result<(), Fault> {
        let apply = || {
            let mut applier = self.lock();
            let result = applier
                .as_mut()
                .ok_or_else(stopped)?
                .apply_unless_failed(entries);
            // No reader may see a half-applied entry.
            applier.take_if(|applier| applier.view.bad_entry.get().is_some());
            result
        };
        // On a full disk, applying waits for space for the log or the rows, with no time limit.
        if self.tables.is_low_on_space() || self.log.space().full {
            platform::waiting(apply)
        } else {
            apply()
        }
    }

    /// Runs `call` between two batches. It must not wait for the disk.
    pub(crate) fn call<R>(
        &self,
        call: impl FnOnce(&mut Applier) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        call(self.lock().as_mut().ok_or_else(stopped)?)
    }

    /// Runs `call`, a read, between two batches. If a batch is waiting for the disk, the read waits
    /// too, but the other tasks of this thread move to another thread.
    pub(crate) fn ask<R>(
        &self,
        call: impl FnOnce(&mut Applier) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        if let Ok(mut applier) = self.applier.try_lock() {
            return call(applier.as_mut().ok_or_else(stopped)?);
        }
        platform::waiting(|| self.call(call))
    }

    /// Runs `call` between two batches, off the threads that serve requests.
    pub(crate) async fn call_blocking<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Applier) -> Result<R, Fault> + Send + 'static,
    ) -> Result<R, Fault> {
        let lane = self.clone();
        let ran = platform::blocking(move || lane.call(call)).await;
        ran.unwrap_or_else(|panic| Err(Fault::new("apply", panic)))
    }

    /// Moves the applier to a new lane, out of reach of the tasks of a stopped Raft instance.
    /// Blocks until the current batch is applied.
    pub(crate) fn detach(&self) -> Self {
        let mut applier = self.lock().take();
        if let Some(applier) = &mut applier {
            // A sample that nobody collects would keep old rows on the disk.
            applier.sampler = Sampler::default();
        }
        Self {
            applier: Arc::new(Mutex::new(applier)),
            ..self.clone()
        }
    }

    /// Closes the tables. Later calls fail.
    pub(crate) fn stop(&self) {
        drop(self.lock().take());
    }

    /// Locks the applier, which blocks applying. The guard holds `None` if the group has stopped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Applier>> {
        // A panic while applying is a bug, and the state that it left must never be used again.
        self.applier.lock().expect("applying has panicked before")
    }
}

fn stopped() -> Fault {
    Fault::new("apply", "the group has stopped")
}

/// A group's machine with its position.
pub(crate) struct Applier {
    pub(crate) machine: Machine<GroupTables>,
    pub(crate) group: GroupId,
    pub(crate) sampler: Sampler,
    log: GroupLog,
    view: Arc<View>,
    stats_writer: StatsWriter,
    applied: Option<Position>,
    membership: StoredMembership,
    /// The last snapshot built or installed since the node started.
    snapshot: Option<SnapshotMeta>,
    /// The first fault. Nothing is applied after it.
    fault: Option<Fault>,
    /// While applying is suspended, the last entry that Raft counts as applied.
    deferred: Option<u64>,
}

impl Applier {
    fn open(
        group: GroupId,
        mut tables: GroupTables,
        log: GroupLog,
        view: Arc<View>,
    ) -> Result<Self, Fault> {
        let (applied, membership) = position::read(|name| tables.system(name))?;

        // The machine starts empty, so that it can install a snapshot if its rows are damaged.
        tables.hide_rows(true);
        let mut machine = Machine::open(group, tables)?;
        machine.tables_mut().hide_rows(false);
        let loaded = machine.reload();

        let mut applier = Self {
            stats_writer: StatsWriter::new(Arc::clone(&view.stats)),
            machine,
            group,
            sampler: Sampler::default(),
            log,
            view,
            applied,
            membership,
            snapshot: None,
            fault: None,
            deferred: None,
        };
        match loaded {
            Ok(()) => applier.publish_all(),
            // Without its catalog, a node could not even tell who may call it.
            Err(_) if applier.has_failed_on_damage() && group != GroupId::CATALOG => {
                applier.suspend();
            }
            Err(fault) => return Err(fault),
        }
        Ok(applier)
    }

    /// The position of the last applied entry, and the last applied membership.
    pub(crate) fn state(&self) -> (Option<Position>, StoredMembership) {
        (self.applied, self.membership.clone())
    }

    /// The rows at the last applied entry, unless a fault has left an entry half applied.
    pub(crate) fn sample_now(&self) -> Option<Sample> {
        if self.fault.is_some() {
            return None;
        }
        Some(Sample {
            index: self.applied?.index,
            rows: self.machine.tables().frozen_rows(),
        })
    }

    /// Makes everything applied durable.
    pub(crate) fn flush(&mut self) -> Result<(), Fault> {
        // A fault within a batch leaves the batch half applied in memory. That state must not reach
        // the tables; the log still has the batch.
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        match self.machine.tables_mut().flush() {
            // The next start replays the log, and restores the rows.
            Err(fault) if fault.is_damage() => Ok(()),
            flushed => flushed,
        }
    }

    /// Records that a snapshot of this group was built. The build started at `began`.
    pub(crate) fn note_snapshot(&mut self, meta: SnapshotMeta, began: Instant) {
        self.view.built.add(began);
        self.snapshot = Some(meta);
    }

    /// Whether a snapshot was built or installed since the node started.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Replaces all state with a received snapshot. This is fast, as the rows are already staged.
    ///
    /// # Errors
    /// If the snapshot does not match `meta`, nothing is changed. After a disk failure, nothing is
    /// applied any more.
    pub(crate) fn install(&mut self, meta: &SnapshotMeta, staging: Staging) -> Result<(), Fault> {
        let began = Instant::now();
        let inside = position::snapshot_meta(|name| staging.system(name))?;
        if inside.last_log_id != meta.last_log_id {
            let reason = format!(
                "its position is {:?}, expected {:?}",
                inside.last_log_id, meta.last_log_id
            );
            return Err(Fault::new("install a snapshot", reason));
        }

        let installed = self.take_over(inside, staging);
        match &installed {
            Ok(()) => self.resume(),
            Err(fault) => _ = self.fault.get_or_insert_with(|| fault.clone()),
        }
        self.view.installed.add(began);
        installed
    }

    /// Deletes all rows and payloads by installing an empty snapshot, which is atomic and durable.
    pub(crate) fn erase(&mut self) -> Result<(), Fault> {
        if self.applied.is_none() {
            return Ok(());
        }
        let mut staging = self.machine.tables_mut().handle().stage()?;
        staging.finish(0)?;
        self.take_over(position::snapshot_meta(|_| Ok(None))?, staging)?;
        self.snapshot = None;
        self.resume();
        Ok(())
    }

    fn take_over(&mut self, meta: SnapshotMeta, staging: Staging) -> Result<(), Fault> {
        // Notify the receivers of queues that the snapshot does not have.
        let earlier_queues = self.machine.queues_receivable();
        self.machine.tables_mut().install(staging)?;
        self.machine.reload()?;

        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.snapshot = Some(meta);

        for (queue, _) in earlier_queues {
            let receivable = self.machine.receivable(queue);
            self.view.waiters.update(self.group, queue, receivable);
        }

        self.stats_writer.clear();
        self.publish_all();
        Ok(())
    }

    fn apply_unless_failed(
        &mut self,
        entries: Vec<EntryResponder<TypeConfig>>,
    ) -> Result<(), Fault> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        let result = self.apply_or_defer(entries);
        self.fault = result.clone().err();
        result
    }

    fn apply(&mut self, entries: Vec<EntryResponder<TypeConfig>>) -> Result<(), Fault> {
        let mut responses = Vec::with_capacity(entries.len());
        let mut bytes = 0;
        for (entry, responder) in entries {
            #[cfg(simulation)]
            self.note_applied(&entry);
            let outcomes = match entry.payload {
                EntryPayload::Blank => Vec::new(),
                EntryPayload::Membership(membership) => self.adopt(entry.log_id, membership),
                EntryPayload::Normal(Body(body)) => {
                    bytes += body.len() as u64;
                    self.apply_batch(entry.log_id.index, &body)?
                }
            };

            if outcomes
                .iter()
                .any(|outcome| matches!(outcome, Outcome::Accepted(_) | Outcome::Received(_)))
            {
                self.view.traffic.fetch_add(1, Ordering::Relaxed);
            }
            self.note_term(&entry.log_id)?;
            self.applied = Some(entry.log_id);
            responses.extend(responder.map(|responder| (responder, outcomes)));
        }

        // Commit and publish first, so that a client with a response can read its own write.
        self.write_position()?;
        self.publish(bytes);
        responses
            .into_iter()
            .for_each(|(responder, outcomes)| responder.send(Outcomes(outcomes)));
        Ok(())
    }

    /// Lets the simulation compare what the nodes apply.
    #[cfg(simulation)]
    fn note_applied(&self, entry: &crate::raft::types::Entry) {
        let body = match &entry.payload {
            EntryPayload::Normal(Body(body)) => Some(&body[..]),
            _ => None,
        };
        let at = entry.log_id;
        let term = at.committed_leader_id().term;
        platform::note_applied(self.group, term, at.index, body);
    }

    /// Records the entry `at` if it begins a term.
    fn note_term(&mut self, at: &Position) -> Result<(), Fault> {
        let id = codec::to_log(at);
        let last_term = self.applied.as_ref().map(|last| codec::to_log(last).term);
        if last_term == Some(id.term) || !self.view.catalog.load().has(Feature::TermStarts) {
            return Ok(());
        }
        term_starts::add(self.machine.tables_mut(), id)
    }

    fn adopt(&mut self, at: Position, membership: Membership) -> Vec<Outcome> {
        self.membership = StoredMembership::new(Some(at), membership);
        let row = codec::encode_membership(&self.membership);
        self.machine
            .tables_mut()
            .set_system(position::MEMBERSHIP, row);
        Vec::new()
    }

    fn apply_batch(&mut self, index: u64, body: &[u8]) -> Result<Vec<Outcome>, Fault> {
        let before = self.machine.at();
        let applied = bad_entry::apply(&mut self.machine, self.group, index, body)
            .inspect_err(|bad_entry| self.view.halt(bad_entry))??;
        self.sampler
            .note_entry(index, before, self.machine.at(), self.machine.tables());

        for (queue, receivable) in applied.receivable {
            self.view.waiters.update(self.group, queue, receivable);
            self.show_queue(queue);
        }
        applied
            .topics
            .iter()
            .for_each(|topic| self.show_topic(*topic));
        for (revision, bytes) in applied.copied {
            self.log.use_reservation(revision.0, bytes);
        }
        if applied.catalog_changed {
            self.publish_catalog();
        }
        Ok(applied.outcomes)
    }

    fn write_position(&mut self) -> Result<(), Fault> {
        let Some(applied) = &self.applied else {
            return Ok(());
        };
        let row = codec::encode_position(applied);
        let index = applied.index;
        let tables = self.machine.tables_mut();
        tables.set_system(position::APPLIED, row);
        tables.commit(index);
        tables.health()
    }

    /// Updates the view after entries with `bytes` of bodies were applied.
    fn publish(&mut self, bytes: u64) {
        self.publish_position();
        if bytes > 0 {
            self.machine.tables_mut().note_log_bytes(bytes);
            self.view.applied_bytes.send_modify(|sum| *sum += bytes);
        }
    }

    /// Updates the whole view: at the start, and after a snapshot was installed.
    fn publish_all(&mut self) {
        for (queue, receivable, stats) in self.machine.queue_states() {
            self.stats_writer
                .write(StatsKey::Queue(queue), Some(&stats));
            self.view
                .waiters
                .update(self.group, queue, Some(receivable));
        }

        let topics: Vec<_> = self.machine.topics().collect();
        topics.into_iter().for_each(|topic| self.show_topic(topic));
        if self.group == GroupId::CATALOG {
            self.publish_catalog();
        }
        self.publish_position();
    }

    fn show_queue(&mut self, queue: QueueId) {
        let stats = self.machine.queue_stats(queue);
        self.stats_writer
            .write(StatsKey::Queue(queue), stats.as_ref());
    }

    fn show_topic(&mut self, topic: TopicId) {
        let stats = self.machine.topic_stats(topic);
        self.stats_writer
            .write(StatsKey::Topic(topic), stats.as_ref());
    }

    fn publish_position(&self) {
        let applied = self.applied.as_ref().map_or(0, |applied| applied.index);
        self.view.applied.store(applied, Ordering::Release);
        self.view.at.store(self.machine.at().0, Ordering::Relaxed);
        *self.view.sync.lock() = self.machine.time_sync();
        let kept = self.machine.retained_bytes();
        self.view.kept_bytes.store(kept, Ordering::Relaxed);
        let history = self.machine.history_bytes();
        self.view.history_bytes.store(history, Ordering::Relaxed);
        set(&self.view.revision, self.machine.revision());

        let due = self.machine.next_due().unwrap_or(Timestamp::MAX);
        // Wake the ticker only if it would otherwise sleep past the due time.
        self.view.due.send_if_modified(|published| {
            *published = due;
            due.0 < self.view.ticker_at.load(Ordering::Relaxed)
        });
        self.publish_outboxes();
    }

    fn publish_catalog(&self) {
        let catalog = self.machine.catalog();
        let layout = catalog.layout.version;
        let before = self.view.catalog.swap(Arc::clone(&catalog));
        if before.placement.partitions != catalog.placement.partitions {
            // The receivers of a queue that gained partitions must watch those too.
            self.view.waiters.wake_all();
        }
        set(&self.view.layout, layout);
    }

    fn publish_outboxes(&self) {
        set(&self.view.outboxes, self.machine.outboxes().collect());
        set(&self.view.inboxes, self.machine.inboxes().collect());
        set(
            &self.view.departures,
            self.machine.departures().collect::<Vec<_>>(),
        );
        let dropped = self
            .machine
            .dropped_deliveries()
            .map(|(_, count)| count)
            .sum();
        self.view.dropped.store(dropped, Ordering::Relaxed);
    }
}

/// Sets a watched value, and wakes the watchers only if it changed.
fn set<T: PartialEq>(watched: &watch::Sender<T>, value: T) {
    watched.send_if_modified(|current| {
        let changed = *current != value;
        *current = value;
        changed
    });
}

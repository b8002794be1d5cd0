//! The state that two threads share: the *owner* of a group's tables, which applies log entries,
//! and the *flusher*, which writes the rows to fjall.
//!
//! The owner writes rows to an *overlay* in memory. *Freezing* hands that overlay to the flusher,
//! and it is then *in flight* until fjall has its rows.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Instant;
use crate::kv::Snapshot;
use millrace_model::Fault;

use crate::tables::counts::Counts;
use crate::tables::key::Key;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::overlay::Overlay;
use crate::tables::spilled::{MoveTracker, SpillState};
use crate::tables::{TableOptions, rows};

/// A snapshot of fjall at one commit.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Snapshot,
    pub(crate) at: Position,
}

/// An overlay that is being flushed, with the last commit that it includes.
pub(crate) struct FrozenOverlay {
    /// The rows, including those for the reference counts and for the applied index.
    pub(crate) rows: Overlay,
    /// The keyspaces to write them to.
    pub(crate) keyspaces: Keyspaces,
    /// The position once they are written.
    pub(crate) at: Position,
}

/// A commit: its number since open, and the log index that it stands for. Commits of the same index
/// differ in number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// Counts commits since open.
    pub(crate) seq: u64,
    /// The index of the last entry applied.
    pub(crate) applied: u64,
}

/// How long the flusher waits before it tries again to freeze, if the owner is in a batch.
const FREEZE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The interval between checks whether a full disk has space again.
pub(crate) const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the owner of a group's tables and the flusher share, behind one mutex.
///
/// # Invariants
/// 1. `synced <= written <= frozen <= committed`, by commit number. `frozen` equals `written`
///    exactly if nothing is in flight.
/// 2. Rows are frozen only between commits, never while `in_batch`.
/// 3. A read checks `active`, then `in_flight`, then fjall. The first layer with the key wins.
pub(crate) struct State {
    /// Rows written since the last freeze.
    pub(crate) active: Overlay,
    /// Whether something was written since the last commit.
    pub(crate) in_batch: bool,
    /// Rows that the flusher writes; dropped when fjall has them.
    pub(crate) in_flight: Option<Arc<FrozenOverlay>>,
    /// How many references the rows have to payloads in each segment of the log.
    pub(crate) counts: Counts,
    /// The last commit.
    pub(crate) committed: Position,
    /// The last commit that was frozen.
    pub(crate) frozen: Position,
    /// The last commit that is in fjall.
    pub(crate) written: Position,
    /// The last commit that is synced.
    pub(crate) synced: Position,
    /// The time of the first commit after `frozen`.
    pub(crate) dirty_since: Option<Instant>,
    /// The time at which the first commit after `synced` was written to fjall.
    pub(crate) unsynced_since: Option<Instant>,
    /// Freeze at once, up to this commit.
    pub(crate) freeze_wanted: u64,
    /// Sync up to this commit, as soon as `TableOptions::sync_pause` allows.
    pub(crate) sync_wanted: u64,
    /// Sync immediately, up to this commit, because a caller is waiting.
    pub(crate) sync_urgent: u64,
    /// Whether the rows in flight are waiting for disk space. The flusher is not writing them then.
    pub(crate) awaits_space: bool,
    /// How often a flush has found the disk full.
    pub(crate) space_waits: u64,
    /// The first fault. Once it is set, `check` fails and no more rows are frozen.
    pub(crate) fault: Option<Fault>,
    /// Damage in the keyspaces' sorted files that the owner may not have met yet.
    pub(crate) damage: Option<Fault>,
    /// The keyspaces of fjall that the rows are written to.
    pub(crate) keyspaces: Keyspaces,
    /// Which payloads were moved from the log into the tables.
    pub(crate) spilled: SpillState,
    /// Whether `spilled` has changed since the last freeze, so that its row must be written again.
    pub(crate) spilled_changed: bool,
    /// While payloads are moved out of the log: the changes of references to their segments.
    pub(crate) move_tracker: Option<MoveTracker>,
    /// How many callers wait for a view.
    pub(crate) views_wanted: usize,
    /// The newest view, while a caller is waiting for one.
    pub(crate) view: Option<View>,
    /// Rows removed from fjall since the rows were last compacted.
    pub(crate) removed: u64,
    /// Whether a snapshot is being received.
    pub(crate) staging: bool,
    /// The newest generation of keyspaces that was begun. Each received snapshot takes the next
    /// number, so no number is used twice.
    pub(crate) generations: u64,
    /// Whether the owner has dropped the tables. No new work starts then.
    pub(crate) closed: bool,
    /// This group's share of the gauge `overlay_bytes`, in bytes, as last reported.
    pub(crate) reported: u64,
}

impl State {
    /// Creates the state of tables whose `keyspaces` are synced up to index `applied`.
    pub(crate) fn new(
        keyspaces: Keyspaces,
        applied: u64,
        counts: Counts,
        spilled: SpillState,
    ) -> Self {
        let at = Position { seq: 0, applied };
        let generations = keyspaces.generation;
        Self {
            active: Overlay::default(),
            in_batch: false,
            in_flight: None,
            counts,
            committed: at,
            frozen: at,
            written: at,
            synced: at,
            dirty_since: None,
            unsynced_since: None,
            freeze_wanted: 0,
            sync_wanted: 0,
            sync_urgent: 0,
            awaits_space: false,
            space_waits: 0,
            fault: None,
            damage: None,
            keyspaces,
            spilled,
            spilled_changed: false,
            move_tracker: None,
            views_wanted: 0,
            view: None,
            removed: 0,
            staging: false,
            generations,
            closed: false,
            reported: 0,
        }
    }

    /// Finishes the state for an installed snapshot: keeps the bookkeeping of `old`, the state that
    /// it replaces, and sets all positions to `at`, which is already synced.
    pub(crate) fn inherit_from(&mut self, old: &Self, at: Position) {
        (self.reported, self.views_wanted) = (old.reported, old.views_wanted);
        (self.staging, self.generations) = (old.staging, old.generations);
        self.committed = at;
        self.frozen = at;
        self.written = at;
        self.synced = at;
    }

    /// Returns the first fault, if there was one.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        self.fault.clone().map_or(Ok(()), Err)
    }

    /// As [`State::check`], for steps that replace damaged rows.
    pub(crate) fn check_unless_damaged(&self) -> Result<(), Fault> {
        match self.check() {
            Err(fault) if fault.is_damage() => Ok(()),
            health => health,
        }
    }

    /// Keeps the first damage, unless the keyspaces of `generation` were replaced.
    pub(crate) fn record_damage(&mut self, generation: u64, damage: Fault) {
        if self.keyspaces.generation == generation {
            self.damage.get_or_insert(damage);
        }
    }

    /// Keeps the first fault.
    pub(crate) fn fail(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
    }

    /// Freezes the active rows, which hands them to the flusher, if that is due and possible.
    /// Returns whether the rows were frozen.
    pub(crate) fn freeze_if_due(&mut self, now: Instant, options: &TableOptions) -> bool {
        let is_due = self.active.bytes() >= options.flush_bytes
            || self.freeze_at(now, options).is_some_and(|at| at <= now);
        let can_freeze = !self.in_batch && self.in_flight.is_none() && self.fault.is_none();
        if !is_due || !can_freeze {
            return false;
        }
        self.freeze();
        true
    }

    /// Returns whether the flusher is writing rows of this group, or is about to.
    pub(crate) fn is_being_written(&self) -> bool {
        self.in_flight.is_some() && !self.awaits_space
    }

    /// Returns when the flusher must check this group again without being woken.
    pub(crate) fn next_check_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        if self.in_flight.is_some() {
            // Unless the rows are waiting for space, the owner has just frozen them and woken the
            // flusher.
            return self.awaits_space.then(|| now + SPACE_CHECK_INTERVAL);
        }
        // After a fault nothing is frozen, so a freeze that is due would stay due for ever.
        if self.fault.is_some() {
            return None;
        }
        let due_at = self.freeze_at(now, options)?;
        // Nothing can be frozen during a batch. The owner freezes at its commit only if the freeze
        // is due by then, so the flusher must check again.
        let earliest = if self.in_batch {
            now + FREEZE_RETRY_INTERVAL
        } else {
            now
        };
        Some(due_at.max(earliest))
    }

    /// Returns when a freeze is due, by `flush_age` or `freeze_wanted`, or `None` if nothing is
    /// dirty.
    fn freeze_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        let since = self.dirty_since?;
        if self.freeze_wanted > self.frozen.seq {
            return Some(now);
        }
        Some(since + options.flush_age)
    }

    fn freeze(&mut self) {
        assert!(!self.in_batch, "rows are frozen only between commits");
        let mut overlay = std::mem::take(&mut self.active);
        for (segment, count) in self.counts.take_changed() {
            let key = Key::new(&rows::count_key(segment));
            match count {
                None => overlay.remove(key),
                Some(count) => overlay.put(key, count.encode()),
            }
        }
        if std::mem::take(&mut self.spilled_changed) {
            overlay.put(Key::new(rows::SPILLED), self.spilled.encode());
        }
        let applied = rows::number(self.committed.applied);
        overlay.put(Key::new(rows::APPLIED), applied);
        self.frozen = self.committed;
        self.dirty_since = None;
        self.in_flight = Some(Arc::new(FrozenOverlay {
            rows: overlay,
            keyspaces: self.keyspaces.clone(),
            at: self.committed,
        }));
    }

    /// Adds a commit that belongs to no log entry, and asks for it to be written at once. Returns
    /// the number of the commit.
    pub(crate) fn commit_without_entry(&mut self, now: Instant) -> u64 {
        self.committed.seq += 1;
        self.dirty_since.get_or_insert(now);
        self.freeze_wanted = self.committed.seq;
        self.committed.seq
    }

    /// Looks `key` up in memory. `Some(None)` means that the row was removed. `None` means that the
    /// caller has to look in fjall.
    pub(crate) fn in_memory(&self, key: &Key) -> Option<Option<&Vec<u8>>> {
        let in_flight = || self.in_flight.as_ref()?.rows.get(key);
        let slot = self.active.get(key).or_else(in_flight)?;
        Some(slot.value())
    }

    /// Records that the disk has no space for the rows in flight. They stay in memory.
    pub(crate) fn await_space(&mut self) {
        self.awaits_space = true;
        self.space_waits += 1;
    }

    /// Records that the rows in flight are now in fjall, and that this write removed `removals`
    /// rows.
    pub(crate) fn mark_written(&mut self, now: Instant, removals: u64) {
        let Some(frozen) = self.in_flight.take() else {
            return;
        };
        assert_eq!(frozen.at, self.frozen, "a different overlay was frozen");
        self.awaits_space = false;
        self.written = frozen.at;
        self.removed += removals;
        self.unsynced_since.get_or_insert(now);
    }

    /// Records that all commits up to `at` are synced.
    pub(crate) fn mark_synced(&mut self, at: Position) {
        // An installed snapshot may have advanced the position in the meantime.
        if at.seq < self.synced.seq {
            return;
        }
        assert!(
            at.seq <= self.written.seq,
            "commits are written before a sync"
        );
        self.synced = at;
        self.counts.synced(at.seq);
        if self.synced == self.written {
            self.unsynced_since = None;
        }
    }

    /// Returns when a sync is due, ignoring `sync_pause`, or `None` if there is nothing to sync.
    pub(crate) fn sync_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        let since = self.unsynced_since?;
        let is_requested =
            self.sync_wanted > self.synced.seq && self.written.seq >= self.sync_wanted;
        if is_requested {
            return Some(now);
        }
        Some(since + options.sync_age)
    }

    /// Returns whether a caller is waiting for a sync that can be made now.
    pub(crate) fn sync_is_urgent(&self) -> bool {
        self.sync_urgent > self.synced.seq && self.written.seq >= self.sync_urgent
    }

    /// Returns the memory use of both overlays.
    pub(crate) fn bytes(&self) -> usize {
        let frozen_bytes = self
            .in_flight
            .as_ref()
            .map_or(0, |frozen| frozen.rows.bytes());
        self.active.bytes() + frozen_bytes
    }
}

//! The state that two threads share: the *owner* of a group's tables, which applies log entries,
//! and the *flusher*, which writes the rows to fjall.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Instant;
use crate::kv::Snapshot;
use millrace_model::Fault;

use crate::log::SegmentId;
use crate::tables::counts::{Counts, Live};
use crate::tables::home::Home;
use crate::tables::key::Key;
use crate::tables::overlay::Overlay;
use crate::tables::spilled::{Spilled, Watch};
use crate::tables::{TableOptions, rows};

/// What fjall held at one commit.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Snapshot,
    pub(crate) at: Position,
}

/// Rows on their way to fjall, with the last commit that they include.
pub(crate) struct Frozen {
    /// The rows, including those for the reference counts and for the applied index.
    pub(crate) rows: Overlay,
    /// Where they are to be written.
    pub(crate) home: Home,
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
const OPEN_PAUSE: Duration = Duration::from_millis(10);

/// The time between two checks whether a full disk has room again.
pub(crate) const HOLD_PAUSE: Duration = Duration::from_millis(500);

/// The state that the owner of a group's tables and the flusher share, behind one mutex.
///
/// # Invariants
/// 1. `synced <= written <= frozen <= committed`, in the numbers of commits; `frozen` is `written`
///    exactly if nothing is in flight.
/// 2. Rows are frozen only between commits: never while `open`.
/// 3. A row is looked for in `active`, then in `in_flight`, then in fjall; the first that knows it
///    is right.
pub(crate) struct State {
    /// Rows written since the last freeze.
    pub(crate) active: Overlay,
    /// Whether something was written since the last commit.
    pub(crate) open: bool,
    /// Rows that the flusher writes; dropped when fjall has them.
    pub(crate) in_flight: Option<Arc<Frozen>>,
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
    /// When the first commit after `synced` came to fjall.
    pub(crate) unsynced_since: Option<Instant>,
    /// Freeze at once, up to this commit.
    pub(crate) freeze_wanted: u64,
    /// Sync up to this commit, as soon as `TableOptions::sync_pause` allows.
    pub(crate) sync_wanted: u64,
    /// Sync at once, up to this commit: somebody waits.
    pub(crate) sync_urgent: u64,
    /// Whether the rows in flight wait for room on the disk. The flusher is not writing them then.
    pub(crate) held: bool,
    /// How often the disk was found to have no room.
    pub(crate) holds: u64,
    /// The first fault. Once it is set, `check` fails and no more rows are frozen.
    pub(crate) fault: Option<Fault>,
    /// The keyspaces of fjall that the rows are written to.
    pub(crate) home: Home,
    /// The record of the payloads that lie outside the log.
    pub(crate) spilled: Spilled,
    /// Whether `spilled` has changed since the last freeze, so that its row must be written again.
    pub(crate) spilled_changed: bool,
    /// While payloads are moved out of the log: the changes of references to their segments.
    pub(crate) watch: Option<Watch>,
    /// How many callers wait for a view.
    pub(crate) views_wanted: usize,
    /// The newest view, while anybody waits for one.
    pub(crate) view: Option<View>,
    /// Rows removed from fjall since the rows were last compacted.
    pub(crate) removed: u64,
    /// Whether a snapshot is being received.
    pub(crate) staging: bool,
    /// The newest generation of keyspaces that was begun. Each received snapshot takes the next
    /// number, so no number is used twice.
    pub(crate) generations: u64,
    /// The owner is gone: nothing new is begun.
    pub(crate) closed: bool,
    /// This group's share of the gauge `overlay_bytes`, in bytes, as last reported.
    pub(crate) reported: u64,
}

impl State {
    /// Tables whose state in `home` is synced, at `applied`.
    pub(crate) fn new(home: Home, applied: u64, counts: Counts, spilled: Spilled) -> Self {
        let at = Position { seq: 0, applied };
        let generations = home.generation;
        Self {
            active: Overlay::default(),
            open: false,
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
            held: false,
            holds: 0,
            fault: None,
            home,
            spilled,
            spilled_changed: false,
            watch: None,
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
    pub(crate) fn replace(&mut self, old: &Self, at: Position) {
        (self.reported, self.views_wanted) = (old.reported, old.views_wanted);
        (self.staging, self.generations) = (old.staging, old.generations);
        for position in [
            &mut self.committed,
            &mut self.frozen,
            &mut self.written,
            &mut self.synced,
        ] {
            *position = at;
        }
    }

    /// Fails once anything has failed.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        self.fault.clone().map_or(Ok(()), Err)
    }

    /// Keeps the first fault.
    pub(crate) fn fail(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
    }

    /// Freezes the active rows, which hands them to the flusher, if that is due and possible.
    /// Returns whether the rows were frozen.
    pub(crate) fn freeze_if_due(&mut self, now: Instant, options: &TableOptions) -> bool {
        let due = self.active.bytes() >= options.flush_bytes
            || self.freeze_at(now, options).is_some_and(|at| at <= now);
        let freeze = due && !self.open && self.in_flight.is_none() && self.fault.is_none();
        if freeze {
            self.freeze();
        }
        freeze
    }

    /// When the flusher should look again at this group by itself.
    pub(crate) fn look_again_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        if self.in_flight.is_some() {
            // If the rows are not held, the owner has just frozen them and woken the flusher.
            return self.held.then(|| now + HOLD_PAUSE);
        }
        // After a fault nothing is frozen, so a freeze that is due would stay due for ever.
        self.check().ok()?;
        let freeze = self.freeze_at(now, options)?;
        // In the middle of a batch nothing can be frozen. The owner freezes at its commit, but only
        // if the freeze is due by then, so the flusher has to look again.
        let soonest = if self.open { now + OPEN_PAUSE } else { now };
        Some(freeze.max(soonest))
    }

    /// When a freeze is due, by `flush_age` or by `freeze_wanted`; `None` while nothing is dirty.
    fn freeze_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        let since = self.dirty_since?;
        let wanted = self.freeze_wanted > self.frozen.seq;
        Some(if wanted {
            now
        } else {
            since + options.flush_age
        })
    }

    fn freeze(&mut self) {
        assert!(!self.open, "rows are frozen only between commits");
        let mut rows = std::mem::take(&mut self.active);
        for (segment, count) in self.counts.take_changed() {
            rows.set_count(segment, count);
        }
        if std::mem::take(&mut self.spilled_changed) {
            rows.put(Key::new(rows::SPILLED), self.spilled.encode());
        }
        rows.set_applied(self.committed.applied);
        self.frozen = self.committed;
        self.dirty_since = None;
        let home = self.home.clone();
        let at = self.committed;
        self.in_flight = Some(Arc::new(Frozen { rows, home, at }));
    }

    /// Adds a commit that belongs to no log entry, and asks for it to be written at once. Returns
    /// the number of the commit.
    pub(crate) fn commit_aside(&mut self, now: Instant) -> u64 {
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

    /// Notes that the disk has no room for the rows in flight. They stay in memory.
    pub(crate) fn hold(&mut self) {
        self.held = true;
        self.holds += 1;
    }

    /// Notes that the rows in flight are now in fjall, and that this write removed `removals` rows.
    pub(crate) fn wrote(&mut self, now: Instant, removals: u64) {
        let Some(frozen) = self.in_flight.take() else {
            return;
        };
        assert_eq!(frozen.at, self.frozen, "only what is in flight is written");
        self.held = false;
        self.written = frozen.at;
        self.removed += removals;
        self.unsynced_since.get_or_insert(now);
    }

    /// Everything up to `at` is synced.
    pub(crate) fn was_synced(&mut self, at: Position) {
        // A snapshot that was installed may have gone further meanwhile.
        if at.seq < self.synced.seq {
            return;
        }
        assert!(at.seq <= self.written.seq, "only what is written is synced");
        self.synced = at;
        self.counts.synced(at.seq);
        if self.synced == self.written {
            self.unsynced_since = None;
        }
    }

    /// When a sync is due, ignoring `sync_pause`; `None` while there is nothing to sync.
    pub(crate) fn sync_at(&self, now: Instant, options: &TableOptions) -> Option<Instant> {
        let since = self.unsynced_since?;
        let wanted = self.sync_wanted > self.synced.seq && self.written.seq >= self.sync_wanted;
        Some(if wanted {
            now
        } else {
            since + options.sync_age
        })
    }

    /// Whether somebody waits for a sync that can be made now.
    pub(crate) fn sync_is_urgent(&self) -> bool {
        self.sync_urgent > self.synced.seq && self.written.seq >= self.sync_urgent
    }

    /// Bytes in memory.
    pub(crate) fn bytes(&self) -> usize {
        let in_flight = self
            .in_flight
            .as_ref()
            .map_or(0, |frozen| frozen.rows.bytes());
        self.active.bytes() + in_flight
    }
}

impl Overlay {
    fn set_count(&mut self, segment: SegmentId, count: Option<Live>) {
        let key = Key::new(&rows::count_key(segment));
        match count {
            None => self.remove(key),
            Some(count) => self.put(key, count.encode()),
        }
    }

    fn set_applied(&mut self, applied: u64) {
        self.put(Key::new(rows::APPLIED), rows::number(applied));
    }
}

//! Moves one group's payloads out of a set of log segments and into its tables, in four steps: take
//! a view of the rows, find the payloads that they refer to, copy those, and switch the reference
//! counts to the copies. [`crate::spill`] explains why a crash at any step is safe.

mod repair;
pub(crate) mod scrub;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use crate::clock::Instant;
use crate::kv::PersistMode;
use millrace_model::{Fault, PayloadRef};

use crate::log::{EntryRun, GroupLog, LogPin, SegmentId};
use crate::spill::{ReferencesOf, window};
use crate::tables::fjall_fault::fault;
use crate::tables::key::Key;
use crate::tables::shared::SharedState;
use crate::tables::spilled::MoveTracker;
use crate::tables::staging::ingest_payloads;
use crate::tables::state::State;
use crate::tables::store::StoreInner;
use crate::tables::{SpilledTotals, TableHandle, TableSnapshot, disk_reserve, orphans, rows};

pub(crate) use repair::repair;
pub use repair::{GoodCopies, Repair};

/// Bytes that are read from the log at once.
const READ_BYTES: usize = 4 << 20;

/// The pause after each read, which leaves the disk and a core to other work.
#[cfg(not(simulation))]
const READ_PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

/// Counts that are written at once.
const BATCH_ROWS: usize = 1_024;

/// A move in progress. Dropping it ends the tracking of changes.
pub(crate) struct Round {
    store: Arc<StoreInner>,
    shared: Arc<SharedState>,
    log: GroupLog,
    _pin: LogPin,
    /// The group's entries in the segments, in index order.
    runs: Vec<EntryRun>,
    view: Option<TableSnapshot>,
    /// The payloads to move, with their reference counts in `view`.
    payloads: BTreeMap<PayloadRef, u64>,
    /// Replacements for the payloads that cannot be read.
    good_copies: GoodCopies,
    /// Whether anything may have been written outside the log.
    has_written: std::cell::Cell<bool>,
}

impl Round {
    /// Step 1: records that a move has begun, and takes a view of the rows.
    pub(crate) fn begin(
        tables: &TableHandle,
        log: GroupLog,
        segments: BTreeSet<SegmentId>,
    ) -> Result<Self, Fault> {
        let (store, shared) = tables.upgrade()?;
        let floor = tables.floor();

        // A segment may lose its last reference during the round. The pin delays its recycling.
        let mut pin = log.pin();
        pin.narrow(&segments);

        // A run may start with entries that an installed snapshot has replaced.
        let mut runs = log.runs_in(&segments);
        runs.retain_mut(|run| {
            run.first = run.first.max(floor + 1);
            run.first <= run.last
        });

        let mut state = shared.lock();
        state.check()?;
        if state.move_tracker.is_some() {
            return Err(failed("a move is already in progress"));
        }
        state.move_tracker = Some(MoveTracker::new(segments, state.spilled.copying));
        state.spilled.copying = true;
        state.spilled_changed = true;
        drop(state);

        let mut round = Self {
            store,
            shared,
            log,
            _pin: pin,
            runs,
            view: None,
            payloads: BTreeMap::new(),
            good_copies: GoodCopies::new(),
            has_written: std::cell::Cell::new(false),
        };

        let view = TableSnapshot::take(&round.store, &round.shared, false)?;
        let last_index = round.runs.last().map_or(0, |run| run.last);
        if last_index > view.applied() {
            return Err(failed("a segment is not fully applied"));
        }
        round.view = Some(view);
        Ok(round)
    }

    /// Step 2: finds the live payloads, and returns their total size per segment. Returns `None` if
    /// there are `max` or more.
    pub(crate) fn collect(
        &mut self,
        references: ReferencesOf,
        max: usize,
    ) -> Result<Option<BTreeMap<SegmentId, u64>>, Fault> {
        let view = self.view()?;
        let runs = &self.runs;
        let is_wanted = |location| segment_of(runs, location).is_some();
        self.payloads = window(view, references, None, max, is_wanted)?;
        if self.payloads.len() >= max {
            return Ok(None);
        }
        let mut live_bytes = BTreeMap::new();
        for location in self.payloads.keys() {
            if let Some(segment) = segment_of(&self.runs, *location) {
                *live_bytes.entry(segment).or_default() += u64::from(location.len);
            }
        }
        Ok(Some(live_bytes))
    }

    /// In place of steps 2 to 4: adds an estimate of each segment's live bytes to `live_bytes`. It
    /// keeps only about one payload in memory for every `step_bytes`.
    pub(crate) fn sample(
        self,
        references: ReferencesOf,
        step_bytes: u64,
        live_bytes: &mut BTreeMap<SegmentId, u64>,
    ) -> Result<(), Fault> {
        // A smaller payload is taken with a chance in proportion to its size.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let is_sampled = |location: PayloadRef| {
            let draw = hasher.hash_one((location.index, location.offset)) % step_bytes;
            draw < u64::from(location.len) && segment_of(&self.runs, location).is_some()
        };

        for location in window(self.view()?, references, None, usize::MAX, is_sampled)?.into_keys()
        {
            if let Some(segment) = segment_of(&self.runs, location) {
                *live_bytes.entry(segment).or_default() += step_bytes.max(location.len.into());
            }
        }
        Ok(())
    }

    /// Steps 3 and 4, for the `chosen` segments. `log_segments` lists all segments of the log.
    /// Returns the totals of the moved payloads.
    pub(crate) fn move_out(
        &mut self,
        chosen: &[SegmentId],
        log_segments: &BTreeSet<SegmentId>,
    ) -> Result<SpilledTotals, Fault> {
        let runs = &self.runs;
        self.payloads
            .retain(|location, _| is_in_segments(runs, *location, chosen));
        let result = self.copy().and_then(|()| self.switch(chosen, log_segments));
        // Clean up even during shutdown. Once the segments are recycled, the next startup would
        // mistake the copies for spilled payloads.
        if result.is_err() && self.has_written.get() {
            self.remove_copies()?;
        }
        result
    }

    /// Step 3: copies the payloads and their counts into the tables, and syncs them.
    pub(crate) fn copy(&self) -> Result<(), Fault> {
        if !disk_reserve::has_space(&self.store.dir, self.bytes() as usize)? {
            return Err(failed("the disk is full"));
        }

        let keyspaces = self.view()?.keyspaces();
        // The flag `copying` of step 1 must be durable before any payload is written.
        self.persist()?;
        self.has_written.set(true);

        let reader = PayloadReader {
            round: self,
            unread: self.payloads.keys(),
            buffered: Vec::new().into_iter(),
        };
        ingest_payloads(&keyspaces.payloads, reader)?;

        let mut counts = self.payloads.iter().peekable();
        while counts.peek().is_some() {
            let mut batch = self.store.db.batch();
            for (location, count) in counts.by_ref().take(BATCH_ROWS) {
                let key = rows::payload_count_key(*location);
                batch.insert(&keyspaces.rows, key, rows::number(*count));
            }
            batch
                .commit()
                .map_err(fault("count payloads outside the log"))?;
        }
        self.persist()
    }

    /// Step 4: switches the references from the segments to the copies.
    pub(crate) fn switch(
        &self,
        chosen: &[SegmentId],
        log_segments: &BTreeSet<SegmentId>,
    ) -> Result<SpilledTotals, Fault> {
        let view = self.view()?;
        let mut state = self.shared.lock();
        state.check()?;
        let is_current = state.keyspaces.generation == view.keyspaces().generation && !state.closed;
        let tracker = match &state.move_tracker {
            Some(tracker) if is_current && !tracker.overrun => tracker,
            _ => return Err(failed("too many rows changed concurrently")),
        };
        let was_copying = tracker.copying;

        let changed_counts = self.current_counts(tracker.since(view.seq()), chosen)?;
        self.check_sums(&state, &changed_counts, chosen)?;
        self.write_counts(&mut state, &changed_counts);

        let seq = state.commit_without_entry(Instant::now());
        for segment in chosen {
            state.counts.move_out(*segment, seq);
            state.spilled.segments.insert(*segment);
        }
        state
            .spilled
            .segments
            .retain(|segment| log_segments.contains(segment));
        state.spilled.copying = was_copying;
        state.spilled_changed = true;

        state.sync_wanted = seq;
        self.store.control.wake();
        Ok(SpilledTotals {
            payloads: self.payloads.len() as u64,
            bytes: self.bytes(),
        })
    }

    /// Returns the total size of the payloads to move.
    fn bytes(&self) -> u64 {
        self.payloads
            .keys()
            .map(|payload| u64::from(payload.len))
            .sum()
    }

    /// Returns the current counts of the payloads whose references have changed since the view.
    fn current_counts(
        &self,
        changes: BTreeMap<PayloadRef, i64>,
        chosen: &[SegmentId],
    ) -> Result<BTreeMap<PayloadRef, u64>, Fault> {
        let mut counts = BTreeMap::new();
        for (location, change) in changes {
            if !is_in_segments(&self.runs, location, chosen) {
                continue;
            }
            let count_in_view = self.payloads.get(&location).copied().unwrap_or(0);
            // A payload without references in the view cannot gain any later.
            let is_possible = count_in_view > 0 || change == 0;
            match count_in_view.checked_add_signed(change) {
                Some(count) if is_possible => counts.insert(location, count),
                _ => return Err(count_mismatch(location.index)),
            };
        }
        Ok(counts)
    }

    /// Checks that the references found in the rows add up to each segment's count.
    fn check_sums(
        &self,
        state: &State,
        changed: &BTreeMap<PayloadRef, u64>,
        chosen: &[SegmentId],
    ) -> Result<(), Fault> {
        let mut sums: BTreeMap<SegmentId, u64> = BTreeMap::new();
        for (location, count) in &self.payloads {
            if let Some(segment) = segment_of(&self.runs, *location) {
                *sums.entry(segment).or_default() += changed.get(location).unwrap_or(count);
            }
        }
        for segment in chosen {
            let refs = state.counts.live().get(segment);
            let stored_count = refs.map_or(0, |refs| refs.references);
            if sums.get(segment).copied().unwrap_or(0) != stored_count {
                return Err(count_mismatch(segment.0));
            }
        }
        Ok(())
    }

    /// Adds the moved payloads to the totals, and overwrites the copied counts that have `changed`.
    fn write_counts(&self, state: &mut State, changed: &BTreeMap<PayloadRef, u64>) {
        state.spilled.payloads += self.payloads.len() as u64;
        state.spilled.bytes += self.bytes();
        for (location, count) in changed {
            let key = Key::new(&rows::payload_count_key(*location));
            if *count > 0 {
                state.active.put(key, rows::number(*count));
            } else if self.payloads.contains_key(location) {
                state.active.remove(key);
                state.spilled.payloads -= 1;
                state.spilled.bytes -= u64::from(location.len);
            }
        }
    }

    /// Removes what step 3 wrote, after a failure.
    fn remove_copies(&self) -> Result<(), Fault> {
        let payloads = self.payloads.keys().copied().map(Ok);
        orphans::remove(&self.store, self.view()?.keyspaces(), payloads, true)?;
        self.persist()
    }

    fn view(&self) -> Result<&TableSnapshot, Fault> {
        self.view.as_ref().ok_or_else(|| failed("no view"))
    }

    fn persist(&self) -> Result<(), Fault> {
        let synced = self.store.db.persist(PersistMode::SyncAll);
        synced.map_err(fault("sync payloads moved out of the log"))
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.view = None;
        let mut state = self.shared.lock();
        if let Some(tracker) = state.move_tracker.take()
            && !self.has_written.get()
        {
            (state.spilled.copying, state.spilled_changed) = (tracker.copying, true);
        }
        drop(state);
        self.shared.notify_all();
    }
}

fn failed(reason: &str) -> Fault {
    Fault::new("move payloads out of the log", reason)
}

fn count_mismatch(index_or_segment: u64) -> Fault {
    failed(&format!(
        "the references to {index_or_segment} do not match their count"
    ))
}

fn is_in_segments(runs: &[EntryRun], location: PayloadRef, segments: &[SegmentId]) -> bool {
    segment_of(runs, location).is_some_and(|segment| segments.contains(&segment))
}

/// Returns the segment that holds the payload. `runs` must be in index order.
fn segment_of(runs: &[EntryRun], location: PayloadRef) -> Option<SegmentId> {
    let next = runs.partition_point(|run| run.first <= location.index);
    let run = runs.get(next.checked_sub(1)?)?;
    (location.index <= run.last).then_some(run.segment)
}

/// Reads the payloads of a round from the log, in batches and on demand.
struct PayloadReader<'a> {
    round: &'a Round,
    unread: std::collections::btree_map::Keys<'a, PayloadRef, u64>,
    buffered: std::vec::IntoIter<(PayloadRef, bytes::Bytes)>,
}

impl PayloadReader<'_> {
    fn read_batch(&mut self) -> Result<(), Fault> {
        let mut locations = Vec::new();
        let mut bytes = 0;
        while bytes < READ_BYTES
            && let Some(location) = self.unread.next()
        {
            bytes += location.len as usize;
            locations.push(*location);
        }

        self.round.check_open()?;
        let read_each = || {
            locations
                .iter()
                .map(|location| self.round.read_logged(*location))
        };
        let payloads = self
            .round
            .log
            .payloads(&locations)
            .or_else(|_| read_each().collect())?;
        let pairs: Vec<_> = locations.into_iter().zip(payloads).collect();
        self.buffered = pairs.into_iter();
        #[cfg(not(simulation))]
        std::thread::sleep(READ_PAUSE);
        Ok(())
    }
}

impl Iterator for PayloadReader<'_> {
    type Item = Result<(PayloadRef, bytes::Bytes), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(payload) = self.buffered.next() {
            return Some(Ok(payload));
        }
        if self.unread.len() == 0 {
            return None;
        }
        match self.read_batch() {
            Ok(()) => self.buffered.next().map(Ok),
            Err(fault) => Some(Err(fault)),
        }
    }
}

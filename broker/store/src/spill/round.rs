//! Moves one group's payloads out of a set of segments. [`crate::spill`] describes the steps.

use std::collections::{BTreeMap, BTreeSet};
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
    /// Whether anything may have been written outside the log.
    wrote: std::cell::Cell<bool>,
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
        (state.spilled.copying, state.spilled_changed) = (true, true);
        drop(state);
        let mut round = Self {
            store,
            shared,
            log,
            _pin: pin,
            runs,
            view: None,
            payloads: BTreeMap::new(),
            wrote: std::cell::Cell::new(false),
        };
        let view = TableSnapshot::take(&round.store, &round.shared, false)?;
        let newest = round.runs.last().map_or(0, |run| run.last);
        if newest > view.applied() {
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
        let view = self.view.as_ref().ok_or_else(|| failed("no view"))?;
        let runs = &self.runs;
        let wanted = |location| segment_of(runs, location).is_some();
        self.payloads = window(view, references, None, max, wanted)?;
        if self.payloads.len() >= max {
            return Ok(None);
        }
        let mut live = BTreeMap::new();
        for location in self.payloads.keys() {
            if let Some(segment) = segment_of(&self.runs, *location) {
                *live.entry(segment).or_default() += u64::from(location.len);
            }
        }
        Ok(Some(live))
    }

    /// Steps 3 and 4, for the `chosen` segments. `present` lists all segments of the log. Returns
    /// the totals of the moved payloads.
    pub(crate) fn move_out(
        &mut self,
        chosen: &[SegmentId],
        present: &BTreeSet<SegmentId>,
    ) -> Result<SpilledTotals, Fault> {
        let runs = &self.runs;
        let is_moved =
            |location| segment_of(runs, location).is_some_and(|segment| chosen.contains(&segment));
        self.payloads.retain(|location, _| is_moved(*location));
        let moved = self.copy().and_then(|()| self.switch(chosen, present));
        // Clean up even during shutdown. Once the segments are recycled, the next startup would
        // mistake the copies for spilled payloads.
        if moved.is_err() && self.wrote.get() {
            self.remove_copies()?;
        }
        moved
    }

    /// Step 3: copies the payloads and their counts into the tables, and syncs them.
    pub(crate) fn copy(&self) -> Result<(), Fault> {
        if !disk_reserve::has_space(&self.store.dir, self.bytes() as usize)? {
            return Err(failed("the disk is full"));
        }
        let keyspaces = self.keyspaces()?;
        // The flag `copying` of step 1 must be durable before any payload is written.
        self.persist()?;
        self.wrote.set(true);
        ingest_payloads(&keyspaces.payloads, PayloadReader::new(self))?;
        let mut counts = self.payloads.iter().peekable();
        while counts.peek().is_some() {
            let mut batch = self.store.db.batch();
            for (location, count) in counts.by_ref().take(BATCH_ROWS) {
                batch.insert(
                    &keyspaces.rows,
                    rows::payload_count_key(*location),
                    rows::number(*count),
                );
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
        present: &BTreeSet<SegmentId>,
    ) -> Result<SpilledTotals, Fault> {
        let view = self.view.as_ref().ok_or_else(|| failed("no view"))?;
        let mut state = self.shared.lock();
        state.check()?;
        let is_current = state.keyspaces.generation == view.keyspaces().generation && !state.closed;
        let tracker = state
            .move_tracker
            .as_ref()
            .filter(|tracker| is_current && !tracker.overrun);
        let tracker = tracker.ok_or_else(|| failed("too many rows changed concurrently"))?;
        let (changes, copying) = (tracker.since(view.seq()), tracker.copying);
        let changes = self.changed(changes, chosen)?;
        self.check_sums(&state, &changes, chosen)?;
        self.write_counts(&mut state, &changes);
        let seq = state.commit_without_entry(Instant::now());
        for segment in chosen {
            state.counts.move_out(*segment, seq);
            state.spilled.segments.insert(*segment);
        }
        state
            .spilled
            .segments
            .retain(|segment| present.contains(segment));
        (state.spilled.copying, state.spilled_changed) = (copying, true);
        state.sync_wanted = seq;
        self.store.control.wake();
        Ok(SpilledTotals {
            payloads: self.payloads.len() as u64,
            bytes: self.bytes(),
        })
    }

    /// Returns the total size of the payloads to move.
    fn bytes(&self) -> u64 {
        self.payloads.keys().map(|it| u64::from(it.len)).sum()
    }

    /// Returns the current counts of the payloads whose references have changed since the view.
    fn changed(
        &self,
        changes: BTreeMap<PayloadRef, i64>,
        chosen: &[SegmentId],
    ) -> Result<BTreeMap<PayloadRef, u64>, Fault> {
        let is_moved = |location: &PayloadRef| {
            segment_of(&self.runs, *location).is_some_and(|segment| chosen.contains(&segment))
        };
        let changes = changes
            .into_iter()
            .filter(|(location, _)| is_moved(location));
        let current = |(location, change): (PayloadRef, i64)| {
            let before = self.payloads.get(&location).copied().unwrap_or(0);
            let current = before.checked_add_signed(change);
            let known = before > 0 || change == 0;
            let current = current
                .filter(|_| known)
                .ok_or_else(|| count_mismatch(location.index))?;
            Ok((location, current))
        };
        changes.map(current).collect()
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
        let live = state.counts.live();
        let matches_count = |segment: &&SegmentId| {
            let counted = live.get(*segment).map_or(0, |live| live.references);
            sums.get(*segment).copied().unwrap_or(0) == counted
        };
        match chosen.iter().find(|segment| !matches_count(segment)) {
            Some(segment) => Err(count_mismatch(segment.0)),
            None => Ok(()),
        }
    }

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
        orphans::remove(&self.store, &self.keyspaces()?, payloads, true)?;
        self.persist()
    }

    fn keyspaces(&self) -> Result<crate::tables::keyspaces::Keyspaces, Fault> {
        let view = self.view.as_ref().ok_or_else(|| failed("no view"))?;
        Ok(view.keyspaces().clone())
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
            && !self.wrote.get()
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

/// Returns the segment that holds the payload. `runs` must be in index order.
fn segment_of(runs: &[EntryRun], location: PayloadRef) -> Option<SegmentId> {
    let next = runs.partition_point(|run| run.first <= location.index);
    let run = runs.get(next.checked_sub(1)?)?;
    (location.index <= run.last).then_some(run.segment)
}

/// Reads the payloads of a round from the log, in batches and on demand.
struct PayloadReader<'a> {
    round: &'a Round,
    left: std::collections::btree_map::Keys<'a, PayloadRef, u64>,
    ready: std::vec::IntoIter<(PayloadRef, bytes::Bytes)>,
}

impl<'a> PayloadReader<'a> {
    fn new(round: &'a Round) -> Self {
        Self {
            round,
            left: round.payloads.keys(),
            ready: Vec::new().into_iter(),
        }
    }

    fn read(&mut self) -> Result<(), Fault> {
        let (mut locations, mut bytes) = (Vec::new(), 0);
        while bytes < READ_BYTES
            && let Some(location) = self.left.next()
        {
            bytes += location.len as usize;
            locations.push(*location);
        }
        if self.round.shared.lock().closed {
            return Err(failed("the tables are closed"));
        }
        let read = self.round.log.payloads(&locations);
        let read = read.map_err(|error| failed(&error.to_string()))?;
        let pairs: Vec<_> = locations.into_iter().zip(read).collect();
        self.ready = pairs.into_iter();
        #[cfg(not(simulation))]
        std::thread::sleep(READ_PAUSE);
        Ok(())
    }
}

impl Iterator for PayloadReader<'_> {
    type Item = Result<(PayloadRef, bytes::Bytes), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(ready) = self.ready.next() {
            return Some(Ok(ready));
        }
        if self.left.len() == 0 {
            return None;
        }
        match self.read() {
            Ok(()) => self.ready.next().map(Ok),
            Err(fault) => Some(Err(fault)),
        }
    }
}

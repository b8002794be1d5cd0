//! The lock and the condition variable around one group's [`State`]. The *owner* is the thread that
//! applies the group's log, and the *flusher* is the thread that writes its rows to fjall.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use millrace_model::{Fault, GroupId};

use crate::clock::Instant;
use crate::log::SegmentId;
use crate::refs::Segments;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::signal::ChangeSignal;
use crate::tables::state::{Position, State, View};

/// The state that a group's owner shares with the flusher. The mutex is rarely contended, because
/// the flusher takes it only a few times per second.
pub(crate) struct SharedState {
    pub(crate) id: GroupId,
    state: Mutex<State>,
    changed: ChangeSignal,
    /// A copy of [`SpillState::floor`](crate::tables::spilled::SpillState) that is read without the
    /// lock.
    floor: Arc<AtomicU64>,
    /// Why a spilled payload could not be read, until it is repaired.
    payload_damage: parking_lot::Mutex<Option<Fault>>,
}

/// How long an owner waits for the flusher before it treats fjall as stuck. fjall's workers can die
/// while a writer is waiting for them to catch up.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl SharedState {
    pub(crate) fn new(id: GroupId, state: State) -> Self {
        Self {
            id,
            floor: Arc::new(AtomicU64::new(state.spilled.floor)),
            state: Mutex::new(state),
            changed: ChangeSignal::default(),
            payload_damage: parking_lot::Mutex::default(),
        }
    }

    pub(crate) fn payload_damage(&self) -> parking_lot::MutexGuard<'_, Option<Fault>> {
        self.payload_damage.lock()
    }

    /// Returns the index up to which payloads must not be read from the log.
    pub(crate) fn floor(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.floor)
    }

    /// Updates the floor. The caller must hold the lock, so that it changes together with the
    /// state.
    pub(crate) fn set_floor(&self, floor: u64) {
        self.floor.store(floor, Ordering::Release);
    }

    /// Locks the state. Poisoning is ignored, because a panic of the other thread also leaves a
    /// fault in the state.
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes all threads that wait for a change of the state.
    pub(crate) fn notify_all(&self) {
        self.changed.notify_all();
    }

    /// Waits while `is_busy` returns true, or until a fault occurs. A flusher that makes no
    /// progress becomes a fault, unless the disk is full.
    pub(crate) fn wait<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        is_busy: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        let must_wait = |state: &mut State| state.fault.is_none() && is_busy(state);
        loop {
            let is_done;
            (state, is_done) =
                self.changed
                    .wait_while(&self.state, state, STALL_TIMEOUT, must_wait);
            if is_done {
                return state;
            }
            if !state.awaits_space {
                state.fail(Fault::new("write tables", "no progress for a minute"));
            }
        }
    }

    /// Waits until all current commits are in fjall and, if `synced` is set, durable. Returns a
    /// view of them. Blocks neither the owner nor the flusher.
    ///
    /// # Errors
    /// The tables have failed, were closed or were replaced, or the disk is full.
    pub(crate) fn view(
        &self,
        synced: bool,
        wake_flusher: impl FnOnce(),
    ) -> Result<(View, Keyspaces), Fault> {
        let mut state = self.lock();
        let wanted_seq = state.commit_without_entry(Instant::now());
        if synced {
            state.sync_urgent = wanted_seq;
        }
        let generation = state.keyspaces.generation;
        state.views_wanted += 1;
        wake_flusher();

        let is_ready = |state: &State| {
            let view = state.view.as_ref();
            view.is_some_and(|view| view.at.seq >= wanted_seq)
                && (!synced || state.synced.seq >= wanted_seq)
        };
        let is_gone = |state: &State| state.closed || state.keyspaces.generation != generation;
        let must_wait = |state: &mut State| {
            let is_stuck = state.fault.is_some() || state.awaits_space;
            !is_ready(state) && !is_gone(state) && !is_stuck
        };
        (state, _) = self
            .changed
            .wait_while(&self.state, state, STALL_TIMEOUT, must_wait);

        let has_succeeded = is_ready(&state) && !is_gone(&state);
        let view = state.view.clone();
        state.views_wanted -= 1;
        if state.views_wanted == 0 {
            state.view = None;
        }

        state.check()?;
        match view {
            Some(view) if has_succeeded => Ok((view, state.keyspaces.clone())),
            _ => Err(Fault::new(
                "read rows",
                "the tables cannot be flushed now, or were replaced",
            )),
        }
    }

    /// Returns the signal on which callers wait for the flusher.
    pub(crate) fn changes(&self) -> &ChangeSignal {
        &self.changed
    }

    /// Records a sync, and reports it to the log. The lock is held during the report, so that
    /// reports arrive in order.
    pub(crate) fn synced(&self, at: Position, segments: &dyn Segments) {
        let mut state = self.lock();
        state.mark_synced(at);
        let live: BTreeSet<SegmentId> = state.counts.needed();
        segments.flushed(self.id, state.synced.applied, &live);
        drop(state);
        self.notify_all();
    }

    /// Records `fault`, which all later calls return.
    pub(crate) fn fail(&self, fault: Fault) {
        self.lock().fail(fault);
        self.notify_all();
    }
}

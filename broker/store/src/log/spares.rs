//! Makes zeroed segments ahead of need, so that the writer never waits for 64 MiB of zeros.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use crate::disk;
use crate::fault::IoFault;
use crate::log::LogError;
use crate::log::pacing;
use crate::log::segment::{Spare, make_zeroed};
use crate::log::shared::{RESERVE_SEGMENTS, Shared};
use crate::log::state::State;

/// The name of a file that can become a segment.
pub(crate) fn free_name(number: u64) -> String {
    format!("{number:016x}.free")
}

/// The name of a file that is being filled with zeros.
fn making_name(number: u64) -> String {
    format!("{number:016x}.new")
}

/// The thread that keeps [`spare_segments`](crate::log::LogOptions::spare_segments) ready, or one
/// of the first size until the log needs more. Sleeps while there are enough.
pub(crate) fn run(shared: &Arc<Shared>, mut number: u64) {
    let mut state = shared.lock();
    while !state.closing && state.poison.is_none() {
        if !shared.lacks_spare(&state) {
            state.starved = false;
            shared.tell_full(&state);
            state = rest(shared, state);
        } else if is_at_limit(shared, &state) {
            state = starve(shared, state);
        } else {
            let (size, stranded) = (shared.spare_bytes(&state), state.stranded);
            drop(state);
            let hurry = pace(shared);
            let made = has_room(shared, size, stranded)
                .and_then(|()| make(&shared.dir, number, size, hurry));
            state = shared.lock();
            match made {
                Ok(spare) => {
                    state.free.push(spare);
                    shared.add_free_bytes(size.into());
                    number += 1;
                    shared
                        .metrics
                        .segments_free
                        .store(state.free.len() as u64, Relaxed);
                    shared.tell_full(&state);
                    shared.work.notify_all();
                }
                Err(fault) => {
                    if !state.starved {
                        tracing::warn!(%fault, "cannot allocate a log segment; retrying");
                    }
                    state = starve(shared, state);
                }
            }
        }
    }
}

/// Called before each piece of zeros: pauses, or returns true if the rest is to be skipped.
fn pace(shared: &Shared) -> impl FnMut() -> bool {
    let written = || shared.metrics.bytes_written.load(Relaxed);
    let (before, began) = (written(), Instant::now());
    let mut resumed = began;
    move || {
        let is_urgent = |state: &State| state.closing || shared.missing_bytes(state) > 0;
        let is_awaited = shared.writer_waits.load(Relaxed) || is_urgent(&shared.lock());
        let pause = pacing::pause(written() - before, began.elapsed(), resumed.elapsed());
        let Some(pause) = pause.filter(|_| !is_awaited) else {
            return true;
        };
        std::thread::sleep(pause);
        resumed = Instant::now();
        false
    }
}

impl Shared {
    /// The size that spares have now.
    pub(crate) fn spare_bytes(&self, state: &State) -> u32 {
        if state.grown {
            self.options.segment_bytes
        } else {
            self.options.first_bytes()
        }
    }

    /// Whether fewer spares stand ready than should.
    pub(crate) fn lacks_spare(&self, state: &State) -> bool {
        let size = self.spare_bytes(state);
        let ready = state.free.iter().filter(|spare| spare.size == size);
        ready.count() < self.spares_wanted(state) || self.missing_bytes(state) > 0
    }

    /// Called by the writer before it retries a write that failed for lack of space. That happens
    /// only where overwriting needs new blocks, so a spare reserves nothing there: removing it lets
    /// the writer use its blocks. Without a spare, waits for somebody else to free space.
    ///
    /// # Errors
    /// The log is closing.
    pub(crate) fn make_space(&self, fault: &IoFault) -> Result<(), LogError> {
        let mut state = self.lock();
        if let Some(Spare { path, .. }) = state.take_smallest(0) {
            state.starved = true;
            self.tell_full(&state);
            let free = state.free.len() as u64;
            self.metrics.segments_free.store(free, Relaxed);
            drop(state);
            tracing::warn!(%fault, "the disk is full; removing a spare log segment");
            if let Err(error) = disk::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a spare segment");
            }
            self.spares.notify_all();
            return Ok(());
        }
        drop(state);
        tracing::warn!(%fault, "the disk is full; log writes are blocked");
        let mut state = self.lock();
        state.stuck = true;
        self.tell_full(&state);
        let waited = self.work.wait_timeout(state, self.options.full_retry);
        state = waited
            .expect("a panic under the log's lock is a bug, and nothing may be written after it")
            .0;
        state.stuck = false;
        self.tell_full(&state);
        if state.closing {
            return Err(LogError::Closed);
        }
        Ok(())
    }

    pub(crate) fn release_spare(&self) {
        let mut state = self.lock();
        if state.free.len() <= RESERVE_SEGMENTS || !self.has_surplus(&state) {
            return;
        }
        let Some(Spare { path, size }) = state.take_smallest(0) else {
            return;
        };
        self.add_free_bytes(-i64::from(size));
        let free = state.free.len() as u64;
        self.metrics.segments_free.store(free, Relaxed);
        drop(state);
        if let Err(error) = disk::remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a spare segment");
        }
        self.spares.notify_all();
    }

    /// How many spares are to stand ready.
    fn spares_wanted(&self, state: &State) -> usize {
        if state.grown {
            self.options.spare_segments
        } else {
            1
        }
    }
}

/// Waits until a segment is taken. When none was for a while, those that were kept for a burst are
/// removed.
fn rest<'a>(
    shared: &'a Shared,
    state: std::sync::MutexGuard<'a, State>,
) -> std::sync::MutexGuard<'a, State> {
    let spares = shared.spares_wanted(&state);
    if state.free.len() <= spares || !shared.has_surplus(&state) {
        return shared.wait(&shared.spares, state);
    }
    let waited = shared.spares.wait_timeout(state, shared.options.idle_after);
    let (mut state, waited) =
        waited.expect("a panic under the log's lock is a bug, and nothing may be written after it");
    while waited.timed_out() && state.free.len() > spares && shared.has_surplus(&state) {
        if let Some(Spare { path, .. }) = state.take_smallest(0)
            && let Err(error) = disk::remove_file(&path)
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove an unused segment");
        }
    }
    let free = state.free.len() as u64;
    shared.metrics.segments_free.store(free, Relaxed);
    state
}

/// Leaves room on the disk to others: to the tables above all, without which nothing can be acked.
/// The check is skipped if the writer's next record is too large for the present segments
/// (`stranded`). A log without any spare may take one from the reserve: it needs two segments to
/// reuse one, while consumers free what other groups deliver.
pub(crate) fn has_room(shared: &Shared, size: u32, stranded: bool) -> Result<(), IoFault> {
    let reserve = shared.options.disk_reserve_bytes;
    if reserve == 0 || stranded {
        return Ok(());
    }
    let stat =
        disk::statvfs(&shared.dir).map_err(IoFault::at("check free space in", &shared.dir))?;
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    let has_spare = !shared.lock().free.is_empty();
    if free >= reserve + u64::from(has_spare) * u64::from(size) {
        return Ok(());
    }
    let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
    Err(IoFault::at("keep the disk reserve in", &shared.dir)(full))
}

fn is_at_limit(shared: &Shared, state: &State) -> bool {
    shared
        .options
        .segments_max
        .is_some_and(|max| state.segments.len() + state.free.len() + state.moving >= max)
}

/// Says that the disk is full and waits before the next attempt; a segment given back ends it
/// early.
fn starve<'a>(
    shared: &Shared,
    mut state: std::sync::MutexGuard<'a, State>,
) -> std::sync::MutexGuard<'a, State> {
    state.starved = true;
    shared.tell_full(&state);
    let waited = shared.spares.wait_timeout(state, shared.options.full_retry);
    waited
        .expect("a panic under the log's lock is a bug, and nothing may be written after it")
        .0
}

/// Makes one free segment; `hurry` ends the zeroing early.
pub(crate) fn make(
    dir: &Path,
    number: u64,
    size: u32,
    hurry: impl FnMut() -> bool,
) -> Result<Spare, IoFault> {
    let (making, free) = (dir.join(making_name(number)), dir.join(free_name(number)));
    make_zeroed(&making, size, hurry)?;
    disk::rename(&making, &free).map_err(IoFault::at("rename", &making))?;
    Ok(Spare { path: free, size })
}

//! Allocates zeroed segments in advance, so that the writer never waits for 64 MiB of zeros.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use crate::disk;
use crate::fault::IoFault;
use crate::log::LogError;
use crate::log::pacing;
use crate::log::segment::{Spare, create_zeroed};
use crate::log::shared::{POISONED, RESERVE_SEGMENTS, Shared};
use crate::log::state::State;

/// Returns the file name of a spare segment.
pub(crate) fn free_name(number: u64) -> String {
    format!("{number:016x}.free")
}

/// Returns the file name of a spare segment that is still being zeroed.
fn temporary_name(number: u64) -> String {
    format!("{number:016x}.new")
}

/// Runs the allocator thread. It keeps [`spare_segments`](crate::log::LogOptions::spare_segments)
/// ready, or one small spare until the log needs full-size segments.
pub(crate) fn run(shared: &Arc<Shared>, mut number: u64) {
    let mut state = shared.lock();
    while !state.closing && state.poison.is_none() {
        if !shared.lacks_spare(&state) {
            state.allocation_failed = false;
            shared.publish_full(&state);
            state = wait_until_needed(shared, state);
        } else if is_at_limit(shared, &state) {
            state = wait_for_space(shared, state);
        } else {
            let size = shared.spare_bytes(&state);
            let needs_larger_segment = state.needs_larger_segment;
            drop(state);

            let should_stop = pace(shared);
            let allocation = check_disk_space(shared, size, needs_larger_segment)
                .and_then(|()| create_spare(&shared.dir, number, size, should_stop));

            state = shared.lock();
            match allocation {
                Ok(spare) => {
                    state.free.push(spare);
                    shared.add_free_bytes(size.into());
                    number += 1;
                    shared.publish_spare_count(&state);
                    shared.publish_full(&state);
                    shared.work.notify_all();
                }
                Err(fault) => {
                    if !state.allocation_failed {
                        tracing::warn!(%fault, "cannot allocate a log segment; retrying");
                    }
                    state = wait_for_space(shared, state);
                }
            }
        }
    }
}

/// Returns the callback that runs before each chunk of zeros. It either pauses, or returns true to
/// skip the remaining chunks.
fn pace(shared: &Shared) -> impl FnMut() -> bool {
    let bytes_written = || shared.metrics.bytes_written.load(Relaxed);
    let bytes_at_start = bytes_written();
    let started_at = Instant::now();
    let mut resumed_at = started_at;
    move || {
        let is_urgent = |state: &State| state.closing || shared.missing_bytes(state) > 0;
        let is_awaited = shared.writer_waits.load(Relaxed) || is_urgent(&shared.lock());
        let pause = pacing::pause(
            bytes_written() - bytes_at_start,
            started_at.elapsed(),
            resumed_at.elapsed(),
        );
        match pause {
            Some(pause) if !is_awaited => std::thread::sleep(pause),
            _ => return true,
        }
        resumed_at = Instant::now();
        false
    }
}

impl Shared {
    /// Returns the size for new spare segments.
    pub(crate) fn spare_bytes(&self, state: &State) -> u32 {
        if state.uses_full_size {
            self.options.segment_bytes
        } else {
            self.options.first_bytes()
        }
    }

    /// Returns whether another spare segment should be allocated.
    pub(crate) fn lacks_spare(&self, state: &State) -> bool {
        let size = self.spare_bytes(state);
        let matching_spares = state.free.iter().filter(|spare| spare.size == size);
        matching_spares.count() < self.spares_wanted(state) || self.missing_bytes(state) > 0
    }

    /// Frees disk space before the writer retries a write that failed for lack of it. That happens
    /// only on copy-on-write file systems, where a spare reserves no blocks for its own
    /// overwriting. So this deletes a spare. If there is none, it waits for space to be freed
    /// elsewhere.
    ///
    /// # Errors
    /// The log is closing.
    pub(crate) fn make_space(&self, fault: &IoFault) -> Result<(), LogError> {
        let mut state = self.lock();
        if let Some(Spare { path, .. }) = state.take_smallest(0) {
            state.allocation_failed = true;
            self.publish_full(&state);
            self.publish_spare_count(&state);
            drop(state);
            tracing::warn!(%fault, "the disk is full; removing a spare log segment");
            self.delete_spare(&path);
            return Ok(());
        }

        drop(state);
        tracing::warn!(%fault, "the disk is full; log writes are blocked");
        let mut state = self.lock();
        state.write_blocked = true;
        self.publish_full(&state);
        (state, _) = self
            .work
            .wait_timeout(state, self.options.full_retry)
            .expect(POISONED);
        state.write_blocked = false;
        self.publish_full(&state);
        if state.closing {
            return Err(LogError::Closed);
        }
        Ok(())
    }

    /// Deletes the smallest spare, unless acks or a reservation may need it.
    pub(crate) fn release_spare(&self) {
        let mut state = self.lock();
        if state.free.len() <= RESERVE_SEGMENTS || !self.has_surplus(&state) {
            return;
        }
        let Some(Spare { path, size }) = state.take_smallest(0) else {
            return;
        };
        self.add_free_bytes(-i64::from(size));
        self.publish_spare_count(&state);
        drop(state);
        self.delete_spare(&path);
    }

    fn delete_spare(&self, path: &Path) {
        if let Err(error) = disk::remove_file(path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a spare segment");
        }
        self.spares.notify_all();
    }

    /// Returns the target number of spare segments.
    fn spares_wanted(&self, state: &State) -> usize {
        if state.uses_full_size {
            self.options.spare_segments
        } else {
            1
        }
    }
}

/// Waits until a spare is taken. After `idle_after` without that, deletes the surplus spares that a
/// burst left behind.
fn wait_until_needed<'a>(
    shared: &'a Shared,
    state: MutexGuard<'a, State>,
) -> MutexGuard<'a, State> {
    let target_count = shared.spares_wanted(&state);
    if state.free.len() <= target_count || !shared.has_surplus(&state) {
        return shared.wait(&shared.spares, state);
    }
    let waited = shared.spares.wait_timeout(state, shared.options.idle_after);
    let (mut state, waited) = waited.expect(POISONED);
    while waited.timed_out() && state.free.len() > target_count && shared.has_surplus(&state) {
        if let Some(Spare { path, .. }) = state.take_smallest(0)
            && let Err(error) = disk::remove_file(&path)
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove an unused segment");
        }
    }
    shared.publish_spare_count(&state);
    state
}

/// Checks that allocating `size` bytes leaves the disk reserve free. The tables need that space,
/// and nothing can be acked without them.
///
/// The check is skipped if the writer `needs_larger_segment` for its next record. A log without any
/// spare may allocate one from the reserve: recycling needs two segments, and must continue while
/// consumers free what other groups deliver.
pub(crate) fn check_disk_space(
    shared: &Shared,
    size: u32,
    needs_larger_segment: bool,
) -> Result<(), IoFault> {
    let reserve = shared.options.disk_reserve_bytes;
    if reserve == 0 || needs_larger_segment {
        return Ok(());
    }
    let stat =
        disk::statvfs(&shared.dir).map_err(IoFault::at("check free space in", &shared.dir))?;
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    let has_spare = !shared.lock().free.is_empty();
    let needed_bytes = reserve + if has_spare { u64::from(size) } else { 0 };
    if free >= needed_bytes {
        return Ok(());
    }
    let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
    Err(IoFault::at("keep the disk reserve in", &shared.dir)(full))
}

fn is_at_limit(shared: &Shared, state: &State) -> bool {
    let file_count = state.segments.len() + state.free.len() + state.in_transition;
    let limit = shared.options.segments_max;
    limit.is_some_and(|limit| file_count >= limit)
}

/// Reports the disk as full, and waits until the next retry or until a segment is recycled.
fn wait_for_space<'a>(shared: &Shared, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
    state.allocation_failed = true;
    shared.publish_full(&state);
    let waited = shared.spares.wait_timeout(state, shared.options.full_retry);
    waited.expect(POISONED).0
}

/// Creates one spare segment. `should_stop` ends the zeroing early.
pub(crate) fn create_spare(
    dir: &Path,
    number: u64,
    size: u32,
    should_stop: impl FnMut() -> bool,
) -> Result<Spare, IoFault> {
    let temporary = dir.join(temporary_name(number));
    let free = dir.join(free_name(number));
    create_zeroed(&temporary, size, should_stop)?;
    disk::rename(&temporary, &free).map_err(IoFault::at("rename", &temporary))?;
    Ok(Spare { path: free, size })
}

//! Spare segments that are set aside for a *copy*, the transfer of a topic or queue to another
//! group, so that the transfer can finish when the disk fills.
//!
//! Reservations are in memory only. Their segments outlast a restart, and
//! [`Log::reserve_surplus`] claims them again.

use std::sync::atomic::Ordering::Relaxed;

use millrace_model::Fault;

use crate::log::shared::Shared;
use crate::log::state::State;
use crate::log::{GroupLog, Log};

/// The result of a request for space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reservation {
    /// The segments exist.
    Ready,
    /// The segments are still being allocated. The caller should retry.
    Pending,
    /// The disk lacks the space, and nothing is reserved.
    Refused,
}

impl Log {
    /// Reserves `bytes` for the copy `id`, replacing its earlier reservation.
    ///
    /// # Errors
    /// The disk cannot be queried.
    pub fn reserve(&self, id: u64, bytes: u64) -> Result<Reservation, Fault> {
        let shared = self.shared();
        let disk = self.disk()?;
        let options = &shared.options;

        let mut state = shared.lock();
        state.reservations.insert(id, bytes);
        let missing_bytes = shared.missing_bytes(&state);
        let unallocated_bytes = disk.free.saturating_sub(shared.space().free_bytes);
        let needed_bytes =
            missing_bytes + u64::from(options.segment_bytes) + options.disk_reserve_bytes;

        let reservation = if missing_bytes == 0 {
            Reservation::Ready
        } else if state.allocation_failed || unallocated_bytes < needed_bytes {
            state.reservations.remove(&id);
            Reservation::Refused
        } else {
            // Switch to full-size spares if one small spare cannot cover the reservations.
            state.uses_full_size |= shared.bytes_to_keep(&state) > options.first_bytes().into();
            Reservation::Pending
        };
        shared.publish_reserved(&state);
        Ok(reservation)
    }

    /// Reserves all unclaimed spare segments for the copy `id`, unless it already has a
    /// reservation.
    pub fn reserve_surplus(&self, id: u64) {
        let shared = self.shared();
        let mut state = shared.lock();
        let claimed_bytes = state.reserved_bytes() + shared.options.settlement_bytes();
        let surplus = state.ready_bytes().saturating_sub(claimed_bytes);
        state.reservations.entry(id).or_insert(surplus);
        shared.publish_reserved(&state);
    }

    /// Releases the reservations for which `keep` returns false.
    pub fn retain_reservations(&self, keep: impl Fn(u64) -> bool) {
        let mut state = self.shared().lock();
        if !state.reservations.is_empty() {
            state.reservations.retain(|id, _| keep(*id));
            self.shared().publish_reserved(&state);
        }
    }
}

impl GroupLog {
    /// Deducts `bytes`, which the copy `id` has written, from its reservation.
    pub fn use_reservation(&self, id: u64, bytes: u64) {
        let mut state = self.shared.lock();
        if let Some(remaining_bytes) = state.reservations.get_mut(&id) {
            *remaining_bytes = remaining_bytes.saturating_sub(bytes);
            self.shared.publish_reserved(&state);
        }
    }
}

impl Shared {
    /// Returns the bytes of spare segments that the reservations need.
    pub(crate) fn bytes_to_keep(&self, state: &State) -> u64 {
        if state.reservations.is_empty() {
            return 0;
        }
        state.reserved_bytes() + self.options.settlement_bytes()
    }

    /// Returns the bytes of spare segments that must still be allocated for the reservations.
    pub(crate) fn missing_bytes(&self, state: &State) -> u64 {
        self.bytes_to_keep(state)
            .saturating_sub(state.ready_bytes())
    }

    /// Returns whether the reservations would still be covered without the smallest spare segment.
    pub(crate) fn has_surplus(&self, state: &State) -> bool {
        let smallest = state.free.iter().map(|spare| u64::from(spare.size)).min();
        smallest.is_some_and(|smallest| state.ready_bytes() - smallest >= self.bytes_to_keep(state))
    }

    fn publish_reserved(&self, state: &State) {
        self.reserved_bytes.store(state.reserved_bytes(), Relaxed);
        self.publish_full(state);
        self.spares.notify_all();
    }
}

impl State {
    fn reserved_bytes(&self) -> u64 {
        self.reservations.values().sum()
    }

    /// Returns the total size of the spare segments.
    pub(crate) fn ready_bytes(&self) -> u64 {
        self.free.iter().map(|spare| u64::from(spare.size)).sum()
    }
}

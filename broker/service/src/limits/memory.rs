//! The memory budget for responses that clients have not read yet.
//!
//! A response stays in memory until its client has read it. Memory for a large one is reserved
//! before its events are read, and released when the last byte is in the socket. So many clients
//! that request much and read nothing cost a fixed amount.

pub(crate) mod admission;
pub(crate) mod shares;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::{PayloadRef, limit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::ServiceError;
use shares::{Holder, Share, Shares};

/// Room is counted in units of so many bytes, since a semaphore counts to 2^32 only.
const UNIT_BYTES: usize = 1024;

/// How long an answer waits for room. A lease runs on meanwhile.
const BUDGET_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why a request waits in vain for the room of its answer.
const RESPONSES_FULL: &str = "too many response bytes are waiting for slow clients: retry later";

/// Room for the bytes of answers. Copies share the room.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    units: Arc<Semaphore>,
    units_max: u32,
    shares: Arc<Shares>,
}

/// Room that was taken, given back when it is dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    _units: OwnedSemaphorePermit,
    share: Option<Share>,
}

/// The text of an answer with its room.
struct ChargedBody<T> {
    text: T,
    _charge: MemoryReservation,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for ChargedBody<T> {
    fn as_ref(&self) -> &[u8] {
        self.text.as_ref()
    }
}

impl MemoryBudget {
    /// Room for so many bytes.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        let units_max = units(bytes);
        Self {
            units: Arc::new(Semaphore::new(units_max as usize)),
            units_max,
            shares: Shares::new(bytes),
        }
    }

    /// Which queue holds how much.
    pub(crate) fn shares(&self) -> &Arc<Shares> {
        &self.shares
    }

    /// Takes memory within the part of the budget that `holder` may have, and waits a while for it.
    /// What a socket buffer can take whole is not counted against that part.
    ///
    /// # Errors
    /// `overloaded` when there is none in time.
    pub async fn take(
        &self,
        holder: Holder,
        bytes: usize,
    ) -> Result<MemoryReservation, ServiceError> {
        if bytes as u64 <= limit::RECEIVE_ALONG_BYTES_MAX {
            return self.take_units(bytes).await;
        }
        let taking = async {
            let share = self.shares.take(holder, bytes).await;
            self.take_shared(share, bytes).await
        };
        // Boxed, to keep the future of a long poll small.
        let taken = Box::pin(tokio::time::timeout(BUDGET_WAIT_MAX, taking)).await;
        taken.unwrap_or(Err(ServiceError::Overloaded(RESPONSES_FULL)))
    }

    /// Fails if no room is free. Called before doing work whose answer would find no room.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn check(&self) -> Result<(), ServiceError> {
        match self.units.available_permits() {
            0 => Err(ServiceError::Overloaded(RESPONSES_FULL)),
            _ => Ok(()),
        }
    }

    /// As [`Self::take`], but without waiting.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn try_take(
        &self,
        holder: Holder,
        bytes: usize,
    ) -> Result<MemoryReservation, ServiceError> {
        let mut share = self.shares.open(holder);
        if bytes as u64 > limit::RECEIVE_ALONG_BYTES_MAX && !share.try_grow(bytes) {
            return Err(ServiceError::Overloaded(RESPONSES_FULL));
        }
        Ok(self.try_take_units(bytes)?.with(share))
    }

    /// Takes the memory for a share that was granted already.
    pub(crate) async fn take_shared(
        &self,
        share: Share,
        bytes: usize,
    ) -> Result<MemoryReservation, ServiceError> {
        Ok(self.take_units(bytes).await?.with(share))
    }

    /// More than the whole budget takes all of it.
    async fn take_units(&self, bytes: usize) -> Result<MemoryReservation, ServiceError> {
        if let Ok(reservation) = self.try_take_units(bytes) {
            return Ok(reservation);
        }
        let units = Arc::clone(&self.units).acquire_many_owned(units(bytes).min(self.units_max));
        let taken = tokio::time::timeout(BUDGET_WAIT_MAX, units).await;
        let permit = taken.map_err(|_| ServiceError::Overloaded(RESPONSES_FULL))?;
        Ok(MemoryReservation::new(
            permit.expect("the semaphore is never closed"),
        ))
    }

    fn try_take_units(&self, bytes: usize) -> Result<MemoryReservation, ServiceError> {
        let units = units(bytes).min(self.units_max);
        let taken = Arc::clone(&self.units).try_acquire_many_owned(units);
        let units = taken.map_err(|_| ServiceError::Overloaded(RESPONSES_FULL))?;
        Ok(MemoryReservation::new(units))
    }
}

fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

impl MemoryReservation {
    fn new(units: OwnedSemaphorePermit) -> Self {
        Self {
            _units: units,
            share: None,
        }
    }

    /// The same charge, which also holds a queue's share until it is dropped.
    fn with(mut self, share: Share) -> Self {
        self.share = Some(share);
        self
    }

    /// `text`, which keeps its room as long as it is in memory.
    pub fn hold(self, text: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(ChargedBody {
            text,
            _charge: self,
        })
    }
}

/// A part of a list of events, with the room that it takes.
#[derive(Debug)]
pub struct ReservedPage<T> {
    /// The items in order, each with its stored event.
    pub items: Vec<(T, Bytes)>,
    /// The last sequence, if there may be more behind it.
    pub next: Option<u64>,
    /// About how many bytes the answer has.
    pub bytes: usize,
    /// The room for them.
    pub charge: MemoryReservation,
}

/// Estimate of the memory that an answer takes: the events at `places`, and the fields around them.
pub(crate) fn response_bytes(places: impl Iterator<Item = PayloadRef>) -> usize {
    /// Bytes of one item beside its event: names, receipt and times.
    const FRAME_BYTES: usize = 512;
    let bytes = places.map(|place| place.len as usize + FRAME_BYTES);
    bytes.sum::<usize>() + FRAME_BYTES
}

/// Cuts a list where its events pass [`limit::RECEIVE_BYTES_MAX`], but always keeps the first item.
/// Returns whether the limit was passed.
pub(crate) fn truncate_to_response_limit<T>(
    items: &mut Vec<T>,
    place: impl Fn(&T) -> PayloadRef,
) -> bool {
    let mut bytes = 0;
    let mut fits = |item: &T| {
        bytes += u64::from(place(item).len);
        bytes <= limit::RECEIVE_BYTES_MAX
    };
    let fitting = items.iter().take_while(|item| fits(item)).count();
    let is_cut = fitting < items.len();
    items.truncate(fitting.max(1));
    is_cut
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_responses_memory_is_released_with_its_body() {
        let budget = MemoryBudget::new(10 * UNIT_BYTES);
        let holder = Holder::account(millrace_model::Account::DEFAULT);
        let all = budget
            .take(holder, 99 * UNIT_BYTES)
            .await
            .expect("all of it");
        let text = all.hold("x");
        assert_eq!(&text[..], b"x");
        assert!(budget.check().is_err() && budget.try_take(holder, 1).is_err());
        let waits = budget.take(holder, 1);
        assert_eq!(waits.await.expect_err("no room").code(), "overloaded");
        let (reservation, ()) = tokio::join!(budget.take(holder, 1), async { drop(text) });
        reservation.expect("room again");
        budget.check().expect("room again");
    }
}

//! [`SlowLane`]: keeps long-running plugins from taking every core.

use std::sync::Arc;
use std::time::Duration;

use millrace_lane::{Tenant, Turn, Turns};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// A call that has used up its first slice continues only in the slow lane, one slice at a time.
/// The lane has half of the machine's cores. Calls start there if their subscription uses much fuel
/// ([`crate::observe::fuel_account::FuelAccount`]), so only short calls of light plugins avoid it.
/// Accounts get equal shares of the lane, and so do the subscriptions of an account.
#[derive(Clone)]
pub(crate) struct SlowLane(Turns);

/// The place of one call in the lane, if it has one.
#[derive(Clone, Default)]
pub(crate) struct Place(Arc<Mutex<Option<SlowPermit>>>);

/// The right to a place.
pub(crate) type Permit = Turn;

/// A place that was taken.
struct SlowPermit {
    _permit: Permit,
    /// Processor time of the call's thread when it took the place.
    since: Duration,
}

impl SlowLane {
    /// A lane for half of the machine's cores, at least one.
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let width = (cores / 2).max(1);
        Self(Turns::new(width, width))
    }

    /// Yields the worker thread, then waits for a place.
    pub(crate) async fn take(self, tenant: Tenant, place: Place) {
        tokio::task::yield_now().await;
        place.take(self.permit(tenant).await);
    }

    /// Waits for a place.
    pub(crate) async fn permit(&self, tenant: Tenant) -> Permit {
        self.0.take(tenant).await
    }
}

impl Place {
    /// Takes the place, and starts to measure processor time.
    pub(crate) fn take(&self, permit: Permit) {
        self.set(Some(SlowPermit {
            _permit: permit,
            since: thread_time(),
        }));
    }

    /// Leaves the lane. Returns the processor time that the call used there, if it had a place.
    pub(crate) fn leave(&self) -> Option<Duration> {
        let since = self.set(None)?.since;
        Some(thread_time().saturating_sub(since))
    }

    fn set(&self, taken: Option<SlowPermit>) -> Option<SlowPermit> {
        let mut place = self.0.lock();
        std::mem::replace(&mut *place, taken)
    }
}

/// The processor time of this thread so far.
pub(crate) fn thread_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

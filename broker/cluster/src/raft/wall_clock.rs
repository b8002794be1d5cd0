//! This node's wall clock, with the second opinion that the polls of the other nodes give.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_model::admin::health::ClockVerdict;
use millrace_model::{GroupId, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::platform;

/// The wall clock of a node, and what is known about its error.
#[derive(Debug, Default)]
pub(crate) struct WallClock {
    /// Whether a majority agrees with this clock. Every request reads it, so it has no lock.
    is_confirmed: AtomicBool,
    opinion: Mutex<Opinion>,
}

/// What the last poll has shown.
#[derive(Debug, Default)]
pub(crate) struct Opinion {
    pub(crate) verdict: ClockVerdict,
    /// The time of day on which a majority agrees.
    pub(crate) agreed: Option<RunningTime>,
    /// The latest time that any other replica keeps for each group.
    pub(crate) kept: BTreeMap<GroupId, RunningTime>,
    /// A time that has certainly been reached, for a group that must start without a majority.
    pub(crate) reached: Timestamp,
}

/// A time that advances with the monotonic clock, so a step of the wall clock does not move it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningTime {
    time: Timestamp,
    read_at: Instant,
}

impl RunningTime {
    pub(crate) fn starting_at(time: Timestamp) -> Self {
        let read_at = Instant::now();
        Self { time, read_at }
    }

    fn now(self) -> Timestamp {
        let elapsed_ms = u64::try_from(self.read_at.elapsed().as_millis()).unwrap_or(0);
        self.time.plus_ms(elapsed_ms)
    }
}

impl WallClock {
    /// Replaces what earlier polls have shown.
    pub(crate) fn set(&self, opinion: Opinion) {
        let is_confirmed = opinion.verdict == ClockVerdict::Confirmed;
        *self.opinion.lock() = opinion;
        self.is_confirmed.store(is_confirmed, Ordering::Relaxed);
    }

    pub(crate) fn verdict(&self) -> ClockVerdict {
        self.opinion.lock().verdict
    }

    /// The time of day on which a majority agrees, if there is one. It may jump.
    pub(crate) fn agreed(&self) -> Option<Timestamp> {
        if self.is_confirmed.load(Ordering::Relaxed) {
            return Some(Timestamp(platform::time_of_day_ms()));
        }
        self.opinion.lock().agreed.map(RunningTime::now)
    }

    /// The majority's time of day, or else this machine's.
    pub(crate) fn now(&self) -> Timestamp {
        self.agreed()
            .unwrap_or_else(|| Timestamp(platform::time_of_day_ms()))
    }

    /// The time of `group` on the other running replicas.
    pub(super) fn kept(&self, group: GroupId) -> Option<Timestamp> {
        Some(self.opinion.lock().kept.get(&group)?.now())
    }

    /// See [`Opinion::reached`].
    pub(super) fn reached(&self) -> Timestamp {
        self.opinion.lock().reached
    }
}

//! The time of a group, as its leader proposes it.
//!
//! Leases, delays, retention and deduplication windows expire by this time, so it must neither jump
//! nor stop. It advances with the monotonic clock, and slews toward the majority's wall clock by at
//! most one part in [`SLEW`]. So a wall clock that jumps or drifts ends a 30 s lease at most 0.6 s
//! early. If the previous leader's clock was ahead, time continues from the group's last timestamp.
//!
//! The one jump is at the start of a replica, and it needs a second opinion: the time that running
//! replicas keep, or else the wall clock of a majority. Without either, the time continues from the
//! group's last entry.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::health::GroupTime;
use millrace_model::admin::time_sync::{SLEW, offset_ms};
use millrace_model::{GroupId, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::apply::View;
use crate::raft::wall_clock::WallClock;

const NANOS_A_MS: i128 = 1_000_000;

/// How long a leader waits for a second opinion: a few polls.
const OPINION_MAX: Duration = Duration::from_secs(3);
const OPINION_INTERVAL: Duration = Duration::from_millis(20);

/// A report from another replica is up to a few polls old, so a wall clock this close is better.
const REPORT_ERROR_MS: u64 = 5_000;

/// The clock of one group of this node.
pub(crate) struct Clock {
    group: GroupId,
    /// `None` until the clock has started.
    hand: Mutex<Option<ClockReading>>,
    view: Arc<View>,
    wall: Arc<WallClock>,
    /// Replaces the wall clock with one to which this clock jumps forward.
    floor: Option<fn() -> Timestamp>,
}

/// The last reading of a clock, and when it was taken.
#[derive(Debug)]
struct ClockReading {
    /// Nanoseconds since 1970.
    shows: i128,
    looked_at: Instant,
}

impl Clock {
    /// Creates a clock that starts once it has a second opinion.
    pub(crate) fn new(
        group: GroupId,
        view: Arc<View>,
        wall: Arc<WallClock>,
        floor: Option<fn() -> Timestamp>,
    ) -> Self {
        Self {
            group,
            hand: Mutex::default(),
            view,
            wall,
            floor,
        }
    }

    /// The group's current time, never earlier than that of the last locally applied entry. `None`
    /// if the clock cannot start yet.
    pub(crate) fn read(&self) -> Option<Timestamp> {
        let applied = self.applied();
        let earliest = self.floor.map_or(applied, |floor| applied.max(floor()));

        let mut hand = self.hand.lock();
        if hand.is_none() {
            *hand = self.start_time().map(ClockReading::new);
        }
        Some(
            hand.as_mut()?
                .turn(self.wall.agreed(), earliest, Instant::now()),
        )
    }

    /// The same for a reader that cannot wait: until the start, the time of the last entry.
    pub(crate) fn now(&self) -> Timestamp {
        self.read().unwrap_or_else(|| self.applied())
    }

    /// The time for a new entry. Starts the clock, with or without a second opinion: an entry from
    /// before the start would age by the whole jump.
    pub(crate) async fn started(&self) -> Timestamp {
        let mut deadline = None;
        loop {
            if let Some(now) = self.read() {
                return now;
            }
            if Instant::now() < *deadline.get_or_insert_with(|| Instant::now() + OPINION_MAX) {
                tokio::time::sleep(OPINION_INTERVAL).await;
                continue;
            }

            tracing::warn!(
                group = %self.group,
                "no majority agrees on the time: continuing from the last entry"
            );
            let reached = self.view.sync.lock().to_group(self.wall.reached());
            let mut hand = self.hand.lock();
            hand.get_or_insert_with(|| ClockReading::new(reached));
        }
    }

    /// The group's time and its offsets, once the clock has started.
    pub(crate) fn report(&self) -> Option<GroupTime> {
        let now = self.read()?;
        let real = self.floor.map_or_else(|| self.wall.now(), |floor| floor());
        let expected = self.view.sync.lock().to_group(real);
        Some(GroupTime {
            now,
            offset_ms: offset_ms(now, real),
            unsynced_ms: offset_ms(now, expected),
        })
    }

    fn applied(&self) -> Timestamp {
        Timestamp(self.view.at.load(Ordering::Relaxed))
    }

    /// Running replicas come first, because a corrected wall clock must not make the time jump.
    fn start_time(&self) -> Option<Timestamp> {
        let sync = *self.view.sync.lock();
        let by_wall = self.wall.agreed().map(|real| sync.to_group(real));
        let Some(kept) = self.wall.kept(self.group) else {
            return by_wall;
        };
        let close = by_wall.filter(|time| time.0.abs_diff(kept.0) <= REPORT_ERROR_MS);
        close.or(Some(kept))
    }
}

impl ClockReading {
    fn new(time: Timestamp) -> Self {
        Self {
            shows: nanos(time),
            looked_at: Instant::now(),
        }
    }

    fn turn(&mut self, wall: Option<Timestamp>, group: Timestamp, now: Instant) -> Timestamp {
        let elapsed = now.saturating_duration_since(self.looked_at).as_nanos();
        let elapsed = i128::try_from(elapsed).unwrap_or(0);
        self.looked_at = now;
        self.shows += elapsed;
        if let Some(wall) = wall {
            let most = elapsed / i128::from(SLEW);
            self.shows += (nanos(wall) - self.shows).clamp(-most, most);
        }
        self.shows = self.shows.max(nanos(group));
        Timestamp(u64::try_from(self.shows / NANOS_A_MS).unwrap_or(0))
    }
}

fn nanos(time: Timestamp) -> i128 {
    i128::from(time.0) * NANOS_A_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp(1_800_000_000_000);
    const HOUR_MS: u64 = 3_600_000;

    /// Reads the clock after 10 s, in ms since the start. It advances in steps of 100 ms, and
    /// `time_of_day` maps the elapsed ms to the wall-clock time.
    fn after_ten_seconds(group: Timestamp, time_of_day: impl Fn(u64) -> u64) -> u64 {
        let began = Instant::now();
        let mut hand = ClockReading {
            shows: nanos(START),
            looked_at: began,
        };
        let mut last = START;
        for ms in (0..=10_000).step_by(100) {
            let wall = Timestamp(time_of_day(ms));
            let shown = hand.turn(Some(wall), group, began + Duration::from_millis(ms));
            assert!(shown >= last, "time does not go back");
            last = shown;
        }
        last.since(START)
    }

    #[test]
    fn it_goes_with_the_time_of_day() {
        assert_eq!(after_ten_seconds(START, |ms| START.0 + ms), 10_000);
    }

    #[test]
    fn a_jump_of_an_hour_moves_it_by_a_fiftieth() {
        let forward = after_ten_seconds(START, |ms| START.0 + HOUR_MS + ms);
        assert_eq!(forward, 10_200);
        let back = after_ten_seconds(START, |ms| START.0 - HOUR_MS + ms);
        assert_eq!(back, 9_800);
    }

    #[test]
    fn a_clock_that_is_fast_or_stands_still_moves_it_by_a_fiftieth() {
        assert!(after_ten_seconds(START, |ms| START.0 + 10 * ms) <= 10_200);
        assert!(after_ten_seconds(START, |_| START.0) >= 9_800);
    }

    #[test]
    fn a_group_that_is_ahead_does_not_stand_still() {
        let ahead = START.plus_ms(HOUR_MS);
        let shown = after_ten_seconds(ahead, |ms| START.0 + ms);
        assert_eq!(shown, HOUR_MS + 9_800);
    }

    #[test]
    fn a_small_difference_is_made_good() {
        assert_eq!(after_ten_seconds(START, |ms| START.0 + 150 + ms), 10_150);
    }
}

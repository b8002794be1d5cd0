//! The time of a group, as its leader proposes it.
//!
//! Leases, delays, retention and deduplication windows expire by this time, so it must neither jump
//! nor stop. It starts at the wall-clock time, advances with the monotonic clock, and slews toward
//! the wall clock by at most one part in [`SLEW`]. So a wall clock that jumps or drifts ends a 30 s
//! lease at most 0.6 s early. If the previous leader's clock was ahead, time continues from the
//! group's last timestamp instead of waiting for the local clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use millrace_model::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::platform;
use crate::raft::apply::View;

/// The group's time deviates from the monotonic clock's rate by at most one part in this many.
const SLEW: i128 = 50;

const NANOS_A_MS: i128 = 1_000_000;

/// The clock of one group of this node.
pub(crate) struct Clock {
    hand: Mutex<ClockReading>,
    view: Arc<View>,
    /// Tells a time to which this clock jumps forward.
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
    /// Creates a clock that starts at the wall-clock time.
    pub(crate) fn new(view: Arc<View>, floor: Option<fn() -> Timestamp>) -> Self {
        let hand = ClockReading {
            shows: nanos(time_of_day()),
            looked_at: Instant::now(),
        };
        Self {
            hand: Mutex::new(hand),
            view,
            floor,
        }
    }

    /// The group's current time, never earlier than that of the last locally applied entry.
    pub(crate) fn now(&self) -> Timestamp {
        let group = Timestamp(self.view.at.load(Ordering::Relaxed));
        let earliest = self.floor.map_or(group, |floor| group.max(floor()));
        let mut hand = self.hand.lock();
        hand.turn(time_of_day(), earliest, Instant::now())
    }
}

impl ClockReading {
    fn turn(&mut self, time_of_day: Timestamp, group: Timestamp, now: Instant) -> Timestamp {
        let elapsed = now.saturating_duration_since(self.looked_at).as_nanos();
        let elapsed = i128::try_from(elapsed).unwrap_or(0);
        self.looked_at = now;
        self.shows += elapsed;
        let most = elapsed / SLEW;
        self.shows += (nanos(time_of_day) - self.shows).clamp(-most, most);
        self.shows = self.shows.max(nanos(group));
        Timestamp(u64::try_from(self.shows / NANOS_A_MS).unwrap_or(0))
    }
}

/// This machine's wall-clock time, which may jump.
fn time_of_day() -> Timestamp {
    Timestamp(platform::time_of_day_ms())
}

fn nanos(time: Timestamp) -> i128 {
    i128::from(time.0) * NANOS_A_MS
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
            let shown = hand.turn(wall, group, began + Duration::from_millis(ms));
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

//! [`Pace`]: a rate limiter that allows short bursts.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// By default, the unused rate of this much time may be spent in a burst.
const BURST: Duration = Duration::from_millis(100);

/// An optional limit of events per second.
#[derive(Debug)]
pub struct Pace {
    /// The time between two events.
    interval: Option<Duration>,
    /// The time up to which the rate is used up.
    next: Instant,
    /// How much unused time may be saved up for a burst.
    burst: Duration,
}

impl Pace {
    /// Creates a limit of `per_second` events; `None` is no limit.
    #[must_use]
    pub fn new(per_second: Option<f64>) -> Self {
        Self {
            interval: per_second.map(|rate| Duration::from_secs_f64(1.0 / rate.max(1.0 / 3_600.0))),
            next: Instant::now(),
            burst: BURST,
        }
    }

    /// Creates a limit of `per_second` events, with a burst of the same number.
    pub(crate) fn of_seconds(per_second: u32) -> Self {
        let now = Instant::now();
        let burst = Duration::from_secs(1);
        Self {
            next: now.checked_sub(burst).unwrap_or(now),
            burst,
            ..Self::new(Some(per_second.into()))
        }
    }

    /// Returns when the rate has accumulated one whole event.
    pub(crate) fn next(&self) -> Instant {
        self.next + self.interval.unwrap_or_default()
    }

    /// Waits until the earlier events are paid for, so that one more may pass in advance.
    pub async fn ready(&self) {
        if self.interval.is_some() {
            sleep_until(self.next).await;
        }
    }

    /// Returns how many events may pass now, which is at least one. Call it after [`Pace::ready`].
    #[must_use]
    pub fn allowance(&self) -> u32 {
        let Some(interval) = self.interval else {
            return u32::MAX;
        };
        let unused = self.next.elapsed().min(self.burst);
        let saved = unused.as_nanos() / interval.as_nanos().max(1);
        u32::try_from(saved).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// Counts events that have passed. If they exceed the allowance, the next ones wait longer.
    pub fn spend(&mut self, count: u32) {
        if let Some(interval) = self.interval {
            let now = Instant::now();
            let earliest = now.checked_sub(self.burst).unwrap_or(now);
            self.next = self.next.max(earliest) + interval * count;
        }
    }

    /// Undoes `spend` for events that did not pass after all.
    pub(crate) fn refund(&mut self, count: u32) {
        let unused = self.interval.unwrap_or_default() * count;
        self.next = self.next.checked_sub(unused).unwrap_or(self.next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_more_go_in_a_second_than_allowed() {
        let (began, mut pace, mut sent) = (Instant::now(), Pace::new(Some(50.0)), 0);
        while began.elapsed() < Duration::from_secs(10) {
            pace.ready().await;
            let now = pace.allowance().min(20);
            pace.spend(now);
            sent += now;
        }
        assert!((490..=510).contains(&sent), "{sent}");
        assert_eq!(Pace::new(None).allowance(), u32::MAX);
    }
}

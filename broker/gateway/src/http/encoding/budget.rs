//! The share of the CPU that compressing responses may take.
//!
//! Most HTTP clients accept gzip by default, even on fast networks, and compressing a message costs
//! about as much as leasing it. Clients on slow networks, which gain the most, transfer few bytes
//! and so stay within the budget.

use std::num::NonZero;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Compression may use `1 / CPU_SHARE_DIVISOR` of each core.
const CPU_SHARE_DIVISOR: u32 = 40;

/// A burst may spend the budget of this period in advance.
const BURST: Duration = Duration::from_secs(4);

pub(super) struct Budget {
    cores: u32,
    /// The time at which the budget will have covered all compression so far.
    paid_at: Mutex<Option<Instant>>,
}

impl Budget {
    pub(super) fn for_this_machine() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::new(u32::try_from(cores).unwrap_or(u32::MAX))
    }

    fn new(cores: u32) -> Self {
        let paid_at = Mutex::default();
        Self { cores, paid_at }
    }

    pub(super) fn is_spent(&self, now: Instant) -> bool {
        self.paid_at
            .lock()
            .is_some_and(|paid_at| paid_at > now + BURST)
    }

    pub(super) fn spend(&self, now: Instant, time: Duration) {
        // A long measurement means that the thread stalled. The cap keeps a stall from disabling
        // compression for long.
        let cost = (time * CPU_SHARE_DIVISOR / self.cores).min(BURST);
        let mut paid_at = self.paid_at.lock();
        *paid_at = Some(paid_at.map_or(now, |previous| previous.max(now)) + cost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(1);

    /// Offers `count` responses that cost `STEP` each, one per `period`. Returns how many are
    /// compressed.
    fn compressed(budget: &Budget, from: Instant, period: Duration, count: u32) -> usize {
        let times = (0..count).map(|at| from + period * at);
        let allowed = times.filter(|now| !budget.is_spent(*now));
        allowed.map(|now| budget.spend(now, STEP)).count()
    }

    #[test]
    fn constant_demand_gets_a_burst_and_then_its_share() {
        let (budget, start) = (Budget::new(2), Instant::now());
        // 200 ms of burst, and a twentieth of ten seconds.
        assert_eq!(compressed(&budget, start, STEP, 10_000), 700);
        let later = start + Duration::from_secs(60);
        assert_eq!(compressed(&budget, later, STEP * 20, 1_000), 1_000);
    }

    #[test]
    fn one_stall_does_not_spend_the_budget() {
        let (budget, now) = (Budget::new(2), Instant::now());
        budget.spend(now, Duration::from_secs(60));
        assert!(!budget.is_spent(now));
    }
}

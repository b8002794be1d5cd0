//! [`FuelAccount`]: counts and throttles the instructions that a subscription's plugins use.
//!
//! A plugin that uses many instructions runs in the slow lane, however short its calls are, so it
//! does not slow down light plugins. A subscription may also have a limit of its own.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Instructions a second that a plugin may use before its calls start in the slow lane: about a
/// quarter of one core.
const LIGHT_PER_SECOND: u64 = 1_000_000_000;

/// The fuel budgets of one subscription on this node.
#[derive(Debug)]
pub(crate) struct FuelAccount {
    books: Mutex<Balances>,
    /// Whether the subscription has a cursor, whose plans are throttled as a whole.
    pub(crate) has_cursor: bool,
}

#[derive(Debug)]
struct Balances {
    light: Allowance,
    /// The allowance from [`millrace_model::SubscriptionConfig::fuel_per_second`].
    limited: Option<Allowance>,
}

/// A token bucket of instructions: it refills at a steady rate and holds one second's worth at
/// most. Use beyond the balance becomes a debt.
#[derive(Debug)]
struct Allowance {
    per_second: f64,
    left: f64,
    at: Instant,
}

impl FuelAccount {
    /// An account with an optional limit in instructions per second.
    pub(crate) fn new(per_second: Option<u64>) -> Self {
        let now = Instant::now();
        let books = Mutex::new(Balances {
            light: Allowance::new(LIGHT_PER_SECOND, now),
            limited: per_second.map(|rate| Allowance::new(rate, now)),
        });
        Self {
            books,
            has_cursor: false,
        }
    }

    /// Charges the instructions that a call has used.
    pub(crate) fn charge(&self, fuel: u64) {
        let mut books = self.books.lock();
        let now = Instant::now();
        books.light.take(fuel, now);
        if let Some(limited) = &mut books.limited {
            limited.take(fuel, now);
        }
    }

    /// Whether the next call starts in the slow lane.
    pub(crate) fn is_heavy(&self) -> bool {
        !self.books.lock().light.debt(Instant::now()).is_zero()
    }

    /// Waits up to `wait_max` for the debt to be paid off. Returns whether it is.
    pub(crate) async fn settle(&self, wait_max: Duration) -> bool {
        let debt = self.debt();
        if debt.is_zero() || wait_max.is_zero() {
            return debt.is_zero();
        }
        tokio::time::sleep(debt.min(wait_max)).await;
        self.debt().is_zero()
    }

    /// The time until the subscription's debt is paid off.
    fn debt(&self) -> Duration {
        let mut books = self.books.lock();
        let limited = books.limited.as_mut();
        limited.map_or(Duration::ZERO, |limited| limited.debt(Instant::now()))
    }
}

impl Allowance {
    fn new(per_second: u64, at: Instant) -> Self {
        let per_second = per_second as f64;
        Self {
            per_second,
            left: per_second,
            at,
        }
    }

    fn take(&mut self, fuel: u64, now: Instant) {
        self.refill(now);
        self.left -= fuel as f64;
    }

    /// The time until the debt is paid off.
    fn debt(&mut self, now: Instant) -> Duration {
        self.refill(now);
        Duration::from_secs_f64((-self.left).max(0.0) / self.per_second)
    }

    fn refill(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        self.left = (self.left + passed * self.per_second).min(self.per_second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuel_beyond_the_allowance_is_owed() {
        let start = Instant::now();
        let mut allowance = Allowance::new(1_000, start);
        allowance.take(1_000, start);
        assert_eq!(allowance.debt(start), Duration::ZERO);
        allowance.take(500, start);
        assert_eq!(allowance.debt(start), Duration::from_millis(500));
        let later = start + Duration::from_millis(400);
        assert_eq!(allowance.debt(later).as_millis(), 100);
        let much_later = start + Duration::from_secs(60);
        allowance.take(1_100, much_later);
        assert_eq!(allowance.debt(much_later).as_millis(), 100);
    }

    #[test]
    fn an_account_without_a_limit_owes_nothing_but_can_be_heavy() {
        let account = FuelAccount::new(None);
        assert!(!account.is_heavy());
        account.charge(3 * LIGHT_PER_SECOND);
        assert!(account.is_heavy());
        assert_eq!(account.debt(), Duration::ZERO);
        let limited = FuelAccount::new(Some(1_000_000));
        limited.charge(3_000_000);
        assert!(!limited.is_heavy());
        assert!(limited.debt() > Duration::from_millis(1_900));
    }
}

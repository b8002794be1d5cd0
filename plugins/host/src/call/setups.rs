//! [`Setups`]: grants a new instance extra time and fuel for its first call.
//!
//! Many libraries build their tables at first use, which can take longer than a call may. Such a
//! call looks like an endless loop until it ends. So a plugin gets one extended call at a time, and
//! only rarely once such calls have failed. It can always repeat a setup that has been seen to end.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use millrace_model::router::PlanError;
use parking_lot::Mutex;

use crate::limits::Limits;
use crate::runtime::allowance::Allowance;
use crate::runtime::failure::Failure;

/// The number of consecutive failures after which the full allowance is rate-limited.
const FAILURES_MAX: u32 = 2;

/// The pause between further calls with the whole allowance.
const PAUSE: Duration = Duration::from_secs(10);

tokio::task_local! {
    /// The number of full allowances left for the current redrive step.
    static REDRIVE_GRANTS: Cell<u32>;
}

/// Runs one step of a redrive. It has a ration of its own, or a parked loop would always take the
/// allowance from the good events behind it.
pub(crate) fn in_redrive<F: Future>(step: F) -> impl Future<Output = F::Output> {
    REDRIVE_GRANTS.scope(Cell::new(FAILURES_MAX), step)
}

/// Marks a timeout without the whole allowance. A redrive leaves its event for the next step.
pub(crate) fn lacking(failure: Failure) -> Failure {
    Failure {
        is_shared: REDRIVE_GRANTS.try_with(|_| ()).is_ok(),
        ..failure.without_setup()
    }
}

fn redrive_grants() -> u32 {
    REDRIVE_GRANTS.try_with(Cell::get).unwrap_or(0)
}

/// The [`Setups`] that subscriptions share if they have the same plugin and configuration.
#[derive(Default)]
pub(crate) struct SharedSetups {
    by_key: Mutex<HashMap<(String, u64), Weak<Setups>>>,
    hasher: RandomState,
}

/// The setups of one plugin version with one configuration.
#[derive(Default)]
pub(crate) struct Setups {
    running: tokio::sync::Mutex<()>,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// Whether every call gets the whole allowance.
    is_unrationed: bool,
    /// Consecutive failed calls with the full allowance, including one that is still running.
    failures: u32,
    /// When the last of them began.
    tried_at: Option<Instant>,
    /// Twice what the most expensive setup has used.
    proven: Option<Allowance>,
}

/// The right to make one extended call.
pub(crate) struct Grant<'s> {
    /// Time and fuel added to the call's normal limits.
    pub(crate) extra: Allowance,
    whole: Allowance,
    record: &'s Mutex<Record>,
    _running: tokio::sync::MutexGuard<'s, ()>,
}

impl SharedSetups {
    /// `plugin` is `name@version`, with its account.
    pub(crate) fn of(&self, plugin: &str, config: &str) -> Arc<Setups> {
        let key = (plugin.to_owned(), self.hasher.hash_one(config));
        let mut by_key = self.by_key.lock();
        if let Some(setups) = by_key.get(&key).and_then(Weak::upgrade) {
            return setups;
        }

        if by_key.len() == by_key.capacity() {
            by_key.retain(|_, setups| setups.strong_count() > 0);
        }
        let setups = Arc::default();
        by_key.insert(key, Arc::downgrade(&setups));
        setups
    }
}

impl Setups {
    /// Grants the full allowance to every call, so that test cases do not affect each other.
    pub(crate) fn unrationed() -> Self {
        let setups = Self::default();
        setups.record.lock().is_unrationed = true;
        setups
    }

    /// Returns twice the cost of the slowest completed setup, or `None` if there was none.
    pub(crate) fn proven(&self) -> Option<Allowance> {
        self.record.lock().proven
    }

    /// Returns false if [`Self::grant`] would certainly refuse, so callers need not wait.
    pub(crate) fn may_grant(&self) -> bool {
        redrive_grants() > 0 || self.record.lock().may_grant(Instant::now())
    }

    /// Waits for the extended call that is running, and grants the next one if it may be made.
    ///
    /// # Errors
    /// [`PlanError::Overloaded`] when the wait is too long.
    pub(crate) async fn grant(&self, limits: &Limits) -> Result<Option<Grant<'_>>, PlanError> {
        let running = tokio::time::timeout(limits.memory_wait_max, self.running.lock()).await;
        let running = running.map_err(|_| PlanError::Overloaded)?;

        let whole = Allowance::of_setup(limits);
        let extra = match REDRIVE_GRANTS.try_with(Cell::get) {
            // However long a step takes, it leaves the shared ration to publishes.
            Ok(0) => self.proven(),
            Ok(left) => {
                REDRIVE_GRANTS.with(|grants| grants.set(left - 1));
                Some(whole)
            }
            Err(_) => self.record.lock().grant(whole, Instant::now()),
        };
        Ok(extra.map(|extra| Grant {
            extra,
            whole,
            record: &self.record,
            _running: running,
        }))
    }
}

impl Grant<'_> {
    /// Returns true for the full allowance. Only then is a timeout blamed on the event.
    pub(crate) fn is_whole(&self) -> bool {
        self.extra == self.whole
    }

    /// Releases the grant unused, because an initialized instance has handled the event.
    pub(crate) fn return_unused(self) {
        self.record.lock().failures = 0;
    }

    /// Records what the call has used, and its failure if it failed as a whole.
    pub(crate) fn end(self, used: Allowance, failure: Option<&Failure>) {
        if !failure.is_some_and(Failure::is_unending) {
            let proven = used.plus(used).at_most(self.whole);
            self.record.lock().prove(proven);
        }
    }
}

impl Record {
    fn may_grant(&self, now: Instant) -> bool {
        // The last of the first calls may still be running, and succeed.
        self.failures <= FAILURES_MAX || self.is_due(now) || self.proven.is_some()
    }

    fn grant(&mut self, whole: Allowance, now: Instant) -> Option<Allowance> {
        if self.failures >= FAILURES_MAX && !self.is_due(now) {
            return self.proven;
        }
        self.failures = self.failures.saturating_add(1);
        self.tried_at = Some(now);
        Some(whole)
    }

    fn prove(&mut self, allowance: Allowance) {
        self.failures = 0;
        self.proven = Some(allowance.at_least(self.proven.unwrap_or_default()));
    }

    /// Returns true if the rate limit permits another full allowance.
    fn is_due(&self, now: Instant) -> bool {
        self.is_unrationed || self.tried_at.is_none_or(|at| now - at >= PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowance(ms: u64) -> Allowance {
        Allowance {
            time: Duration::from_millis(ms),
            fuel: ms,
        }
    }

    #[test]
    fn endless_loops_get_the_setup_allowance_twice_and_then_once_per_pause() {
        let whole = allowance(1_000);
        let start = Instant::now();
        let mut record = Record::default();

        let grants = [(); 3].map(|()| record.grant(whole, start));
        assert_eq!(grants, [Some(whole), Some(whole), None]);

        let later = start + PAUSE;
        assert_eq!(record.grant(whole, later), Some(whole));
        assert!(!record.may_grant(later), "nobody waits for that call");
        assert_eq!(record.grant(whole, later), None);
    }

    #[test]
    fn only_the_same_plugin_with_the_same_configuration_shares_its_setups() {
        let shared = SharedSetups::default();
        let first = shared.of("p@1", "{}");

        let others = [("p@1", "{}"), ("p@2", "{}"), ("p@1", "[]")];
        let are_same =
            others.map(|(plugin, config)| Arc::ptr_eq(&first, &shared.of(plugin, config)));

        assert_eq!(are_same, [true, false, false]);
    }

    #[test]
    fn a_setup_that_has_ended_is_granted_between_endless_loops() {
        let whole = allowance(1_000);
        let now = Instant::now();
        let mut record = Record::default();
        record.prove(allowance(600));
        record.prove(allowance(200));

        let grants = [(); 4].map(|()| record.grant(whole, now));

        assert_eq!(grants[2..], [Some(allowance(600)); 2]);
        assert!(record.may_grant(now));
    }
}

//! [`MemoryBudget`]: the memory that all instances of a node may hold together.
//!
//! An instance never waits for memory while it holds some, so waiting cannot deadlock. If it needs
//! more than it can have at once, its call is stopped, and repeated in a new instance that has
//! reserved enough beforehand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_lane::{Tenant, Turns};
use millrace_model::Account;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::limits::Limits;

/// The kind of run that claims memory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Claim {
    /// The only run of its binding. The running instances of its account may hold three times what
    /// remains free, which is three quarters of the budget at most.
    First,
    /// One of several concurrent runs of its binding. It must leave as much free as its account
    /// holds, so that busy subscriptions do not crowd out the others of their account.
    Further,
}

/// The memory of running and idle instances. Idle ones are evicted when memory is needed.
pub(crate) struct MemoryBudget {
    bytes_max: usize,
    /// The minimum charge for an instance, so that the budget also divides the slots of the pool.
    instance_bytes_min: usize,
    wait_max: Duration,
    usage: Mutex<Usage>,
    /// Drops an idle instance, and returns whether there was one.
    evict: Box<dyn Fn() -> bool + Send + Sync>,
    /// The first waiter of each account has a turn.
    queue: Turns,
    released: Notify,
    waits: AtomicU64,
}

#[derive(Default)]
struct Usage {
    running: usize,
    idle: usize,
    /// `running` by account.
    accounts: BTreeMap<Account, usize>,
}

/// The memory of one instance, which is released on drop.
pub(crate) struct Lease {
    budget: Arc<MemoryBudget>,
    tenant: Tenant,
    bytes: usize,
    is_idle: bool,
}

impl MemoryBudget {
    pub(crate) fn new(limits: &Limits, evict: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        let bytes_max = limits.node_memory_bytes_max;
        let slots = limits.instances_max as usize;
        Self {
            bytes_max,
            instance_bytes_min: bytes_max.checked_div(slots).unwrap_or(0),
            wait_max: limits.memory_wait_max,
            usage: Mutex::default(),
            evict: Box::new(evict),
            queue: Turns::new(usize::MAX, 1),
            released: Notify::new(),
            waits: AtomicU64::new(0),
        }
    }

    /// Reserves memory for a new instance. Returns `None` on timeout.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        tenant: Tenant,
        bytes: usize,
        claim: Claim,
    ) -> Option<Lease> {
        let bytes = bytes.max(self.instance_bytes_min);
        if !self.take(tenant.account, bytes, claim) {
            self.waits.fetch_add(1, Ordering::Relaxed);
            let waiting = tokio::time::timeout(self.wait_max, self.wait(tenant, bytes, claim));
            Box::pin(waiting).await.ok()?;
        }
        Some(Lease {
            budget: Arc::clone(self),
            tenant,
            bytes,
            is_idle: false,
        })
    }

    /// The bytes of running and of idle instances.
    pub(crate) fn held(&self) -> (usize, usize) {
        let usage = self.usage.lock();
        (usage.running, usage.idle)
    }

    /// The number of times that an instance had to wait for memory.
    pub(crate) fn waits(&self) -> u64 {
        self.waits.load(Ordering::Relaxed)
    }

    async fn wait(&self, tenant: Tenant, bytes: usize, claim: Claim) {
        // A further run needs more free memory, and must not hold up the first runs behind it.
        let _turn = match claim {
            Claim::First => Some(self.queue.take(tenant).await),
            Claim::Further => None,
        };
        loop {
            // Created before the check, so that no release is missed.
            let released = self.released.notified();
            if self.take(tenant.account, bytes, claim) {
                return;
            }
            released.await;
        }
    }

    /// Takes memory that is free or idle, within the account's share.
    fn take(&self, account: Account, bytes: usize, claim: Claim) -> bool {
        loop {
            let mut usage = self.usage.lock();
            if !self.allows(&usage, account, bytes, claim) {
                return false;
            }
            if usage.running + usage.idle + bytes <= self.bytes_max {
                usage.add(account, bytes);
                return true;
            }
            drop(usage);
            if !(self.evict)() {
                return false;
            }
        }
    }

    fn allows(&self, usage: &Usage, account: Account, bytes: usize, claim: Claim) -> bool {
        let Some(free) = self.bytes_max.checked_sub(usage.running + bytes) else {
            return false;
        };
        let times_free = match claim {
            Claim::First => 3,
            Claim::Further => 1,
        };
        let held = usage.accounts.get(&account).copied().unwrap_or(0);
        held == 0 || held + bytes <= free.saturating_mul(times_free)
    }
}

impl Usage {
    fn add(&mut self, account: Account, bytes: usize) {
        self.running += bytes;
        *self.accounts.entry(account).or_default() += bytes;
    }

    fn remove(&mut self, account: Account, bytes: usize) {
        self.running -= bytes;
        let held = self.accounts.entry(account).or_default();
        *held -= bytes;
        if *held == 0 {
            self.accounts.remove(&account);
        }
    }
}

impl Lease {
    /// The tenant that the instance runs for.
    pub(crate) fn tenant(&self) -> Tenant {
        self.tenant
    }

    /// Grows the lease to `bytes` in total without waiting. Returns whether it succeeded.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let is_covered = more == 0 || self.budget.take(self.tenant.account, more, Claim::First);
        if is_covered {
            self.bytes += more;
        }
        is_covered
    }

    /// Counts the instance as idle with `bytes` of memory, and releases the rest of its
    /// reservation. Returns what it keeps.
    pub(crate) fn suspend(&mut self, bytes: usize) -> usize {
        let mut usage = self.budget.usage.lock();
        usage.remove(self.tenant.account, self.bytes);
        self.bytes = self.bytes.min(bytes.max(self.budget.instance_bytes_min));
        usage.idle += self.bytes;
        self.is_idle = true;
        drop(usage);
        self.budget.released.notify_waiters();
        self.bytes
    }

    /// Counts the idle instance as running again with `bytes`, if its account's share allows that.
    pub(crate) fn resume(&mut self, bytes: usize, claim: Claim) -> bool {
        let account = self.tenant.account;
        let mut usage = self.budget.usage.lock();
        if !self
            .budget
            .allows(&usage, account, bytes.max(self.bytes), claim)
        {
            return false;
        }
        usage.idle -= self.bytes;
        usage.add(account, self.bytes);
        self.is_idle = false;
        drop(usage);

        self.grow_to(bytes)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut usage = self.budget.usage.lock();
        if self.is_idle {
            usage.idle -= self.bytes;
        } else {
            usage.remove(self.tenant.account, self.bytes);
        }
        drop(usage);
        self.budget.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    fn tenant(account: u64) -> Tenant {
        let account = format!("{account:012}").parse().expect("an account number");
        Tenant { account, key: 0 }
    }

    /// A budget of 100 bytes for 10 instances, with the list of idle ones.
    fn budget() -> (Arc<MemoryBudget>, Arc<Mutex<Vec<Lease>>>) {
        let limits = Limits {
            node_memory_bytes_max: 100,
            instances_max: 10,
            memory_wait_max: Duration::from_secs(3_600),
            ..Limits::default()
        };
        let idle = Arc::new(Mutex::new(Vec::new()));
        let evicted = Arc::clone(&idle);
        let evict = move || evicted.lock().pop().is_some();
        (Arc::new(MemoryBudget::new(&limits, evict)), idle)
    }

    /// As many of the smallest leases as an account gets without waiting.
    fn fill(budget: &Arc<MemoryBudget>, account: u64, claim: Claim) -> Vec<Lease> {
        let reserve = || budget.reserve(tenant(account), 0, claim).now_or_never()?;
        std::iter::from_fn(reserve).collect()
    }

    #[tokio::test]
    async fn neither_a_binding_nor_an_account_takes_everything() {
        let (budget, _) = budget();
        let further = fill(&budget, 1, Claim::Further);
        let mut first = fill(&budget, 1, Claim::First);
        assert_eq!((further.len(), first.len()), (5, 2));
        assert!(first[0].grow_to(15) && !first[0].grow_to(16));
        assert_eq!(fill(&budget, 2, Claim::First).len(), 1);
        let mut waiting = pin!(budget.reserve(tenant(1), 30, Claim::First));
        assert!((&mut waiting).now_or_never().is_none());
        drop(further);
        assert!(waiting.await.is_some());
        drop(first);
        assert_eq!(budget.held(), (0, 0));
    }

    #[tokio::test]
    async fn idle_instances_are_evicted() {
        let (budget, idle) = budget();
        for _ in 0..3 {
            let lease = budget.reserve(tenant(1), 40, Claim::First).await;
            let mut lease = lease.expect("memory");
            lease.suspend(30);
            idle.lock().push(lease);
        }
        assert_eq!(budget.held(), (0, 90));
        let lease = budget.reserve(tenant(2), 0, Claim::First).await;
        assert!(lease.expect("memory").grow_to(60));
        assert_eq!(budget.held(), (0, 30));
    }
}

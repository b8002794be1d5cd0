//! [`Turns`]: a semaphore that is fair between accounts first, and within an account second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::{Account, Name};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Who takes a turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenant {
    /// The account that the work is done for.
    pub account: Account,
    /// Distinguishes the tenants of one account, such as its subscriptions.
    pub key: u64,
}

impl Tenant {
    /// A tenant in the account of the resource with this full name.
    #[must_use]
    pub fn of(resource: &Name, key: u64) -> Self {
        let account = resource.account().unwrap_or_default();
        Self { account, key }
    }
}

/// A limit on concurrent work. Clones share it.
///
/// A free slot goes to the account that holds the fewest, and among those to the one that has held
/// slots for the shortest time. Within the account it goes to the tenant that has held slots for
/// the shortest time (start-time fair queuing). So a tenant with short turns overtakes those with
/// long ones, and idle time earns no credit.
#[derive(Clone, Debug)]
pub struct Turns(Arc<Mutex<Scheduler>>);

/// A slot, which is released on drop.
#[derive(Debug)]
pub struct Turn {
    turns: Turns,
    tenant: Tenant,
    ticket: Ticket,
    /// `None` while it waits.
    since: Option<Instant>,
}

/// A waiter's position in its account: its virtual start time, then the order of arrival.
type Ticket = (Duration, u64);

#[derive(Debug, Default)]
struct Scheduler {
    free: usize,
    account_slots: usize,
    arrivals: u64,
    /// The virtual time at which an account that becomes active starts.
    now: Duration,
    accounts: BTreeMap<Account, Share>,
}

/// The turns of one account.
#[derive(Debug, Default)]
struct Share {
    running: usize,
    /// The account's virtual time.
    used: Duration,
    /// The virtual time at which a tenant that becomes active starts.
    now: Duration,
    /// The virtual times of tenants. Those behind `now` are pruned at a size of `prune_at`.
    tenants: BTreeMap<u64, Duration>,
    prune_at: usize,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
}

impl Turns {
    /// `slots` in total, of which one account may hold `account_slots`.
    #[must_use]
    pub fn new(slots: usize, account_slots: usize) -> Self {
        Self(Arc::new(Mutex::new(Scheduler {
            free: slots,
            account_slots,
            ..Scheduler::default()
        })))
    }

    /// Waits for a slot. Dropping the future leaves the queue.
    pub async fn take(&self, tenant: Tenant) -> Turn {
        let (mut turn, granted) = self.enqueue(tenant);
        // The sender is dropped without a grant only together with `turn`.
        let _ = granted.await;
        turn.since = Some(Instant::now());
        turn
    }

    /// A slot, if the tenant can have one without waiting.
    #[must_use]
    pub fn try_take(&self, tenant: Tenant) -> Option<Turn> {
        let (mut turn, mut granted) = self.enqueue(tenant);
        granted.try_recv().ok()?;
        turn.since = Some(Instant::now());
        Some(turn)
    }

    fn enqueue(&self, tenant: Tenant) -> (Turn, oneshot::Receiver<()>) {
        let (grant, granted) = oneshot::channel();
        let turn = Turn {
            ticket: self.lock().enqueue(tenant, grant),
            turns: self.clone(),
            tenant,
            since: None,
        };
        (turn, granted)
    }

    fn lock(&self) -> MutexGuard<'_, Scheduler> {
        self.0.lock()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let held = self.since.map_or(Duration::ZERO, |since| since.elapsed());
        self.turns.lock().release(self.tenant, self.ticket, held);
    }
}

impl Scheduler {
    fn enqueue(&mut self, tenant: Tenant, grant: oneshot::Sender<()>) -> Ticket {
        self.arrivals += 1;
        let share = self.accounts.entry(tenant.account).or_default();
        if share.is_idle() {
            share.used = share.used.max(self.now);
        }
        let used = share.tenants.get(&tenant.key).copied().unwrap_or_default();
        let ticket = (used.max(share.now), self.arrivals);
        share.waiting.insert(ticket, grant);
        self.dispatch();
        ticket
    }

    fn release(&mut self, tenant: Tenant, ticket: Ticket, held: Duration) {
        let share = self.accounts.get_mut(&tenant.account);
        let share = share.expect("an account with a turn is not removed");
        if share.waiting.remove(&ticket).is_none() {
            share.running -= 1;
            share.charge(tenant.key, ticket.0, held);
            self.free += 1;
            self.dispatch();
        }
        let now = self.now;
        let is_busy = !self.accounts.values().all(Share::is_idle);
        self.accounts
            .retain(|_, share| is_busy && (!share.is_idle() || share.used > now));
    }

    fn dispatch(&mut self) {
        while self.free > 0 {
            let shares = self.accounts.values_mut();
            let next = shares
                .filter(|share| share.running < self.account_slots)
                .filter_map(|share| Some((share.waiting.first_key_value()?.0.1, share)))
                .min_by_key(|(arrival, share)| (share.running, share.used, *arrival));
            let Some((_, share)) = next else { return };
            let ((start, _), grant) = share.waiting.pop_first().expect("it has a waiter");
            share.now = share.now.max(start);
            share.running += 1;
            self.now = self.now.max(share.used);
            self.free -= 1;
            // If the waiter is being dropped, its `Turn` releases the slot.
            let _ = grant.send(());
        }
    }
}

impl Share {
    fn is_idle(&self) -> bool {
        self.running == 0 && self.waiting.is_empty()
    }

    fn charge(&mut self, key: u64, start: Duration, held: Duration) {
        self.used += held;
        let used = self.tenants.entry(key).or_default();
        *used = start.max(*used) + held;
        if self.tenants.len() >= self.prune_at {
            let now = self.now;
            self.tenants.retain(|_, used| *used > now);
            self.prune_at = 2 * self.tenants.len() + 16;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    const LONG: Duration = Duration::from_secs(1);

    fn tenant(account: u64, key: u64) -> Tenant {
        let account = format!("{account:012}").parse().expect("an account number");
        Tenant { account, key }
    }

    /// Starts tenants that take long turns without end, and lets each have a few.
    async fn crowd(turns: &Turns, account: u64, tenants: u32) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for key in 0..tenants {
            let turns = turns.clone();
            tasks.spawn(async move {
                loop {
                    let _turn = turns.take(tenant(account, key.into())).await;
                    sleep(LONG * (100 + key) / 100).await;
                }
            });
        }
        sleep(LONG * tenants * 5).await;
        tasks
    }

    /// How many turns of others begin while a tenant takes ten short ones.
    async fn turns_ahead(turns: &Turns, tenant: Tenant) -> u64 {
        let before = turns.lock().arrivals;
        for _ in 0..10 {
            let _turn = turns.take(tenant).await;
            sleep(Duration::from_millis(1)).await;
        }
        turns.lock().arrivals - before - 10
    }

    #[tokio::test(start_paused = true)]
    async fn a_hundred_tenants_of_one_account_count_as_one() {
        let turns = Turns::new(1, 1);
        let _crowd = crowd(&turns, 1, 100).await;
        assert!(turns_ahead(&turns, tenant(2, 0)).await <= 10);
    }

    #[tokio::test(start_paused = true)]
    async fn short_turns_overtake_long_ones_of_the_same_account() {
        let turns = Turns::new(1, 1);
        let _crowd = crowd(&turns, 1, 100).await;
        assert!(turns_ahead(&turns, tenant(1, 100)).await <= 20);
    }

    #[tokio::test(start_paused = true)]
    async fn an_account_leaves_slots_for_others_and_a_cancelled_waiter_takes_none() {
        let turns = Turns::new(2, 1);
        let first = turns.take(tenant(1, 0)).await;
        assert!(timeout(LONG, turns.take(tenant(1, 1))).await.is_err());
        let second = turns.try_take(tenant(2, 0));
        assert!(second.is_some() && turns.try_take(tenant(3, 0)).is_none());
        drop((first, second));
        assert_eq!(turns.lock().free, 2);
        assert!(turns.lock().accounts.is_empty());
    }
}

//! Divides a memory budget among accounts and their queues or links, so that none can exhaust it.
//!
//! A queue may take more only while it holds less than what is left for the others. With `n` slow
//! queues each ends up with about one part in `n + 1`, and one part stays free.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::{Account, QueueId, limit};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The most that queues compete for. The rest of a larger budget is reserved for queues that hold
/// nothing, or less than [`SMALL_BYTES`].
const CONTENDED_BYTES: usize = limit::PUSH_BYTES_IN_FLIGHT_MAX;

/// A queue may hold this much however much the others hold.
const SMALL_BYTES: usize = 256 * 1024;

/// An account may hold this many times what is free: four fifths of the budget at most.
const ACCOUNT_TIMES_FREE: usize = 4;

/// The owner of a part of a budget. Every budget requires one, so no use escapes the limit of an
/// account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    account: Account,
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Queue(QueueId),
    Link(u64),
    /// The account's requests in flight. Only the limit of the account applies to them.
    Requests,
    /// Everything else that the account holds.
    Rest,
}

impl Holder {
    /// `scope` is the account whose view of the catalog has the queue, by its short name.
    #[must_use]
    pub fn of(queue: &Queue, scope: Account) -> Self {
        Self {
            account: queue.name.account().unwrap_or(scope),
            part: Part::Queue(queue.id),
        }
    }

    /// A link of the whole catalog.
    #[must_use]
    pub fn link(link: &Link) -> Self {
        Self {
            account: link.name.account().unwrap_or_default(),
            part: Part::Link(link.id(Account::DEFAULT)),
        }
    }

    pub(super) fn requests(account: Account) -> Self {
        let part = Part::Requests;
        Self { account, part }
    }

    /// For what belongs to no queue or link, such as a search.
    #[must_use]
    pub fn account(account: Account) -> Self {
        let part = Part::Rest;
        Self { account, part }
    }
}

/// A budget, and who holds how much of it.
#[derive(Debug)]
pub(crate) struct Shares {
    total: usize,
    held: Mutex<Usage>,
    released: Notify,
}

#[derive(Debug, Default)]
struct Usage {
    all: usize,
    by_holder: BTreeMap<Holder, usize>,
    by_account: BTreeMap<Account, usize>,
}

/// Bytes of a budget, released on drop.
#[derive(Debug)]
pub(crate) struct Share {
    shares: Arc<Shares>,
    holder: Holder,
    bytes: usize,
}

impl Shares {
    pub(crate) fn new(total: usize) -> Arc<Self> {
        Arc::new(Self {
            total,
            held: Mutex::default(),
            released: Notify::new(),
        })
    }

    /// An empty share.
    pub(crate) fn open(self: &Arc<Self>, holder: Holder) -> Share {
        Share {
            shares: Arc::clone(self),
            holder,
            bytes: 0,
        }
    }

    /// Waits until the holder may take `bytes`, and takes them.
    pub(crate) async fn take(self: &Arc<Self>, holder: Holder, bytes: usize) -> Share {
        let mut share = self.open(holder);
        loop {
            // Created before the check, so that no release is missed.
            let released = self.released.notified();
            if share.try_grow(bytes) {
                return share;
            }
            released.await;
        }
    }

    fn admits(&self, held: &Usage, holder: Holder, bytes: usize) -> bool {
        let of_holder = held.by_holder.get(&holder).unwrap_or(&0) + bytes;
        let of_account = held.by_account.get(&holder.account).unwrap_or(&0) + bytes;
        let free_of = |budget: usize| budget.saturating_sub(held.all + bytes);
        let holder_fits = holder.part == Part::Requests
            || of_holder <= bytes.max(SMALL_BYTES)
            || of_holder <= free_of(self.total.min(CONTENDED_BYTES));
        held.all == 0 || (holder_fits && of_account <= ACCOUNT_TIMES_FREE * free_of(self.total))
    }
}

impl Share {
    /// Takes `bytes` more if the holder may.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let mut held = self.shares.held.lock();
        let admits = self.shares.admits(&held, self.holder, bytes);
        if admits {
            held.add(self.holder, bytes);
            self.bytes += bytes;
        }
        admits
    }

    /// Takes `bytes` more, even beyond the holder's part.
    pub(crate) fn grow(&mut self, bytes: usize) {
        self.shares.held.lock().add(self.holder, bytes);
        self.bytes += bytes;
    }
}

impl Usage {
    fn add(&mut self, holder: Holder, bytes: usize) {
        if bytes > 0 {
            self.all += bytes;
            *self.by_holder.entry(holder).or_default() += bytes;
            *self.by_account.entry(holder.account).or_default() += bytes;
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut held = self.shares.held.lock();
        held.all -= self.bytes;
        subtract(&mut held.by_holder, &self.holder, self.bytes);
        subtract(&mut held.by_account, &self.holder.account, self.bytes);
        drop(held);
        self.shares.released.notify_waiters();
    }
}

fn subtract<K: Ord>(sums: &mut BTreeMap<K, usize>, key: &K, bytes: usize) {
    match sums.get_mut(key) {
        Some(sum) if *sum > bytes => *sum -= bytes,
        _ => drop(sums.remove(key)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    fn holder(queue: u32, account: &str) -> Holder {
        Holder {
            part: Part::Queue(QueueId(queue)),
            account: account.parse().expect("an account"),
        }
    }

    /// Takes all that the holder can get.
    fn greedy(shares: &Arc<Shares>, holder: Holder) -> Share {
        let mut share = shares.open(holder);
        while share.try_grow(MIB) {}
        share
    }

    #[test]
    fn greedy_queues_and_accounts_leave_memory_for_others() {
        let shares = Shares::new(384 * MIB);
        let take = |queue| greedy(&shares, holder(queue, "100000000001"));
        let mut slow: Vec<_> = (0..150).map(take).collect();
        assert_eq!(slow[0].bytes, 64 * MIB);
        assert!(slow.iter().all(|share| share.bytes >= MIB));
        slow.extend((150..1_000).map(take));
        assert!(shares.held.lock().all <= 384 * MIB * 4 / 5);
        let other = greedy(&shares, holder(1_000, "100000000002"));
        assert_eq!(other.bytes, MIB);
        drop((slow, other));
        let held = shares.held.lock();
        assert!(held.all == 0 && held.by_holder.is_empty() && held.by_account.is_empty());
    }
}

//! Receivers that wait for entries.

mod calls;
mod sleepers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use millrace_machine::Receivable;
use millrace_model::log::command::Receive;
use millrace_model::observe::metric::ReceiverStats;
use millrace_model::ports::LeasedEvent;
use millrace_model::{GroupId, QueueId, Refusal, limit};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use calls::Calls;
pub(crate) use sleepers::Sleeper;
use sleepers::{Place, Sleepers};

use crate::waiting::backlog::CommandResult;
use crate::waiting::returns::BatcherSender;

/// The shared state of one queue's receivers.
///
/// **Invariant**: a receive is proposed only under a [`Claim`] of at least one receivable entry
/// that no other proposed receive has claimed, or after a command of the same batch that adds or
/// settles one. So the number of commands grows with the messages, not with the receivers.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// The receivable entries after the last applied batch. Some queues count keys instead.
    receivable: AtomicU64,
    /// The part of `receivable` that receives in flight have claimed.
    claimed: AtomicU64,
    /// Whether `receivable` counts keys. Their numbers of entries are unknown, so a receive claims
    /// one key and leaves the rest to others.
    by_key: AtomicBool,
    /// Whether the queue is paused, or has reached its `max_leased`.
    is_at_limit: AtomicBool,
    /// The sleeping receivers.
    sleepers: Sleepers,
    /// Counts of completed receives.
    calls: Calls,
    /// Set when the queue is gone.
    gone: AtomicBool,
    wake: Notify,
    /// Each request that only watches the queue holds a receiver. All of them are woken at once,
    /// because a watcher may take its messages from another partition.
    watchers: OnceLock<watch::Sender<()>>,
}

/// The entries reserved for one receive in flight.
pub(crate) struct Claim<'a> {
    waiters: &'a Waiters,
    count: u64,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.waiters.claimed.fetch_sub(self.count, Ordering::SeqCst);
        self.waiters.wake();
    }
}

impl Waiters {
    /// Claims up to `max` receivable entries; `None` if none are unclaimed.
    pub(crate) fn claim(&self, max: u32) -> Option<Claim<'_>> {
        let max = if self.by_key.load(Ordering::SeqCst) {
            1
        } else {
            max
        };

        let mut claimed = self.claimed.load(Ordering::SeqCst);
        loop {
            let free = self
                .receivable
                .load(Ordering::SeqCst)
                .saturating_sub(claimed);
            let count = free.min(u64::from(max));
            if count == 0 {
                return None;
            }

            let next = claimed + count;
            match self
                .claimed
                .compare_exchange(claimed, next, Ordering::SeqCst, Ordering::SeqCst)
            {
                Ok(_) => {
                    return Some(Claim {
                        waiters: self,
                        count,
                    });
                }
                Err(current) => claimed = current,
            }
        }
    }

    /// Counts a finished receive. A refused receive is not counted.
    pub(crate) fn count(&self, receive: Receive, received: &Result<Vec<LeasedEvent>, Refusal>) {
        if let Ok(messages) = received
            && receive.max > 0
        {
            self.calls.count(receive.max, messages.is_empty());
        }
    }

    /// Whether the end of a lease can make other entries receivable.
    pub(crate) fn may_wait_for_acks(&self) -> bool {
        self.by_key.load(Ordering::SeqCst) || self.is_at_limit.load(Ordering::SeqCst)
    }

    /// Whether the queue is gone.
    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::SeqCst)
    }

    /// Sleeps until `deadline`, until entries can be claimed, until the queue is gone, or until all
    /// sleepers are woken. Does not sleep if `stay`, which is checked after enlisting, is false. If
    /// the batcher proposed `receive` on the sleeper's behalf, returns the result. If the future is
    /// dropped before that, the leases go to `returns`.
    pub(crate) async fn sleep(
        &self,
        receive: Receive,
        deadline: Instant,
        stay: impl Fn() -> bool,
        returns: &BatcherSender,
    ) -> Option<CommandResult> {
        let wake = self.wake.notified();
        tokio::pin!(wake);
        wake.as_mut().enable();
        let mut place = self.sleepers.enlist(receive, returns);

        // Check again after enlisting, or an entry that became ready in between would be missed.
        if self.free() == 0 && !self.is_gone() && stay() {
            let woken = async {
                tokio::select! {
                    biased;
                    answered = place.answered() => Some(answered),
                    () = wake => None,
                }
            };
            if let Ok(Some(answered)) = timeout_at(deadline, woken).await {
                return Some(answered);
            }
        }
        self.get_up(place).await
    }

    /// Like [`Self::sleep`], for a request that leases nothing.
    pub(crate) async fn watch(&self, deadline: Instant, stay: impl Fn() -> bool) {
        let mut changes = self
            .watchers
            .get_or_init(watch::Sender::default)
            .subscribe();
        // Pairs with the store of `receivable`, so that one side sees the other.
        std::sync::atomic::fence(Ordering::SeqCst);
        if self.free() == 0 && !self.is_gone() && stay() {
            let _ = timeout_at(deadline, changes.changed()).await;
        }
    }

    fn wake_watchers(&self) {
        if let Some(watchers) = self.watchers.get() {
            watchers.send_replace(());
        }
    }

    fn wake_all(&self) {
        self.wake.notify_waiters();
        self.wake_watchers();
    }

    /// The number of messages that the waiting consumers request; 0 if messages are ready, or if
    /// they could not have any.
    pub(crate) fn demand(&self) -> u32 {
        /// A watcher stands for all of a node's consumers of a partitioned queue.
        const PER_WATCHER: u32 = 10;
        if self.free() > 0 || self.is_at_limit.load(Ordering::SeqCst) {
            return 0;
        }
        self.sleepers.demand() + PER_WATCHER * self.watcher_count() as u32
    }

    fn waiting(&self) -> u64 {
        self.sleepers.count() + self.watcher_count() as u64
    }

    fn watcher_count(&self) -> usize {
        self.watchers.get().map_or(0, watch::Sender::receiver_count)
    }

    /// Leaves the list of sleepers. If the batcher has taken this one already, awaits its result.
    async fn get_up(&self, mut place: Place<'_>) -> Option<CommandResult> {
        if place.withdraw() {
            return None;
        }
        // This sleeper's receive is already in flight, so pass the wake-up on to another.
        self.wake();
        Some(place.answered().await)
    }

    /// Records that a receive proposed on a sleeper's behalf leased nothing.
    pub(crate) fn in_vain(&self) {
        self.sleepers.rest();
    }

    /// The number of sleeping receivers.
    #[cfg(test)]
    pub(crate) fn asleep(&self) -> u64 {
        self.sleepers.count()
    }

    pub(crate) fn free(&self) -> u64 {
        self.receivable
            .load(Ordering::SeqCst)
            .saturating_sub(self.claimed.load(Ordering::SeqCst))
    }

    fn set_receivable(&self, receivable: Receivable) {
        let by_key = matches!(receivable, Receivable::Keys(_));
        self.by_key.store(by_key, Ordering::SeqCst);
        let is_at_limit = receivable == Receivable::AtLimit;
        self.is_at_limit.store(is_at_limit, Ordering::SeqCst);
        self.receivable.store(receivable.count(), Ordering::SeqCst);
        self.wake();
    }

    /// Wakes as many sleepers as there are entries to claim; each of them takes at least one.
    fn wake(&self) {
        if self.free() > 0 {
            self.wake_watchers();
        }
        for _ in 0..self.free().min(self.sleepers.count()) {
            self.wake.notify_one();
        }
    }

    fn close(&self) {
        self.gone.store(true, Ordering::SeqCst);
        self.wake_all();
    }
}

/// A queue in one group. While it moves, it exists in two groups.
type QueueAt = (GroupId, QueueId);

/// The receivers of all queues of the node.
#[derive(Debug, Default)]
pub(crate) struct WaitersByQueue {
    /// All queues; `None` for those that nobody has used yet.
    queues: Mutex<BTreeMap<QueueAt, Option<Arc<Waiters>>>>,
    /// The queues that have had receivers. They have their own lock, so that no receive waits while
    /// other nodes collect their stats.
    used: Mutex<BTreeMap<QueueId, Arc<Waiters>>>,
    waiting: AtomicUsize,
    /// Set when the node stops. Receives no longer wait on any queue.
    closed: AtomicBool,
}

impl WaitersByQueue {
    /// The receivers of `queue` in `group`; `None` when no such queue was applied there.
    pub(crate) fn get(&self, group: GroupId, queue: QueueId) -> Option<Arc<Waiters>> {
        let mut queues = self.queues.lock();
        let waiters = queues.get_mut(&(group, queue))?;
        let waiters = Arc::clone(waiters.get_or_insert_default());
        drop(queues);
        if !waiters.calls.is_listed.load(Ordering::Relaxed) {
            self.list(queue, &waiters);
        }
        Some(waiters)
    }

    /// Includes a queue's receivers in this node's reports, unless the list is full.
    fn list(&self, queue: QueueId, waiters: &Arc<Waiters>) {
        waiters.calls.is_listed.store(true, Ordering::Relaxed);
        let mut used = self.used.lock();
        if used.len() < limit::REPORT_COUNTS_MAX {
            used.insert(queue, Arc::clone(waiters));
        }
    }

    /// The receiver stats of each queue in use.
    pub(crate) fn stats(&self) -> BTreeMap<QueueId, ReceiverStats> {
        let mut used = self.used.lock();
        used.retain(|_, waiters| !waiters.is_gone());
        let stats = |waiters: &Waiters| waiters.calls.stats(waiters.waiting(), waiters.free());
        used.iter()
            .map(|(queue, waiters)| (*queue, stats(waiters)))
            .collect()
    }

    /// Takes at most `most` sleepers off their lists, to receive the entries that a batch of
    /// `group` brings to its queues.
    pub(crate) fn piggyback(
        &self,
        group: GroupId,
        arrivals: &BTreeMap<QueueId, u64>,
        most: usize,
    ) -> Vec<Sleeper> {
        let mut taken = Vec::new();
        let queues = self.queues.lock();
        for (queue, entries) in arrivals {
            if let Some(Some(waiters)) = queues.get(&(group, *queue)) {
                let capacity = most - taken.len();
                waiters.sleepers.take(*entries, capacity, &mut taken);
            }
        }
        taken
    }

    /// Updates the receivable count of `queue` after a batch of `group`. `None` means that the
    /// queue is no longer in that group.
    pub(crate) fn update(&self, group: GroupId, queue: QueueId, receivable: Option<Receivable>) {
        let mut queues = self.queues.lock();
        match receivable {
            Some(receivable) => {
                let waiters = queues.entry((group, queue)).or_default();
                let is_at_limit = receivable == Receivable::AtLimit;
                if waiters.is_some() || receivable.count() > 0 || is_at_limit {
                    let waiters = waiters.get_or_insert_default();
                    waiters.set_receivable(receivable);
                }
            }
            None => {
                if let Some(Some(waiters)) = queues.remove(&(group, queue)) {
                    waiters.close();
                }
            }
        }
    }

    /// Ends all current and future waits, because the node stops.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let queues = std::mem::take(&mut *self.queues.lock());
        let waiters = queues.into_values().flatten();
        waiters.for_each(|waiters| waiters.close());
    }

    /// Whether the node is stopping. Receives then return without waiting.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Wakes all receivers to check their conditions again, for example after a leader change.
    pub(crate) fn wake_all(&self) {
        let queues = self.queues.lock();
        let waiters = queues.values().flatten();
        waiters.for_each(|waiters| waiters.wake_all());
    }

    /// Counts one more long poll; `None` when there are too many already.
    pub(crate) fn enter(&self) -> Option<Waiting<'_>> {
        let before = self.waiting.fetch_add(1, Ordering::Relaxed);
        let waiting = Waiting(&self.waiting);
        (before < limit::WAITERS_MAX).then_some(waiting)
    }

    /// The number of waiting long polls.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

/// A long poll that waits.
pub(crate) struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_queue_that_was_paused_before_its_first_consumer_has_no_demand() {
        let queues = WaitersByQueue::default();
        queues.update(GroupId::DATA, QueueId(1), Some(Receivable::AtLimit));
        let waiters = queues.get(GroupId::DATA, QueueId(1)).expect("the queue");
        let _watcher = waiters.watchers.get_or_init(Default::default).subscribe();
        assert_eq!(waiters.demand(), 0);
        queues.update(GroupId::DATA, QueueId(1), Some(Receivable::Entries(0)));
        assert!(waiters.demand() > 0);
    }

    #[test]
    fn claims_never_exceed_what_is_receivable() {
        let waiters = Waiters::default();
        assert!(waiters.claim(1).is_none());
        waiters.set_receivable(Receivable::Entries(5));
        let first = waiters.claim(3).expect("five can be received");
        let second = waiters.claim(10).expect("two are left");
        assert_eq!((first.count, second.count), (3, 2));
        assert!(waiters.claim(1).is_none());
        drop(first);
        assert_eq!(waiters.claim(10).expect("three are free again").count, 3);
    }

    #[test]
    fn as_many_receive_from_a_fifo_queue_as_there_are_keys() {
        let waiters = Waiters::default();
        waiters.set_receivable(Receivable::Keys(2));
        let claims = [10, 10, 10].map(|max| waiters.claim(max));
        assert_eq!(claims.iter().flatten().count(), 2);
    }

    fn receive() -> Receive {
        Receive {
            queue: QueueId(1),
            max: 10,
            visibility_ms: None,
            nonce: 1,
            max_per_key: None,
        }
    }

    #[tokio::test]
    async fn a_sleeper_wakes_for_an_entry_and_for_the_end_of_its_queue() {
        let queues = Arc::new(WaitersByQueue::default());
        queues.update(GroupId::DATA, QueueId(1), Some(Receivable::Entries(0)));
        let waiters = queues.get(GroupId::DATA, QueueId(1)).expect("just made");
        let far = Instant::now() + Duration::from_secs(60);
        for change in [Some(Receivable::Entries(1)), None] {
            let sleeper = Arc::clone(&waiters);
            let sleep = tokio::spawn(async move {
                let returns = BatcherSender::nowhere();
                sleeper.sleep(receive(), far, || true, &returns).await
            });
            tokio::task::yield_now().await;
            queues.update(GroupId::DATA, QueueId(1), change);
            tokio::time::timeout(Duration::from_secs(5), sleep)
                .await
                .expect("woken")
                .expect("no panic");
            waiters.receivable.store(0, Ordering::SeqCst);
        }
        assert!(waiters.is_gone());
        assert!(queues.get(GroupId::DATA, QueueId(1)).is_none());
    }
}

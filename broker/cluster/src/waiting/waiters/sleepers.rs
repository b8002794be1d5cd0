//! The receivers that sleep until a queue gets entries.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::log::command::Receive;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::waiting::backlog::CommandResult;
use crate::waiting::returns::{BatcherSender, PendingResult};

/// After a receive proposed for a sleeper has leased nothing, no more are proposed for this long.
/// Arrivals are only predicted: a queue's delay or a duplicate event shows up when applying.
const REST: Duration = Duration::from_secs(1);

/// The sleeping receivers of one queue, in order of arrival.
///
/// **Invariant**: a receiver is woken to propose its receive, or the receive is proposed for it;
/// never both. The task that removes it from the list decides.
#[derive(Debug, Default)]
pub(super) struct Sleepers {
    list: Mutex<List>,
    /// The length of the list.
    count: AtomicU64,
}

#[derive(Debug, Default)]
struct List {
    sleepers: BTreeMap<u64, Sleeper>,
    next: u64,
    rests_until: Option<Instant>,
}

/// A sleeping receiver.
#[derive(Debug)]
pub(crate) struct Sleeper {
    /// The command that the receive would propose.
    pub(crate) receive: Receive,
    /// The channel for its result.
    pub(crate) reply: oneshot::Sender<CommandResult>,
}

/// An entry in the list, removed on drop.
pub(super) struct Place<'a> {
    sleepers: &'a Sleepers,
    number: u64,
    answer: PendingResult,
}

impl Sleepers {
    pub(super) fn enlist(&self, receive: Receive, returns: &BatcherSender) -> Place<'_> {
        let (reply, answer) = oneshot::channel();
        let mut list = self.list.lock();
        let number = list.next;
        list.next += 1;
        list.sleepers.insert(number, Sleeper { receive, reply });
        self.recount(&list);
        Place {
            sleepers: self,
            number,
            answer: PendingResult::new(answer, returns.clone()),
        }
    }

    /// Moves the oldest sleepers to `taken`: at most `room`, and only as many as `entries` can
    /// serve if each gets the number that it asked for.
    pub(super) fn take(&self, entries: u64, room: usize, taken: &mut Vec<Sleeper>) {
        if self.count() == 0 {
            return;
        }
        let mut list = self.list.lock();
        if list.rests_until.is_some_and(|until| Instant::now() < until) {
            return;
        }

        let mut left = entries;
        let most = taken.len() + room;
        while left > 0
            && taken.len() < most
            && let Some((_, sleeper)) = list.sleepers.pop_first()
        {
            left = left.saturating_sub(sleeper.receive.max.into());
            taken.push(sleeper);
        }
        self.recount(&list);
    }

    /// Makes `take` return no sleepers for a while.
    pub(super) fn rest(&self) {
        self.list.lock().rests_until = Some(Instant::now() + REST);
    }

    /// The number of messages that the first thousand sleepers request.
    pub(super) fn demand(&self) -> u32 {
        self.list
            .lock()
            .sleepers
            .values()
            .take(1_000)
            .map(|sleeper| sleeper.receive.max)
            .sum()
    }

    /// The number of sleepers.
    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    fn recount(&self, list: &List) {
        let count = list.sleepers.len() as u64;
        self.count.store(count, Ordering::SeqCst);
    }
}

impl Place<'_> {
    /// Leaves the list. Returns false if the batcher took this sleeper, so that a result follows.
    pub(super) fn withdraw(&mut self) -> bool {
        let mut list = self.sleepers.list.lock();
        let was_there = list.sleepers.remove(&self.number).is_some();
        self.sleepers.recount(&list);
        was_there
    }

    /// Waits for the result of the receive proposed for this sleeper, forever if there is none.
    pub(super) async fn answered(&mut self) -> CommandResult {
        self.answer.answered().await
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_model::{QueueId, Unavailable};

    fn receive(max: u32) -> Receive {
        Receive {
            queue: QueueId(1),
            max,
            visibility_ms: None,
            nonce: 0,
            max_per_key: None,
        }
    }

    fn taken(sleepers: &Sleepers, entries: u64, room: usize) -> Vec<u32> {
        let mut taken = Vec::new();
        sleepers.take(entries, room, &mut taken);
        taken.iter().map(|sleeper| sleeper.receive.max).collect()
    }

    #[tokio::test]
    async fn who_came_first_is_taken_first_and_no_more_than_there_is_something_for() {
        let (sleepers, returns) = (Sleepers::default(), BatcherSender::nowhere());
        let mut places: Vec<_> = (1..=5)
            .map(|max| sleepers.enlist(receive(max), &returns))
            .collect();
        assert!(places.remove(1).withdraw(), "the second is woken");
        assert_eq!(taken(&sleepers, 2, 10), [1, 3]);
        assert_eq!(taken(&sleepers, 100, 1), [4]);
        assert_eq!(sleepers.count(), 1);
        let lost = places.remove(0).answered().await;
        let unknown = matches!(lost, Err(Unavailable::OutcomeUnknown));
        assert!(unknown, "taken, and dropped");
        drop(places);
        assert_eq!(sleepers.count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn no_sleeper_is_woken_for_a_while_after_an_empty_receive() {
        let sleepers = Sleepers::default();
        let _place = sleepers.enlist(receive(1), &BatcherSender::nowhere());
        sleepers.rest();
        assert!(taken(&sleepers, 1, 1).is_empty());
        tokio::time::advance(REST).await;
        assert_eq!(taken(&sleepers, 1, 1), [1]);
    }
}

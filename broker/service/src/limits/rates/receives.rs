//! The limit of messages a second that consumers receive from one queue.
//!
//! A receive reserves its messages before it waits for them. Otherwise every long poll would see
//! the same unused allowance, and all of them would take it when messages arrive.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::Pace;

/// The limit of one queue on this node.
#[derive(Debug)]
pub(super) struct ReceiveLimit {
    pub(super) per_second: u32,
    allowance: Mutex<Allowance>,
    /// Held by the first receive that waits for allowance. The others queue up, in order.
    turn: tokio::sync::Mutex<()>,
    released: Notify,
}

#[derive(Debug)]
struct Allowance {
    pace: Pace,
    /// The part of the pace's allowance that receives under way may take.
    reserved: u32,
}

/// Messages that one receive may take. Those that it does not spend are released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    limit: Option<Arc<ReceiveLimit>>,
    /// How many; 0 if the receive ran out of time.
    pub(crate) count: u32,
    pub(crate) has_waited: bool,
}

impl ReceiveLimit {
    pub(super) fn new(per_second: u32) -> Self {
        let allowance = Allowance {
            pace: Pace::of_seconds(per_second),
            reserved: 0,
        };
        Self {
            per_second,
            allowance: Mutex::new(allowance),
            turn: tokio::sync::Mutex::default(),
            released: Notify::new(),
        }
    }

    /// Whether the next receive would have to wait.
    pub(super) fn is_exhausted(&self) -> bool {
        self.allowance.lock().pace.next() > Instant::now()
    }

    /// Reserves up to `max` messages. Waits for the first one, but not past `until`.
    pub(super) async fn reserve(self: Arc<Self>, max: u32, until: Instant) -> Reservation {
        let mut count = self.try_reserve(max);
        let has_waited = count == 0;
        if has_waited && Instant::now() < until {
            count = timeout_at(until, self.wait_for(max)).await.unwrap_or(0);
        }
        Reservation {
            limit: Some(self),
            count,
            has_waited,
        }
    }

    async fn wait_for(&self, max: u32) -> u32 {
        let _turn = self.turn.lock().await;
        loop {
            // Created before the check, so that no release in between is missed.
            let released = self.released.notified();
            let count = self.try_reserve(max);
            if count > 0 {
                return count;
            }

            let (reserved, next) = {
                let allowance = self.allowance.lock();
                (allowance.reserved, allowance.pace.next())
            };
            if reserved > 0 {
                // Its holder returns as soon as the queue has a message.
                released.await;
            } else {
                sleep_until(next).await;
            }
        }
    }

    fn try_reserve(&self, max: u32) -> u32 {
        let mut allowance = self.allowance.lock();
        // `allowance` counts one more, which a sender may take in advance.
        let unused = allowance.pace.allowance() - 1;
        let count = max.min(unused.saturating_sub(allowance.reserved));
        allowance.reserved += count;
        count
    }
}

impl Reservation {
    /// For a queue without a limit.
    pub(super) fn unlimited(count: u32) -> Self {
        Self {
            limit: None,
            count,
            has_waited: false,
        }
    }

    /// Counts the messages that were received, and releases the rest.
    pub(crate) fn spend(self, messages: usize) {
        if messages > 0
            && let Some(limit) = &self.limit
        {
            let messages = u32::try_from(messages).unwrap_or(u32::MAX);
            limit.allowance.lock().pace.spend(messages);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.count > 0
            && let Some(limit) = &self.limit
        {
            limit.allowance.lock().reserved -= self.count;
            limit.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_receive_waits_for_allowance_and_no_longer_than_asked() {
        let (limit, began) = (Arc::new(ReceiveLimit::new(2)), Instant::now());
        let reserve = |ms| Arc::clone(&limit).reserve(10, began + Duration::from_millis(ms));
        let elapsed = || began.elapsed().as_millis();
        let burst = reserve(0).await;
        assert_eq!(burst.count, 2);
        burst.spend(2);
        assert_eq!((reserve(300).await.count, elapsed()), (0, 300));
        assert_eq!((reserve(5_000).await.count, elapsed()), (1, 500));
    }

    #[tokio::test(start_paused = true)]
    async fn reserved_messages_go_to_the_next_receive_only_if_they_are_not_spent() {
        let (limit, began) = (Arc::new(ReceiveLimit::new(5)), Instant::now());
        let reserve =
            |seconds| Arc::clone(&limit).reserve(10, began + Duration::from_secs(seconds));
        let first = reserve(0).await;
        assert_eq!((first.count, reserve(20).await.count), (5, 0));
        let (second, ()) = tokio::join!(reserve(60), async { first.spend(2) });
        assert_eq!((second.count, began.elapsed().as_secs()), (3, 20));
        drop(second);
        assert_eq!(reserve(0).await.count, 3);
    }
}

//! Limits of events a second that topics and queues set. Each node counts for itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use millrace_model::{Problem, QueueId, TopicId};
use tokio::time::{Instant, sleep_until};

use crate::{Denied, Pace};

/// With more limits than this in use, the node forgets those that delay nobody at the moment.
const PACES_MAX: usize = 10_000;

/// A thing with a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limited {
    /// Events that are published to a topic.
    Published(TopicId),
    /// Events that are sent to a queue.
    Sent(QueueId),
    /// Messages that consumers receive from a queue.
    Received(QueueId),
}

/// How much of each limit is used up.
#[derive(Debug, Default)]
pub(crate) struct Rates(Mutex<BTreeMap<Limited, (u32, Pace)>>);

impl Rates {
    /// Counts events that come in, if there is a limit. One request may go past it; the next ones
    /// wait for that much longer.
    ///
    /// # Errors
    /// `rate_limited`.
    pub(crate) fn take(
        &self,
        limited: Limited,
        per_second: Option<u32>,
        events: usize,
    ) -> Result<(), Denied> {
        let Some(per_second) = per_second else {
            return Ok(());
        };
        self.with(limited, per_second, |pace| {
            let wait = pace.next().saturating_duration_since(Instant::now());
            if !wait.is_zero() {
                let detail = format!("this node takes {per_second} events a second: send fewer");
                return Err(Denied::Later(
                    Problem::new("", "rate_limited", detail),
                    wait,
                ));
            }
            pace.spend(u32::try_from(events).unwrap_or(u32::MAX));
            Ok(())
        })
    }

    /// How many messages may go out: waits for the first one, but not past `until`.
    pub(crate) async fn room(
        &self,
        limited: Limited,
        per_second: Option<u32>,
        until: Instant,
    ) -> u32 {
        let Some(per_second) = per_second else {
            return u32::MAX;
        };
        loop {
            let (next, room) = self.with(limited, per_second, |pace| {
                // The one that is allowed at any time is in the burst already.
                (pace.next(), pace.room().saturating_sub(1).max(1))
            });
            let now = Instant::now();
            if next <= now {
                return room;
            }
            if now >= until {
                return 0;
            }
            sleep_until(next.min(until)).await;
        }
    }

    /// Counts messages that went out, if there is a limit.
    pub(crate) fn spend(&self, limited: Limited, per_second: Option<u32>, messages: usize) {
        if let Some(per_second) = per_second.filter(|_| messages > 0) {
            let messages = u32::try_from(messages).unwrap_or(u32::MAX);
            self.with(limited, per_second, |pace| pace.spend(messages));
        }
    }

    fn with<T>(&self, limited: Limited, per_second: u32, work: impl FnOnce(&mut Pace) -> T) -> T {
        let mut paces = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if paces.len() >= PACES_MAX {
            let now = Instant::now();
            paces.retain(|_, (_, pace)| pace.next() > now);
        }
        let fresh = || (per_second, Pace::of_seconds(per_second));
        let known = paces.entry(limited).or_insert_with(fresh);
        if known.0 != per_second {
            *known = fresh();
        }
        work(&mut known.1)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SENT: Limited = Limited::Sent(QueueId(1));

    #[tokio::test(start_paused = true)]
    async fn a_request_past_the_limit_holds_up_the_next_ones() {
        let rates = Rates::default();
        let take = |events| rates.take(SENT, Some(10), events).is_ok();
        assert!(take(20) && !take(1));
        let refused = rates.take(SENT, Some(10), 1).expect_err("too early");
        assert!(matches!(refused, Denied::Later(_, wait) if wait.as_millis() == 1_100));
        tokio::time::advance(Duration::from_millis(1_000)).await;
        assert!(!take(1));
        tokio::time::advance(Duration::from_millis(200)).await;
        assert!(take(1));
        assert!(rates.take(Limited::Sent(QueueId(2)), Some(10), 1).is_ok());
        assert!((0..100).all(|_| rates.take(SENT, None, 1_000).is_ok()));
    }

    #[tokio::test(start_paused = true)]
    async fn who_receives_waits_for_room_and_no_longer_than_asked() {
        let (rates, began) = (Rates::default(), Instant::now());
        let room = |ms| rates.room(SENT, Some(2), began + Duration::from_millis(ms));
        assert_eq!(room(0).await, 2);
        rates.spend(SENT, Some(2), 2);
        assert_eq!((room(300).await, began.elapsed().as_millis()), (0, 300));
        assert_eq!((room(5_000).await, began.elapsed().as_millis()), (1, 500));
        // Another limit counts from now on.
        assert!(rates.take(SENT, Some(3), 1).is_ok());
    }
}

//! Rate limits of topics and queues, in events per second. Each node counts separately.

mod receives;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::{Problem, QueueId, TopicId};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Pace, ServiceError};
use receives::{ReceiveLimit, Reservation};

/// With more limits than this in use, the node forgets those that delay nobody at the moment.
const PACES_MAX: usize = 10_000;

/// A resource with a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limited {
    /// Events that are published to a topic.
    Published(TopicId),
    /// Events that are sent to a queue.
    Sent(QueueId),
}

/// How much of each limit is used up.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    arrivals: Mutex<BTreeMap<Limited, (u32, Pace)>>,
    receives: Mutex<BTreeMap<QueueId, Arc<ReceiveLimit>>>,
}

impl Rates {
    /// Counts incoming events, if there is a limit. One request may exceed it; the next ones wait
    /// correspondingly longer.
    ///
    /// # Errors
    /// `rate_limited`.
    pub(crate) fn take(
        &self,
        limited: Limited,
        per_second: Option<u32>,
        events: usize,
    ) -> Result<(), ServiceError> {
        let Some(per_second) = per_second else {
            return Ok(());
        };

        let mut paces = self.arrivals.lock();
        if paces.len() >= PACES_MAX {
            let now = Instant::now();
            paces.retain(|_, (_, pace)| pace.next() > now);
        }

        // A changed limit starts with a new pace.
        let new_entry = || (per_second, Pace::of_seconds(per_second));
        let entry = paces.entry(limited).or_insert_with(new_entry);
        if entry.0 != per_second {
            *entry = new_entry();
        }
        let (_, pace) = entry;

        let wait = pace.next().saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            let detail =
                format!("this node accepts {per_second} events per second: reduce the rate");
            let problem = Problem::new("", "rate_limited", detail);
            return Err(ServiceError::Later(problem, wait));
        }
        pace.spend(u32::try_from(events).unwrap_or(u32::MAX));
        Ok(())
    }

    /// Takes back events that [`Self::take`] has counted, but that were not attempted.
    pub(crate) fn refund(&self, limited: Limited, events: usize) {
        if events == 0 {
            return;
        }
        let mut paces = self.arrivals.lock();
        if let Some((_, pace)) = paces.get_mut(&limited) {
            pace.refund(u32::try_from(events).unwrap_or(u32::MAX));
        }
    }

    /// Reserves up to `max` messages of a queue for a receive. Waits for the first one, but not
    /// past `until`.
    pub(crate) async fn reserve(&self, queue: &Queue, max: u32, until: Instant) -> Reservation {
        match queue.settings.config.max_received_per_second {
            Some(rate) => self.receive_limit(queue.id, rate).reserve(max, until).await,
            None => Reservation::unlimited(max),
        }
    }

    fn receive_limit(&self, queue: QueueId, per_second: u32) -> Arc<ReceiveLimit> {
        let mut limits = self.receives.lock();
        if limits.len() >= PACES_MAX {
            limits.retain(|_, limit| Arc::strong_count(limit) > 1 || limit.is_exhausted());
        }

        let new_limit = || Arc::new(ReceiveLimit::new(per_second));
        let limit = limits.entry(queue).or_insert_with(new_limit);
        if limit.per_second != per_second {
            *limit = new_limit();
        }
        Arc::clone(limit)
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
        assert!(matches!(refused, ServiceError::Later(_, wait) if wait.as_millis() == 1_100));
        tokio::time::advance(Duration::from_millis(1_000)).await;
        assert!(!take(1));
        tokio::time::advance(Duration::from_millis(200)).await;
        assert!(take(1));
        assert!(rates.take(Limited::Sent(QueueId(2)), Some(10), 1).is_ok());
        // Another limit counts from now on.
        assert!(rates.take(SENT, Some(3), 1).is_ok());
        assert!((0..100).all(|_| rates.take(SENT, None, 1_000).is_ok()));
    }
}

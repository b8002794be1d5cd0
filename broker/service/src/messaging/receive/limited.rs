//! Receives from a queue with `max_received_per_second`.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::log::command::Receive;
use millrace_model::ports::LeasedEvent;
use millrace_model::{Refusal, Unavailable};
use tokio::time::Instant;

use crate::Messaging;

impl Messaging<'_> {
    /// Receives within the queue's rate limit, by leasing fewer messages or by waiting.
    pub(super) async fn receive_rate_limited(
        self,
        queue: Arc<Queue>,
        receive: Receive,
        wait: Duration,
    ) -> Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable> {
        let until = Instant::now() + wait;
        let reservation = self.state.rates.reserve(&queue, receive.max, until).await;
        if reservation.count == 0 {
            return Ok(Ok(Vec::new()));
        }

        let has_waited = reservation.has_waited;
        let remaining = until.saturating_duration_since(Instant::now());
        let receive = Receive {
            max: reservation.count,
            ..receive
        };
        let messages = self.receive_from(&queue, receive, remaining).await?;
        reservation.spend(messages.as_ref().map_or(0, Vec::len));

        Ok(messages.map_err(|refusal| match refusal {
            // A receive that waited in the group would get the same error.
            Refusal::QueueNotFound(name) if has_waited => Refusal::QueueMoving(name),
            refusal => refusal,
        }))
    }

    /// Returns whether the limit was set or lowered since `queue` was looked up, and leases that
    /// ignored the new limit can be returned without counting as a receive.
    pub(super) fn must_follow_new_limit(self, queue: &Queue) -> bool {
        let rate = |queue: &Queue| queue.settings.config.max_received_per_second;
        let current = self.context.known_queue(queue.name.as_str());
        let current = current.and_then(|current| rate(&current));
        current.is_some_and(|current| rate(queue).is_none_or(|before| current < before))
            && self.has_uncounted_return()
    }
}

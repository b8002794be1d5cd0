//! Receives from a queue with `max_received_per_second`.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::log::command::Receive;
use millrace_model::ports::Message;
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
    ) -> Result<Result<Vec<Message>, Refusal>, Unavailable> {
        let until = Instant::now() + wait;
        let reservation = self.state.rates.reserve(&queue, receive.max, until).await;
        if reservation.count == 0 {
            return Ok(Ok(Vec::new()));
        }
        let (max, has_waited) = (reservation.count, reservation.has_waited);
        let left = until.saturating_duration_since(Instant::now());
        let receive = Receive { max, ..receive };
        let messages = self.receive_from(&queue, receive, left).await?;
        reservation.spend(messages.as_ref().map_or(0, Vec::len));
        Ok(messages.map_err(|refusal| match refusal {
            // A receive that waited in the group would get the same error.
            Refusal::QueueNotFound(which) if has_waited => Refusal::QueueMoving(which),
            refusal => refusal,
        }))
    }

    /// Returns whether the limit was set or lowered since `queue` was looked up, and leases that
    /// ignored the new limit can be returned without counting as a receive.
    pub(super) fn must_follow_new_limit(self, queue: &Queue) -> bool {
        let rate = |queue: &Queue| queue.settings.config.max_received_per_second;
        let present = self.context.known_queue(queue.name.as_str());
        let present = present.and_then(|present| rate(&present));
        present.is_some_and(|present| rate(queue).is_none_or(|before| present < before))
            && self.has_uncounted_return()
    }
}

//! Publishes the messages of a queue to a topic, one batch after the other.

use std::sync::Arc;

use http::StatusCode;
use millrace_model::limit;
use millrace_model::ports::LeasedEvent;
use millrace_service::{FeedError, Pace, ReceiveRequest, SettleAction};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::feed::{Unpublishable, to_feed_message};
use super::{PushQueue, SETTLE_SECONDS, TRY_AGAIN_AFTER, WAIT_SECONDS};
use crate::answer::PushResult;
use crate::health::Attempt;
use crate::settler::{self, Done};

/// A batch that passes whole lets the next one be so many times as large.
const GROWTH: u32 = 4;

/// What became of a batch.
enum Relayed {
    Whole,
    /// It stopped at a message. The next batch has one, whose refusal is then certainly its own.
    Stopped,
    Blocked,
}

impl PushQueue {
    /// Receives and publishes until `push` changes.
    pub(super) async fn relay_until_changed(
        self: &Arc<Self>,
        permits: &Arc<Semaphore>,
        done: &mpsc::Sender<Done>,
    ) {
        let mut pace = Pace::new(self.push.max_per_second.map(f64::from));
        let mut batch_max = limit::RECEIVE_MESSAGES_MAX;
        let mut blocks = 0;
        while self.is_current() {
            pace.ready().await;
            let request = ReceiveRequest {
                max: batch_max.min(pace.allowance()),
                wait_seconds: Some(WAIT_SECONDS),
                visibility_seconds: Some(self.push.timeout_seconds + SETTLE_SECONDS),
                max_per_key: None,
                untried: false,
            };
            let messaging = self.shared.service.messaging();
            let received = match messaging.receive_to_push(&self.queue, request, None).await {
                Ok(received) if received.messages.is_empty() => continue,
                Ok(received) => received,
                Err(denied) => {
                    let queue = &self.queue.name;
                    tracing::debug!(%queue, code = denied.code(), "cannot receive for a relay");
                    tokio::time::sleep(TRY_AGAIN_AFTER).await;
                    continue;
                }
            };
            pace.spend(u32::try_from(received.messages.len()).unwrap_or(u32::MAX));

            // As a request does, a batch holds a permit and ends even if the task is stopped.
            let permit = Arc::clone(permits).acquire_owned().await;
            let relay = Arc::clone(self);
            let done = done.clone();
            let batch = tokio::spawn(async move {
                let relayed = relay.relay(&received.messages, blocks, &done).await;
                drop((permit, received));
                relayed
            });

            (batch_max, blocks) = match batch.await {
                Ok(Relayed::Whole) => ((batch_max * GROWTH).min(limit::RECEIVE_MESSAGES_MAX), 0),
                Ok(Relayed::Stopped) | Err(_) => (1, 0),
                Ok(Relayed::Blocked) => (1, blocks + 1),
            };
        }
    }

    /// Publishes and settles a batch. `blocks` counts the blocked batches just before it.
    async fn relay(
        &self,
        messages: &[LeasedEvent],
        blocks: u32,
        done: &mpsc::Sender<Done>,
    ) -> Relayed {
        if !self.is_current() {
            self.settle_now(messages, SettleAction::Return).await;
            return Relayed::Stopped;
        }

        let began = Instant::now();
        let first = &messages[0];
        let events = Vec::from_iter(
            messages
                .iter()
                .map_while(|message| to_feed_message(message).ok()),
        );
        let refusal = match self.publish(events).await {
            Ok(count @ 1..) => {
                self.record_request(began, first, Some(StatusCode::OK), String::new());
                self.update_health(&PushResult::Taken, Attempt::First).await;
                return self.finish_batch(messages, count, done).await;
            }
            Ok(0) | Err(_) if messages.len() > 1 => None,
            Ok(0) => Some(Unpublishable::permanent("invalid_event")),
            Err(FeedError::Missing) => None,
            Err(FeedError::Refused(error)) => Some(Unpublishable::by_topic(&error, true)),
            Err(FeedError::Failed(error)) => Some(Unpublishable::by_topic(&error, false)),
            Err(FeedError::Blocked(error)) => {
                self.settle_now(messages, SettleAction::Return).await;
                self.wait_for_topic(&error, blocks).await;
                return Relayed::Blocked;
            }
        };

        let verdict = refusal.map(|refusal| self.refuse(first, began, refusal));
        let settling = self.settling(first.lease.receipt, verdict.as_ref());
        self.settle_now(messages, settling).await;
        Relayed::Stopped
    }

    /// Acknowledges the first `count` messages, and returns the others uncounted.
    async fn finish_batch(
        &self,
        messages: &[LeasedEvent],
        count: usize,
        done: &mpsc::Sender<Done>,
    ) -> Relayed {
        let (published, rest) = messages.split_at(count);
        if rest.is_empty() {
            // The next receive need not wait for these acks.
            for message in published {
                self.settle(message.lease.receipt, Some(&PushResult::Taken), done)
                    .await;
            }
            return Relayed::Whole;
        }

        self.settle_now(published, SettleAction::Succeed).await;
        self.settle_now(rest, SettleAction::Return).await;
        Relayed::Stopped
    }

    /// Settles messages before the next receive, so that no later message overtakes them.
    async fn settle_now(&self, messages: &[LeasedEvent], settling: SettleAction) {
        let receipts = messages.iter().map(|message| message.lease.receipt);
        let queue = self.queue.name.as_str();
        settler::settle(&self.shared.service, queue, receipts.collect(), settling).await;
    }
}

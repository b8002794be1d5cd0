//! Publishes the messages of a queue to a topic, one batch after the other.
//!
//! A batch stops at its first refusal, which a limit of the whole request can cause too. Messages
//! are then published singly, until the topic accepts them again.

use std::sync::Arc;

use futures::future::join_all;
use http::StatusCode;
use millrace_model::limit;
use millrace_model::ports::LeasedEvent;
use millrace_service::{FeedError, Pace, ReceiveRequest, ServiceError, SettleAction};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::feed::{Unpublishable, to_feed_message};
use super::{PushQueue, SETTLE_SECONDS, TRY_AGAIN_AFTER, WAIT_SECONDS};
use crate::answer::PushResult;
use crate::health::Attempt;
use crate::settler::{self, Done};

/// A batch that passes whole lets the next one be so many times as large.
const GROWTH: u32 = 4;

/// The most single publishes at once.
const SINGLES_MAX: u32 = 128;

/// How the next messages are published.
#[derive(Clone, Copy)]
enum Mode {
    /// Up to so many in one request.
    Batch(u32),
    /// Concurrently, as many as were refused lately, so that a run of bad events is passed soon.
    Singly { refusals: u32 },
    /// One, after so many have found the topic blocked.
    Probe { blocks: u32 },
}

/// What became of a message that was published by itself.
enum Single {
    Passed,
    Refused,
    Blocked(ServiceError),
}

impl PushQueue {
    /// Receives and publishes until `push` changes.
    pub(super) async fn relay_until_changed(
        self: &Arc<Self>,
        permits: &Arc<Semaphore>,
        done: &mpsc::Sender<Done>,
    ) {
        let mut pace = Pace::new(self.push.max_per_second.map(f64::from));
        let mut mode = Mode::Batch(limit::RECEIVE_MESSAGES_MAX);
        while self.is_current() {
            pace.ready().await;
            let request = self.relay_request(mode, pace.allowance());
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

            // As a request does, a round holds a permit and ends even if the task is stopped.
            let permit = Arc::clone(permits).acquire_owned().await;
            let relay = Arc::clone(self);
            let done = done.clone();
            let round = tokio::spawn(async move {
                let next = relay.relay(&received.messages, mode, &done).await;
                drop((permit, received));
                next
            });
            mode = round.await.unwrap_or(Mode::Singly { refusals: 0 });
        }
    }

    fn relay_request(&self, mode: Mode, allowed: u32) -> ReceiveRequest {
        let (max, max_per_key) = match mode {
            Mode::Batch(max) => (max, None),
            Mode::Singly { refusals } => (refusals.clamp(1, SINGLES_MAX), self.max_per_key()),
            Mode::Probe { .. } => (1, None),
        };
        ReceiveRequest {
            max: max.min(allowed),
            wait_seconds: Some(WAIT_SECONDS),
            visibility_seconds: Some(self.push.timeout_seconds + SETTLE_SECONDS),
            max_per_key,
            untried: false,
        }
    }

    /// Publishes and settles messages, and returns the mode for the next ones.
    async fn relay(&self, messages: &[LeasedEvent], mode: Mode, done: &mpsc::Sender<Done>) -> Mode {
        if !self.is_current() {
            self.give_back(messages).await;
            return mode;
        }
        let (mut refusals, blocks) = match mode {
            Mode::Batch(max) if messages.len() > 1 => {
                return self.relay_batch(messages, max, done).await;
            }
            Mode::Batch(_) => (0, 0),
            Mode::Singly { refusals } => (refusals, 0),
            Mode::Probe { blocks } => (0, blocks),
        };

        let singles = messages
            .iter()
            .map(|message| self.relay_single(message, done));
        let mut next = match mode {
            Mode::Batch(max) => Mode::Batch(max),
            Mode::Singly { .. } | Mode::Probe { .. } => Mode::Batch(GROWTH),
        };
        for single in join_all(singles).await {
            match single {
                Single::Passed => {}
                Single::Refused => {
                    refusals = refusals.saturating_add(1);
                    next = Mode::Singly { refusals };
                }
                Single::Blocked(error) => {
                    self.wait_for_topic(&error, blocks).await;
                    let blocks = blocks.saturating_add(1);
                    return Mode::Probe { blocks };
                }
            }
        }
        next
    }

    async fn relay_batch(
        &self,
        messages: &[LeasedEvent],
        max: u32,
        done: &mpsc::Sender<Done>,
    ) -> Mode {
        let began = Instant::now();
        let events = messages
            .iter()
            .map_while(|message| to_feed_message(message).ok());
        let count = self.publish(events.collect()).await.unwrap_or(0);

        let (published, rest) = messages.split_at(count);
        self.acknowledge(published, began, done).await;
        if rest.is_empty() {
            return Mode::Batch((max * GROWTH).min(limit::RECEIVE_MESSAGES_MAX));
        }
        self.give_back(rest).await;
        Mode::Singly { refusals: 0 }
    }

    async fn relay_single(&self, message: &LeasedEvent, done: &mpsc::Sender<Done>) -> Single {
        let began = Instant::now();
        let messages = std::slice::from_ref(message);
        let published = match to_feed_message(message) {
            Ok(event) => self.publish(vec![event]).await,
            Err(problems) => Err(FeedError::Refused(ServiceError::Problems(problems))),
        };

        let refusal = match published {
            Ok(_) => {
                self.acknowledge(messages, began, done).await;
                return Single::Passed;
            }
            Err(FeedError::Missing) => {
                self.give_back(messages).await;
                return Single::Passed;
            }
            Err(FeedError::Blocked(error)) => {
                self.give_back(messages).await;
                return Single::Blocked(error);
            }
            Err(FeedError::Refused(error)) => Unpublishable::by_topic(&error, true),
            Err(FeedError::Failed(error)) => Unpublishable::by_topic(&error, false),
        };

        let verdict = self.refuse(message, began, refusal);
        self.settle(message.lease.receipt, Some(&verdict), done)
            .await;
        Single::Refused
    }

    /// Hands published messages to the settler. The next receive need not wait for their acks.
    async fn acknowledge(
        &self,
        messages: &[LeasedEvent],
        began: Instant,
        done: &mpsc::Sender<Done>,
    ) {
        let Some(first) = messages.first() else {
            return;
        };
        self.record_request(began, first, Some(StatusCode::OK), String::new());
        self.update_health(&PushResult::Taken, Attempt::First).await;

        for message in messages {
            let receipt = message.lease.receipt;
            self.settle(receipt, Some(&PushResult::Taken), done).await;
        }
    }

    /// Returns messages uncounted before the next receive, so that no later one overtakes them.
    async fn give_back(&self, messages: &[LeasedEvent]) {
        let receipts = messages.iter().map(|message| message.lease.receipt);
        let queue = self.queue.name.as_str();
        settler::settle(
            &self.shared.service,
            queue,
            receipts.collect(),
            SettleAction::Return,
        )
        .await;
    }
}

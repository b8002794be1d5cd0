//! What relays and replies share: the publish, the verdict on a refusal, and the wait for a topic.

use std::time::Duration;

use millrace_model::config::push::{TOPIC_BLOCKED, UNPUBLISHABLE};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Event, Problem, Refusal};
use millrace_service::{Feed, FeedError, FeedMessage, ServiceError};
use tokio::time::Instant;

use super::PushQueue;
use crate::answer::{PushResult, shortened};
use crate::health::{Attempt, FailureCause};
use crate::id;

/// The first and the longest pause before a blocked topic is tried again.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A message or a response that gives no event.
pub(super) struct Unpublishable {
    /// Quotes nothing, so that the doctor can show it.
    cause: String,
    /// For the dead letter. It can quote the event.
    detail: Option<String>,
    is_permanent: bool,
}

impl Unpublishable {
    pub(super) fn permanent(cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            detail: None,
            is_permanent: true,
        }
    }

    pub(super) fn transient(cause: impl Into<String>) -> Self {
        Self {
            is_permanent: false,
            ..Self::permanent(cause)
        }
    }

    pub(super) fn by_topic(error: &ServiceError, is_permanent: bool) -> Self {
        let declined = error.to_declined();
        let detail = match declined.pointer {
            Some(pointer) => format!("{pointer}: {}", declined.detail),
            None => declined.detail,
        };
        Self {
            cause: declined.code,
            detail: Some(detail),
            is_permanent,
        }
    }
}

/// Parses a message into what the topic gets for it.
pub(super) fn to_feed_message(message: &LeasedEvent) -> Result<FeedMessage, Vec<Problem>> {
    Ok(FeedMessage {
        id: id::of_message(message),
        sequence: message.lease.receipt.sequence,
        event: Event::from_stored(message.event.clone())?,
    })
}

impl PushQueue {
    pub(super) fn feed(&self) -> &Feed {
        self.feed
            .as_ref()
            .expect("only a push with a topic publishes")
    }

    /// Publishes events in order, and returns how many from the start are stored.
    pub(super) async fn publish(&self, messages: Vec<FeedMessage>) -> Result<usize, FeedError> {
        let service = self.shared.service.for_job(&self.queue.name);
        let count = service.messaging().feed(self.feed(), messages).await?;
        self.shared.metrics.count_publishes("published", count);
        Ok(count)
    }

    /// Records why a message gives no event, and returns the verdict on it.
    pub(super) fn refuse(
        &self,
        message: &LeasedEvent,
        began: Instant,
        refusal: Unpublishable,
    ) -> PushResult {
        let mut reason = format!("{UNPUBLISHABLE}: {}", refusal.cause);
        self.record_request(began, message, None, reason.clone());
        self.shared.metrics.count_publishes("refused", 1);

        // An endpoint may repeat the credentials in its response.
        let has_credentials = self.push.headers.is_some() || self.push.oauth.is_some();
        if let Some(detail) = refusal.detail
            && !has_credentials
        {
            reason = shortened(format!("{reason}: {detail}"));
        }

        // Without a dead-letter queue, a rejection would delete the message.
        if refusal.is_permanent && self.queue.settings.config.dead_letter.is_some() {
            return PushResult::Rejected(reason);
        }
        PushResult::Refused {
            blame: FailureCause::Message,
            reason,
            retry_after: None,
        }
    }

    /// Pauses after `blocks` earlier publishes in a row have found the topic blocked too.
    pub(super) async fn wait_for_topic(&self, error: &ServiceError, blocks: u32) {
        self.shared.metrics.count_publishes("blocked", 1);

        // A moment is no failure: rate limits and busy consumers block a topic all the time.
        let pause = (PAUSE_MIN * 2_u32.pow(blocks.min(10))).min(PAUSE_MAX);
        if pause == PAUSE_MAX {
            let reason = format!("{TOPIC_BLOCKED}: {}", self.describe_block(error));
            self.record_obstacle(Instant::now(), &reason);
            self.failed(FailureCause::Either, Attempt::Retry, &reason, None);
        }
        tokio::time::sleep(pause).await;
    }

    /// Names the cause and its place. A publisher of the topic would learn as much.
    fn describe_block(&self, error: &ServiceError) -> String {
        let account = self.queue.name.account().unwrap_or_default();
        let topic = self.push.fed_topic().map(|topic| topic.short(account));
        let topic = topic.expect("only a push with a topic publishes");
        match error {
            ServiceError::Refused(Refusal::QueueFull(queue)) => {
                let queue = account.short(queue);
                format!("queue_full in queue {queue}, behind topic {topic}")
            }
            error => format!("{} in topic {topic}", error.code()),
        }
    }
}

//! Pulls from a queue of Millrace, by its own API.

use std::collections::BTreeSet;
use std::fmt;

use millrace_model::config::link::ClusterTag;
use millrace_model::config::queue::QueueCounters;
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::{QueueId, Timestamp, base::digest, limit};
use millrace_service::SourceHistory;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{
    Limits, Pending, Poll, ResponseContext, Source, SourceMessage, VISIBILITY_SECONDS, queue_name,
};
use crate::client::{Reply, ResponseLimits};
use crate::failure::Failure;
use crate::worker::Worker;

/// The size limit of the fields of a received message other than its event.
const FRAME_BYTES_MAX: usize = 2_048;

/// The limit for a response without events. The largest are a queue with all its labels, a user
/// with all policies, and 1,000 failed receipts.
const DOCUMENT: ResponseLimits = ResponseLimits::at_once(512 << 10);

pub(super) struct Millrace;

/// The response of `/v1/me`.
#[derive(Deserialize)]
struct Me {
    cluster: Option<ClusterTag>,
}

#[derive(Deserialize)]
struct Queue {
    counters: QueueCounters,
}

/// The response to a receive.
#[derive(Deserialize)]
struct Received<'a> {
    #[serde(borrow, deserialize_with = "deserialize_batch")]
    messages: Vec<Leased<'a>>,
}

#[derive(Deserialize)]
struct Leased<'a> {
    receipt: String,
    sequence: u64,
    #[serde(default)]
    receive_count: u32,
    #[serde(with = "millrace_model::time::text")]
    enqueued_at: Timestamp,
    dead_letter: Option<DeadLetter>,
    #[serde(borrow)]
    event: &'a RawValue,
}

#[derive(Deserialize)]
struct DeadLetter {
    queue: String,
    sequence: u64,
    reason: String,
    detail: Option<String>,
    receives: u32,
    #[serde(default, with = "millrace_model::time::text::optional")]
    first_received_at: Option<Timestamp>,
    #[serde(with = "millrace_model::time::text")]
    dead_at: Timestamp,
}

/// The response to an extension of leases.
#[derive(Deserialize)]
struct Extended {
    failed: Vec<Failed>,
}

#[derive(Deserialize)]
struct Failed {
    receipt: String,
    code: String,
}

impl Source for Millrace {
    fn limits(&self, _: &Worker) -> Limits {
        Limits {
            batch: limit::RECEIVE_MESSAGES_MAX,
            receives: 4,
            wait_seconds_min: 0,
            wait_seconds_max: 20,
        }
    }

    fn identify<'a>(&self, worker: &'a Worker) -> Pending<'a, Option<ClusterTag>> {
        Box::pin(async {
            let reply = worker.client.native("/v1/me", Vec::new(), DOCUMENT).await?;
            Ok(worker.client.json::<Me>(reply).await?.cluster)
        })
    }

    fn receive<'a>(&self, worker: &'a Worker, poll: Poll) -> Pending<'a, Vec<SourceMessage>> {
        let mut request = json!({"max": poll.max, "wait_seconds": poll.wait_seconds,
            "visibility_seconds": VISIBILITY_SECONDS});
        if worker.has_fifo_queue() {
            request["attempt"] = format!("link-{:x}", poll.attempt).into();
        }

        let count_max = poll.max as usize;
        let event_bytes_max =
            (count_max * limit::STORED_EVENT_BYTES_MAX).min(limit::RECEIVE_BYTES_MAX as usize);
        let response_limits = ResponseLimits {
            bytes_max: event_bytes_max + (count_max + 1) * FRAME_BYTES_MAX,
            wait_seconds: poll.wait_seconds,
        };

        Box::pin(async move {
            let reply = post(worker, "receive", &request, response_limits).await?;
            let context = ResponseContext::new(worker, queue_name(worker), &reply.charge);
            let parse = move |Reply { text, .. }| {
                let Received { messages } = serde_json::from_slice(&text)?;
                let messages = messages.into_iter().take(count_max);
                messages
                    .map(|leased| leased.convert(&context, &text))
                    .collect()
            };
            worker.client.parse(reply, parse).await
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, bool> {
        let request = json!({"receipts": receipts, "late": true});
        Box::pin(async move { post(worker, "ack", &request, DOCUMENT).await.map(|_| true) })
    }

    fn extend<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, Vec<bool>> {
        let request = json!({"receipts": receipts, "visibility_seconds": VISIBILITY_SECONDS});
        Box::pin(async move {
            let reply = post(worker, "extend", &request, DOCUMENT).await?;
            let Extended { failed } = worker.client.json(reply).await?;
            if failed.iter().any(|failure| failure.code == "queue_moving") {
                return Err(Failure::new("queue_moving", "the remote queue is moving"));
            }

            let expired =
                BTreeSet::from_iter(failed.iter().map(|failure| failure.receipt.as_str()));
            Ok(receipts
                .iter()
                .map(|receipt| !expired.contains(receipt))
                .collect())
        })
    }

    fn release<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, ()> {
        let request = json!({ "receipts": receipts });
        Box::pin(async move { post(worker, "release", &request, DOCUMENT).await.map(drop) })
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Pending<'a, u64> {
        let path = format!("/v1/queues/{}", queue_name(worker));
        Box::pin(async move {
            let reply = worker.client.native(&path, Vec::new(), DOCUMENT).await?;
            let Queue { counters } = worker.client.json(reply).await?;
            let counts = [counters.ready, counters.leased, counters.delayed];
            Ok(counts.into_iter().fold(0, u64::saturating_add))
        })
    }
}

/// Calls an operation of the remote queue, such as `receive` or `ack`.
async fn post(
    worker: &Worker,
    operation: &str,
    body: &Value,
    limits: ResponseLimits,
) -> Result<Reply, Failure> {
    let path = format!("/v1/queues/{}/{operation}", queue_name(worker));
    let body = body.to_string().into();
    worker.client.native(&path, body, limits).await
}

impl Leased<'_> {
    /// Converts a received message. Its event stays a slice of the response's `body`.
    fn convert(
        self,
        context: &ResponseContext,
        body: &bytes::Bytes,
    ) -> serde_json::Result<SourceMessage> {
        let text = body.slice_ref(self.event.get().as_bytes());

        // The sequence alone is no id: restored clusters and other clusters use the same ones.
        let enqueued_at = self.enqueued_at;
        let digest = digest::of(&text).to_string();
        let id = format!(
            "{}/{}/{}/{digest:.16}",
            context.queue, self.sequence, enqueued_at.0
        );

        // The link's own receive does not count, and the source's clock may be ahead.
        let history = SourceHistory {
            receives: self.receive_count.saturating_sub(1),
            sent_at: Some(enqueued_at.min(context.now)),
            letter: self
                .dead_letter
                .map(|letter| letter.into_origin(context.now)),
        };
        context.message(id, self.receipt, text, history)
    }
}

impl DeadLetter {
    /// Converts the source's description. The queue's id is resolved when the message is stored.
    fn into_origin(self, now: Timestamp) -> DeadLetterOrigin {
        DeadLetterOrigin {
            queue: QueueId(0),
            name: self.queue,
            sequence: self.sequence,
            receive_count: self.receives,
            first_received_at: self.first_received_at,
            dead_at: self.dead_at.min(now),
            cause: serde_json::from_value(self.reason.into()).unwrap_or(DeadLetterReason::Rejected),
            reason: self.detail,
        }
    }
}

/// Reads a list of messages, and fails before it is longer than a batch can be.
fn deserialize_batch<'de: 'a, 'a, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Leased<'a>>, D::Error> {
    struct BatchVisitor;

    impl<'de> Visitor<'de> for BatchVisitor {
        type Value = Vec<Leased<'de>>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a batch of messages")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
            let mut messages = Vec::new();
            while let Some(item) = items.next_element()? {
                if messages.len() == limit::RECEIVE_MESSAGES_MAX as usize {
                    return Err(A::Error::invalid_length(messages.len() + 1, &self));
                }
                messages.push(item);
            }
            Ok(messages)
        }
    }

    deserializer.deserialize_seq(BatchVisitor)
}

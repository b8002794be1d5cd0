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

use super::{Arrival, Limits, Message, Pending, Poll, Source, VISIBILITY_SECONDS, queue_name};
use crate::client::{Expect, Reply};
use crate::failure::Failure;
use crate::worker::Worker;

/// The fields of a received message beside its event.
const FRAME_BYTES_MAX: usize = 2_048;

/// A queue with all its labels, a user with all policies, or 1,000 failed receipts.
const DOCUMENT: Expect = Expect::at_once(512 << 10);

pub(super) struct Millrace;

#[derive(Deserialize)]
struct Me {
    cluster: Option<ClusterTag>,
}

#[derive(Deserialize)]
struct Queue {
    counters: QueueCounters,
}

#[derive(Deserialize)]
struct Received<'a> {
    #[serde(borrow, deserialize_with = "one_batch")]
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

    fn receive<'a>(&self, worker: &'a Worker, poll: Poll) -> Pending<'a, Vec<Message>> {
        let mut request = json!({"max": poll.max, "wait_seconds": poll.wait_seconds,
            "visibility_seconds": VISIBILITY_SECONDS});
        if worker.has_fifo_queue() {
            request["attempt"] = format!("link-{:x}", poll.attempt).into();
        }
        let (max, largest) = (poll.max as usize, limit::STORED_EVENT_BYTES_MAX);
        let events = (max * largest).min(limit::RECEIVE_BYTES_MAX as usize);
        let expect = Expect {
            bytes_max: events + (max + 1) * FRAME_BYTES_MAX,
            wait_seconds: poll.wait_seconds,
        };
        Box::pin(async move {
            let reply = post(worker, "receive", &request, expect).await?;
            let arrival = Arrival::new(worker, queue_name(worker), &reply.charge);
            let parse = move |Reply { text, .. }| {
                let Received { messages } = serde_json::from_slice(&text)?;
                let messages = messages.into_iter().take(max);
                messages.map(|it| it.convert(&arrival, &text)).collect()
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
            if failed.iter().any(|it| it.code == "queue_moving") {
                return Err(Failure::new("queue_moving", "the remote queue is moving"));
            }
            let failed = BTreeSet::from_iter(failed.iter().map(|it| it.receipt.as_str()));
            Ok(receipts.iter().map(|it| !failed.contains(it)).collect())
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

async fn post(worker: &Worker, verb: &str, body: &Value, expect: Expect) -> Result<Reply, Failure> {
    let path = format!("/v1/queues/{}/{verb}", queue_name(worker));
    let body = body.to_string().into();
    worker.client.native(&path, body, expect).await
}

impl Leased<'_> {
    fn convert(self, arrival: &Arrival, body: &bytes::Bytes) -> serde_json::Result<Message> {
        let text = body.slice_ref(self.event.get().as_bytes());
        // Restored clusters, and queues of other clusters, use the same sequences.
        let (at, digest) = (self.enqueued_at, digest::of(&text).to_string());
        let id = format!("{}/{}/{}/{digest:.16}", arrival.queue, self.sequence, at.0);
        let past = SourceHistory {
            receives: self.receive_count.saturating_sub(1),
            sent_at: Some(at.min(arrival.now)),
            letter: self.dead_letter.map(|it| it.into_letter(arrival.now)),
        };
        arrival.message(id, self.receipt, text, past)
    }
}

impl DeadLetter {
    fn into_letter(self, now: Timestamp) -> DeadLetterOrigin {
        DeadLetterOrigin {
            queue: QueueId(0),
            name: self.queue,
            sequence: self.sequence,
            receive_count: self.receives,
            first_received_at: self.first_received_at,
            dead_at: self.dead_at.min(now),
            death: serde_json::from_value(self.reason.into()).unwrap_or(DeadLetterReason::Rejected),
            reason: self.detail,
        }
    }
}

/// Reads a list of messages, and fails before it is longer than a batch can be.
fn one_batch<'de: 'a, 'a, D: Deserializer<'de>>(from: D) -> Result<Vec<Leased<'a>>, D::Error> {
    struct Batch;
    impl<'de> Visitor<'de> for Batch {
        type Value = Vec<Leased<'de>>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a batch of messages")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
            let mut all = Vec::new();
            while let Some(item) = items.next_element()? {
                if all.len() == limit::RECEIVE_MESSAGES_MAX as usize {
                    return Err(A::Error::invalid_length(all.len() + 1, &self));
                }
                all.push(item);
            }
            Ok(all)
        }
    }
    from.deserialize_seq(Batch)
}

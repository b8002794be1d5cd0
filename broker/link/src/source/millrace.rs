//! Pulls from a queue of Millrace, by its own API.

use millrace_model::link::ClusterTag;
use millrace_model::queue::QueueCounters;
use millrace_model::{Timestamp, digest, limit};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{Limits, Message, Reply, Source, VISIBILITY_SECONDS, queue_name};
use crate::client::parse;
use crate::worker::Worker;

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
    #[serde(borrow)]
    messages: Vec<Leased<'a>>,
}

#[derive(Deserialize)]
struct Leased<'a> {
    receipt: String,
    sequence: u64,
    #[serde(with = "millrace_model::time::text")]
    enqueued_at: Timestamp,
    #[serde(borrow)]
    event: &'a RawValue,
}

impl Source for Millrace {
    fn limits(&self, _: &Worker) -> Limits {
        Limits {
            batch: limit::RECEIVE_MESSAGES_MAX,
            receives: 4,
            wait_seconds_min: 0,
        }
    }

    fn identify<'a>(&self, worker: &'a Worker) -> Reply<'a, Option<ClusterTag>> {
        Box::pin(async {
            Ok(parse::<Me>(&worker.client.native("/v1/me", Vec::new(), 0).await?)?.cluster)
        })
    }

    fn receive<'a>(
        &self,
        worker: &'a Worker,
        max: u32,
        wait_seconds: u32,
    ) -> Reply<'a, Vec<Message>> {
        let request = json!({"max": max, "wait_seconds": wait_seconds,
            "visibility_seconds": VISIBILITY_SECONDS});
        Box::pin(async move {
            let queue = queue_name(worker);
            let body = worker
                .client
                .native(
                    &format!("/v1/queues/{queue}/receive"),
                    request.to_string().into(),
                    wait_seconds,
                )
                .await?;
            let message = |it: Leased<'_>| {
                let text = body.slice_ref(it.event.get().as_bytes());
                // Restored clusters, and queues of other clusters, use the same sequences.
                let id = format!(
                    "{queue}/{}/{}/{:.16}",
                    it.sequence,
                    it.enqueued_at.0,
                    digest::of(&text).to_string()
                );
                Message::parse(id, it.receipt, it.enqueued_at, text)
            };
            Ok(parse::<Received<'_>>(&body)?
                .messages
                .into_iter()
                .take(max as usize)
                .map(message)
                .collect())
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [String]) -> Reply<'a, ()> {
        let (path, request) = (
            format!("/v1/queues/{}/ack", queue_name(worker)),
            json!({ "receipts": receipts }),
        );
        Box::pin(async move {
            worker
                .client
                .native(&path, request.to_string().into(), 0)
                .await
                .map(drop)
        })
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Reply<'a, u64> {
        let path = format!("/v1/queues/{}", queue_name(worker));
        Box::pin(async move {
            Ok(
                parse::<Queue>(&worker.client.native(&path, Vec::new(), 0).await?)?
                    .counters
                    .entries(),
            )
        })
    }
}

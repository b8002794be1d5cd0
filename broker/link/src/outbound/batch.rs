//! One request of an outbound link.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::config::link::{BatchHead, BatchReceipt};
use millrace_model::log::query::PeekedEntry;
use millrace_service::MemoryReservation;
use serde_json::json;
use tokio::time::Instant;

use super::target::{LoopFilter, topic_sequence};
use crate::client::ResponseLimits;
use crate::failure::Failure;
use crate::worker::Worker;

/// Keeps a faulty target's count from overflowing the statistics.
const COUNT_MAX: u64 = 1 << 48;

pub(super) struct Batch {
    head: BatchHead,
    events: Vec<Bytes>,
    echoes: u64,
    last_read: u64,
    topic_sequences: Vec<u64>,
}

/// A batch with its response.
pub(super) struct Sent {
    /// `None` if all entries were echoes, so that there was no request.
    pub(super) response: Option<Result<BatchReceipt, Failure>>,
    pub(super) events: u64,
    pub(super) echoes: u64,
    /// The last sequence that was sent.
    pub(super) last_sent: u64,
    /// The last sequence that was sent or skipped.
    pub(super) last_read: u64,
    /// The sequences that its entries have in the topic.
    pub(super) topic_sequences: Vec<u64>,
    pub(super) took: Duration,
}

impl Batch {
    /// An empty batch, which reads the target's mark.
    pub(super) fn new(worker: &Worker, stream: u64, after: u64) -> Self {
        let head = BatchHead {
            cluster: worker.client.cluster,
            stream,
            after,
            sequences: Vec::new(),
            time: 0,
        };
        Self {
            head,
            events: Vec::new(),
            echoes: 0,
            last_read: 0,
            topic_sequences: Vec::new(),
        }
    }

    pub(super) fn sequences(&self) -> &[u64] {
        &self.head.sequences
    }

    /// Adds the entries that are not echoes.
    pub(super) fn fill(&mut self, entries: Vec<(PeekedEntry, Bytes)>, loop_filter: &LoopFilter) {
        for (entry, event) in entries {
            self.last_read = entry.sequence;
            self.topic_sequences.extend(topic_sequence(&entry));
            if loop_filter.is_echo(&entry, &event) {
                self.echoes += 1;
                continue;
            }

            self.head.sequences.push(entry.sequence);
            self.head.time = self.head.time.max(entry.enqueued_at.0);
            self.events.push(event);
        }
    }

    /// Posts the batch unless it is empty, and holds the reservations until the response arrives.
    pub(super) async fn send(
        mut self,
        worker: Arc<Worker>,
        _reservations: [MemoryReservation; 2],
    ) -> Sent {
        let began = Instant::now();
        let topic_sequences = std::mem::take(&mut self.topic_sequences);
        let events = self.events.len() as u64;
        let echoes = self.echoes;
        let last_read = self.last_read;
        let last_sent = self.sequences().last().copied().unwrap_or(0);

        let response = if events == 0 {
            None
        } else {
            Some(self.post(&worker).await)
        };
        Sent {
            response,
            events,
            echoes,
            last_sent,
            last_read,
            topic_sequences,
            took: began.elapsed(),
        }
    }

    pub(super) async fn post(self, worker: &Worker) -> Result<BatchReceipt, Failure> {
        let remote = &worker.config().remote;
        let path = match (&remote.topic, &remote.queue) {
            (Some(topic), _) => format!("/v1/topics/{topic}/link"),
            (None, queue) => format!(
                "/v1/queues/{}/link",
                queue.as_ref().expect("the configuration was checked")
            ),
        };

        let reply = worker
            .client
            .native(&path, self.into_body(), ResponseLimits::SMALL);
        let receipt: BatchReceipt = worker.client.json(reply.await?).await?;
        if receipt.count > COUNT_MAX {
            return Err(Failure::new(
                "invalid_response",
                "the target reports an impossible count",
            ));
        }
        Ok(receipt)
    }

    /// The stored events are JSON already, and are copied unparsed.
    fn into_body(self) -> Vec<u8> {
        let mut body = format!("{{\"head\":{}", json!(self.head)).into_bytes();
        body.reserve(
            self.events
                .iter()
                .map(|event| event.len() + 1)
                .sum::<usize>()
                + 16,
        );

        for (index, event) in self.events.iter().enumerate() {
            body.extend_from_slice(if index == 0 { b",\"events\":[" } else { b"," });
            body.extend_from_slice(event);
        }
        body.extend_from_slice(if self.events.is_empty() { b"}" } else { b"]}" });
        body
    }
}

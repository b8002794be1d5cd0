//! Pulls from Tencent CMQ, by the API at `/v2/index.php`.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Request;
use http::header::{CONTENT_TYPE, HOST};
use millrace_compat::{MessageAttributes, PulledMessage};
use millrace_model::Timestamp;
use millrace_trust::qcloud;
use serde::Deserialize;

use super::{Limits, Pending, Poll, ResponseContext, Source, SourceMessage, bounded, queue_name};
use crate::client::{Reply, ResponseLimits, host, origin};
use crate::failure::Failure;
use crate::worker::Worker;

const PATH: &str = "/v2/index.php";
const INVALID_RECEIPT: i64 = 4430;
const NO_MESSAGE: i64 = 7000;
const LEASE_MS_MAX: u64 = 12 * 3_600_000;

pub(super) struct Cmq;

/// The response to any of the three actions. Errors come with status 200.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    code: i64,
    message: Option<String>,
    msg_info_list: Option<Vec<Leased>>,
    error_list: Option<Vec<Failed>>,
    active_msg_num: Option<u64>,
    inactive_msg_num: Option<u64>,
    delay_msg_num: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Leased {
    msg_id: String,
    msg_body: String,
    receipt_handle: String,
    enqueue_time: u64,
    next_visible_time: Option<u64>,
    dequeue_count: Option<u32>,
    msg_tag: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Failed {
    code: i64,
}

impl Source for Cmq {
    fn limits(&self, _: &Worker) -> Limits {
        Limits {
            batch: 16,
            receives: 16,
            wait_seconds_min: 1,
            // TDMQ delays messages by up to the length of a longer poll.
            wait_seconds_max: 3,
        }
    }

    fn receive<'a>(&self, worker: &'a Worker, poll: Poll) -> Pending<'a, Vec<SourceMessage>> {
        let input = [
            ("numOfMsg", poll.max),
            ("pollingWaitSeconds", poll.wait_seconds),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_string()));

        Box::pin(async move {
            let reply = call(worker, "BatchReceiveMessage", input.into(), poll.expect()).await?;
            let context = ResponseContext::new(worker, queue_name(worker), &reply.charge);
            let parse = move |Reply { text, .. }| {
                let mut response: Response = bounded(&text)?;
                let messages = response.msg_info_list.take().into_iter().flatten();
                let messages = messages
                    .take(poll.max as usize)
                    .map(|leased| leased.convert(&context));
                Ok((response, messages.collect::<Result<_, _>>()?))
            };
            let (response, messages) = worker.client.parse(reply, parse).await?;
            response.check(worker).map(|_| messages)
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, bool> {
        let input = (1..)
            .zip(receipts)
            .map(|(number, receipt)| (format!("receiptHandle.{number}"), (*receipt).to_owned()))
            .collect();
        Box::pin(async move {
            let response = call_small(worker, "BatchDeleteMessage", input).await?;
            Ok(response.error_list.is_none_or(|errors| errors.is_empty()))
        })
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Pending<'a, u64> {
        Box::pin(async {
            let stats = call_small(worker, "GetQueueAttributes", BTreeMap::new()).await?;
            let counts = [
                stats.active_msg_num,
                stats.inactive_msg_num,
                stats.delay_msg_num,
            ];
            Ok(counts.into_iter().flatten().fold(0, u64::saturating_add))
        })
    }
}

impl Response {
    /// Fails if the response reports an error other than an empty queue or expired receipts.
    fn check(self, worker: &Worker) -> Result<Self, Failure> {
        let errors = self.error_list.as_deref().unwrap_or_default();
        let are_expired =
            !errors.is_empty() && errors.iter().all(|error| error.code == INVALID_RECEIPT);
        if matches!(self.code, 0 | NO_MESSAGE) || are_expired {
            return Ok(self);
        }

        let detail = format!("{} responded with an error", origin(worker.client.url()));
        let code = self.code.to_string();
        let text = self.message.unwrap_or_default();
        Err(worker.client.failure(&code, &detail, &text))
    }
}

impl Leased {
    fn convert(self, context: &ResponseContext) -> serde_json::Result<SourceMessage> {
        let time = |seconds: u64| Timestamp(seconds.saturating_mul(1_000));
        let tags = self.msg_tag.filter(|tags| !tags.is_empty());
        let message = PulledMessage {
            id: self.msg_id,
            queue: context.queue.clone(),
            sent_at: time(self.enqueue_time).min(context.now),
            body: self.msg_body,
            extensions: Vec::from_iter(tags.map(|tags| ("tags", tags.join(",")))),
            attributes: MessageAttributes::default(),
        };

        let receives = self.dequeue_count.unwrap_or(0);
        let mut message = context.converted(message, self.receipt_handle, receives)?;
        message.is_new = receives == 1;

        // The length of a lease is a setting of the queue.
        if let Some(until) = self.next_visible_time {
            let ms = time(until).since(context.now).min(LEASE_MS_MAX);
            message.leased_until = context.at + Duration::from_millis(ms);
        }
        Ok(message)
    }
}

/// Calls an action that returns no messages.
async fn call_small(
    worker: &Worker,
    action: &str,
    parameters: BTreeMap<String, String>,
) -> Result<Response, Failure> {
    let reply = call(worker, action, parameters, ResponseLimits::SMALL).await?;
    let response: Response = worker
        .client
        .parse(reply, |reply| bounded(&reply.text))
        .await?;
    response.check(worker)
}

/// Sends a request for `action` on the link's queue, which is signed if the link has a secret.
async fn call(
    worker: &Worker,
    action: &str,
    mut parameters: BTreeMap<String, String>,
    limits: ResponseLimits,
) -> Result<Reply, Failure> {
    let client = &worker.client;
    let context = worker.service.context();
    let url = client.url();

    let timestamp = (context.clock().now().0 / 1_000).to_string();
    let nonce = (context.entropy().number() >> 33).max(1).to_string();
    for (name, value) in [
        ("Action", Some(action)),
        ("queueName", Some(queue_name(worker))),
        ("Timestamp", Some(&timestamp)),
        ("Nonce", Some(&nonce)),
        ("SignatureMethod", Some("HmacSHA256")),
        ("SecretId", client.credential("key_id")),
        ("Token", client.credential("session_token")),
    ] {
        parameters.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    if let Some(secret) = client.credential("secret") {
        let signature = qcloud::Request {
            method: "POST",
            host: host(url),
            path: PATH,
            parameters: &parameters,
        }
        .sign(secret);
        parameters.insert("Signature".to_owned(), signature);
    }

    let body = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(&parameters)
        .finish();
    let request = Request::post(origin(url) + PATH)
        .header(HOST, host(url))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    client.send(request, body.into(), limits).await
}

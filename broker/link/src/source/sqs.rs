//! Pulls from Amazon SQS, by its JSON protocol.

use std::collections::BTreeMap;

use http::header::AUTHORIZATION;
use http::{Request, Uri};
use millrace_compat::{MessageAttributes, PulledMessage};
use millrace_model::event::message::{SQS_ID, SQS_SOURCE};
use millrace_model::{Feature, Timestamp};
use millrace_trust::sigv4;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Answer, Arrival, Ask, Limits, Message, Source, VISIBILITY_SECONDS, bounded};
use crate::client::{Expect, Reply, host, origin};
use crate::failure::Failure;
use crate::worker::Worker;

/// The system attributes that are kept, with their extensions.
const KEPT: [(&str, &str); 3] = [
    ("MessageGroupId", "partitionkey"),
    ("MessageDeduplicationId", "deduplicationid"),
    ("AWSTraceHeader", "awstraceheader"),
];

/// Those that are kept where all nodes know their extensions.
const KEPT_LATER: [(&str, &str); 2] = [
    ("SenderId", "authid"),
    ("DeadLetterQueueSourceArn", SQS_SOURCE),
];

const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

/// The codes for a receipt that has expired.
const EXPIRED: [&str; 4] = [
    "ReceiptHandleIsInvalid",
    "InvalidParameterValue",
    "MessageNotInflight",
    "AWS.SimpleQueueService.MessageNotInflight",
];

pub(super) struct Sqs;

/// The response to any action. SQS omits empty lists.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Response {
    messages: Option<Vec<Leased>>,
    failed: Option<Vec<Failed>>,
    attributes: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Leased {
    message_id: String,
    receipt_handle: String,
    body: String,
    attributes: Option<BTreeMap<String, String>>,
    message_attributes: Option<MessageAttributes>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Failed {
    #[serde(default)]
    id: String,
    code: String,
    message: Option<String>,
}

impl Source for Sqs {
    fn limits(&self, worker: &Worker) -> Limits {
        Limits {
            batch: 10,
            // Some imitations of SQS hand one message group to several concurrent long polls.
            receives: if is_fifo(worker) { 1 } else { 16 },
            wait_seconds_min: 1,
            wait_seconds_max: 20,
        }
    }

    fn receive<'a>(&self, worker: &'a Worker, ask: Ask) -> Answer<'a, Vec<Message>> {
        let mut request = json!({
            "MaxNumberOfMessages": ask.max,
            "WaitTimeSeconds": ask.wait_seconds,
            "VisibilityTimeout": VISIBILITY_SECONDS,
            "MessageAttributeNames": ["All"],
            "MessageSystemAttributeNames": ["All"],
        });
        if is_fifo(worker) {
            request["ReceiveRequestAttemptId"] = format!("link-{:x}", ask.attempt).into();
        }
        Box::pin(async move {
            let reply = call(worker, "ReceiveMessage", request, ask.expect()).await?;
            let queue = worker.client.url().path().rsplit('/').next();
            let arrival = Arrival::new(worker, queue.unwrap_or_default(), &reply.charge);
            let parse = move |reply| {
                let messages = response(&reply)?.messages.into_iter().flatten();
                let messages = messages.take(ask.max as usize);
                messages.map(|it| it.convert(&arrival)).collect()
            };
            worker.client.parse(reply, parse).await
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Answer<'a, bool> {
        Box::pin(async {
            let deleted = settle(worker, "DeleteMessageBatch", receipts, json!({}));
            Ok(!deleted.await?.contains(&false))
        })
    }

    fn extend<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Answer<'a, Vec<bool>> {
        let entry = json!({ "VisibilityTimeout": VISIBILITY_SECONDS });
        Box::pin(settle(
            worker,
            "ChangeMessageVisibilityBatch",
            receipts,
            entry,
        ))
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Answer<'a, u64> {
        Box::pin(async {
            let request = json!({ "AttributeNames": COUNTS });
            let attributes = small(worker, "GetQueueAttributes", request)
                .await?
                .attributes;
            let counts = COUNTS
                .iter()
                .filter_map(|it| attributes.get(*it)?.parse().ok());
            Ok(counts.fold(0, u64::saturating_add))
        })
    }
}

fn is_fifo(worker: &Worker) -> bool {
    worker.client.url().path().ends_with(".fifo")
}

/// Calls a batch action with `entry` for each receipt. Returns for each whether it was valid.
async fn settle(
    worker: &Worker,
    action: &str,
    receipts: &[&str],
    mut entry: Value,
) -> Result<Vec<bool>, Failure> {
    let entries = receipts.iter().enumerate().map(|(at, receipt)| {
        (entry["Id"], entry["ReceiptHandle"]) = (at.to_string().into(), (*receipt).into());
        entry.clone()
    });
    let request = json!({ "Entries": Value::from_iter(entries) });
    let failed = small(worker, action, request)
        .await?
        .failed
        .unwrap_or_default();
    if let Some(failed) = failed
        .iter()
        .find(|it| !EXPIRED.contains(&it.code.as_str()))
    {
        let (detail, text) = (format!("{action} has failed"), failed.message.as_deref());
        return Err(worker
            .client
            .told(&failed.code, &detail, text.unwrap_or_default()));
    }
    let is_valid = |at: usize| failed.iter().all(|it| it.id.parse() != Ok(at));
    Ok((0..receipts.len()).map(is_valid).collect())
}

impl Leased {
    fn convert(self, arrival: &Arrival) -> serde_json::Result<Message> {
        let mut system = self.attributes.unwrap_or_default();
        let number = |name: &str| system.get(name).and_then(|it| it.parse::<u64>().ok());
        let sent_at = number("SentTimestamp").map_or(arrival.now, Timestamp);
        let receives = number("ApproximateReceiveCount").and_then(|it| it.try_into().ok());
        let is_current = arrival.format.has(Feature::AccountableLinks);
        let kept = KEPT
            .into_iter()
            .chain(KEPT_LATER.into_iter().filter(|_| is_current));
        let kept = kept.filter_map(|(name, extension)| Some((extension, system.remove(name)?)));
        let id = is_current.then(|| (SQS_ID, self.message_id.clone()));
        let message = PulledMessage {
            extensions: kept.chain(id).collect(),
            id: self.message_id,
            queue: arrival.queue.clone(),
            sent_at: sent_at.min(arrival.now),
            body: self.body,
            attributes: self.message_attributes.unwrap_or_default(),
        };
        arrival.converted(message, self.receipt_handle, receives.unwrap_or(1))
    }
}

fn response(reply: &Reply) -> serde_json::Result<Response> {
    match reply.text.is_empty() {
        true => Ok(Response::default()),
        false => bounded(&reply.text),
    }
}

/// Calls an action that returns no messages.
async fn small(worker: &Worker, action: &str, input: Value) -> Result<Response, Failure> {
    let reply = call(worker, action, input, Expect::SMALL).await?;
    worker.client.parse(reply, |it| response(&it)).await
}

async fn call(
    worker: &Worker,
    action: &str,
    mut input: Value,
    expect: Expect,
) -> Result<Reply, Failure> {
    let (queue, credentials) = (worker.client.url(), &worker.client.credentials);
    input["QueueUrl"] = queue.to_string().into();
    let endpoint = worker
        .config()
        .remote
        .endpoint
        .as_deref()
        .map(str::parse::<Uri>);
    let endpoint = endpoint
        .transpose()
        .map_err(|it| Failure::new("invalid_url", it.to_string()))?;
    let (url, path) = endpoint.as_ref().map_or((queue, "/"), |it| (it, it.path()));
    let (body, target) = (
        input.to_string().into_bytes(),
        format!("AmazonSQS.{action}"),
    );
    let date = jiff::Timestamp::now()
        .strftime("%Y%m%dT%H%M%SZ")
        .to_string();
    let mut headers = vec![
        ("host", host(url)),
        ("content-type", "application/x-amz-json-1.0"),
        ("x-amz-date", &date),
        ("x-amz-target", &target),
    ];
    headers.extend(
        credentials
            .get("session_token")
            .map(|it| ("x-amz-security-token", it.as_str())),
    );
    let mut request = headers.iter().fold(
        Request::post(origin(url) + path),
        |request, (name, value)| request.header(*name, *value),
    );
    if let Some((key, secret)) = credentials.get("key_id").zip(credentials.get("secret")) {
        let signed = sigv4::Request {
            method: "POST",
            path,
            query: "",
            headers: &headers,
            body: &body,
        };
        let region = worker.config().remote.region.as_deref().unwrap_or_default();
        request = request.header(
            AUTHORIZATION,
            sigv4::authorization(key, secret, (region, "sqs"), signed),
        );
    }
    worker.client.send(request, body, expect).await
}

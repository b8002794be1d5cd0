//! Pulls from Amazon SQS, by its JSON protocol.

use std::collections::BTreeMap;

use http::Uri;
use millrace_compat::{MessageAttributes, PulledMessage};
use millrace_model::event::message::{SQS_ID, SQS_SOURCE};
use millrace_model::{Feature, Timestamp};
use millrace_trust::cloud::{Service, Signer};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Limits, Pending, Poll, ResponseContext, Source, SourceMessage, VISIBILITY_SECONDS, bounded,
};
use crate::client::{Reply, ResponseLimits};
use crate::failure::Failure;
use crate::worker::Worker;

/// The system attributes that are kept, with their extensions.
const KEPT: [(&str, &str); 3] = [
    ("MessageGroupId", "partitionkey"),
    ("MessageDeduplicationId", "deduplicationid"),
    ("AWSTraceHeader", "awstraceheader"),
];

/// System attributes that are kept only if all nodes know their extensions.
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

    fn receive<'a>(&self, worker: &'a Worker, poll: Poll) -> Pending<'a, Vec<SourceMessage>> {
        let mut request = json!({
            "MaxNumberOfMessages": poll.max,
            "WaitTimeSeconds": poll.wait_seconds,
            "VisibilityTimeout": VISIBILITY_SECONDS,
            "MessageAttributeNames": ["All"],
            "MessageSystemAttributeNames": ["All"],
        });
        if is_fifo(worker) {
            request["ReceiveRequestAttemptId"] = format!("link-{:x}", poll.attempt).into();
        }

        Box::pin(async move {
            let reply = call(worker, "ReceiveMessage", request, poll.expect()).await?;
            let queue = worker.client.url().path().rsplit('/').next();
            let context = ResponseContext::new(worker, queue.unwrap_or_default(), &reply.charge);
            let parse = move |reply| {
                let messages = response(&reply)?.messages.into_iter().flatten();
                let messages = messages.take(poll.max as usize);
                messages.map(|leased| leased.convert(&context)).collect()
            };
            worker.client.parse(reply, parse).await
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, bool> {
        Box::pin(async {
            let deleted = settle(worker, "DeleteMessageBatch", receipts, json!({}));
            Ok(!deleted.await?.contains(&false))
        })
    }

    fn extend<'a>(&self, worker: &'a Worker, receipts: &'a [&'a str]) -> Pending<'a, Vec<bool>> {
        let entry = json!({ "VisibilityTimeout": VISIBILITY_SECONDS });
        Box::pin(settle(
            worker,
            "ChangeMessageVisibilityBatch",
            receipts,
            entry,
        ))
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Pending<'a, u64> {
        Box::pin(async {
            let request = json!({ "AttributeNames": COUNTS });
            let attributes = call_small(worker, "GetQueueAttributes", request)
                .await?
                .attributes;
            let counts = COUNTS
                .iter()
                .filter_map(|name| attributes.get(*name)?.parse().ok());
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
    let entries = receipts.iter().enumerate().map(|(index, receipt)| {
        entry["Id"] = index.to_string().into();
        entry["ReceiptHandle"] = (*receipt).into();
        entry.clone()
    });

    let request = json!({ "Entries": Value::from_iter(entries) });
    let failed = call_small(worker, action, request)
        .await?
        .failed
        .unwrap_or_default();

    if let Some(failure) = failed
        .iter()
        .find(|failure| !EXPIRED.contains(&failure.code.as_str()))
    {
        let detail = format!("{action} has failed");
        let text = failure.message.as_deref().unwrap_or_default();
        return Err(worker.client.failure(&failure.code, &detail, text));
    }

    let is_valid = |index: usize| failed.iter().all(|failure| failure.id.parse() != Ok(index));

    Ok((0..receipts.len()).map(is_valid).collect())
}

impl Leased {
    fn convert(self, context: &ResponseContext) -> serde_json::Result<SourceMessage> {
        let mut system = self.attributes.unwrap_or_default();
        let number = |name: &str| system.get(name).and_then(|value| value.parse::<u64>().ok());
        let sent_at = number("SentTimestamp").map_or(context.now, Timestamp);
        let receives = number("ApproximateReceiveCount").and_then(|count| count.try_into().ok());

        // Turn system attributes into extensions, as far as all nodes know those.
        let knows_all = context.format.has(Feature::AccountableLinks);
        let later_attributes: &[_] = if knows_all { &KEPT_LATER } else { &[] };
        let extensions = KEPT
            .iter()
            .chain(later_attributes)
            .filter_map(|&(name, extension)| Some((extension, system.remove(name)?)));
        let id = knows_all.then(|| (SQS_ID, self.message_id.clone()));

        let message = PulledMessage {
            extensions: extensions.chain(id).collect(),
            id: self.message_id,
            queue: context.queue.clone(),
            sent_at: sent_at.min(context.now),
            body: self.body,
            attributes: self.message_attributes.unwrap_or_default(),
        };
        context.converted(message, self.receipt_handle, receives.unwrap_or(1))
    }
}

fn response(reply: &Reply) -> serde_json::Result<Response> {
    if reply.text.is_empty() {
        return Ok(Response::default());
    }
    bounded(&reply.text)
}

/// Calls an action that returns no messages.
async fn call_small(worker: &Worker, action: &str, input: Value) -> Result<Response, Failure> {
    let reply = call(worker, action, input, ResponseLimits::SMALL).await?;
    worker.client.parse(reply, |reply| response(&reply)).await
}

/// Sends a signed request for `action` on the link's queue.
async fn call(
    worker: &Worker,
    action: &str,
    mut input: Value,
    limits: ResponseLimits,
) -> Result<Reply, Failure> {
    let client = &worker.client;
    let remote = &worker.config().remote;
    let queue = client.url();
    input["QueueUrl"] = queue.to_string().into();

    let endpoint = remote
        .endpoint
        .as_deref()
        .map(str::parse::<Uri>)
        .transpose();
    let endpoint = endpoint.map_err(|error| Failure::new("invalid_url", error.to_string()))?;
    let (url, path) = endpoint
        .as_ref()
        .map_or((queue, "/"), |endpoint| (endpoint, endpoint.path()));

    let signer = Signer {
        service: Service::Sqs,
        region: remote.region.as_deref().unwrap_or_default(),
        key_id: client.credential("key_id"),
        secret: client.credential("secret"),
        session_token: client.credential("session_token"),
    };

    let body = input.to_string().into_bytes();
    let request = signer.post(url, path, action, &body);
    client.send(request, body, limits).await
}

//! Pulls from Amazon SQS, by its JSON protocol.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Request;
use http::header::AUTHORIZATION;
use millrace_compat::{MessageAttributes, PulledMessage};
use millrace_model::Timestamp;
use millrace_trust::sigv4;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Limits, Message, Reply, Source, VISIBILITY_SECONDS, converted};
use crate::client::{host, origin, parse};
use crate::failure::Failure;
use crate::worker::Worker;

/// The system attributes that are kept, with their extensions.
const KEPT: [(&str, &str); 3] = [
    ("MessageGroupId", "partitionkey"),
    ("MessageDeduplicationId", "deduplicationid"),
    ("AWSTraceHeader", "awstraceheader"),
];

const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

/// The codes of a delete whose receipt has expired.
const EXPIRED: [&str; 2] = ["ReceiptHandleIsInvalid", "InvalidParameterValue"];

pub(super) struct Sqs;

/// The response to any of the three actions. SQS omits empty lists.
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
    code: String,

    message: Option<String>,
}

impl Source for Sqs {
    fn limits(&self, worker: &Worker) -> Limits {
        // Some imitations of SQS hand one message group to several concurrent long polls.
        let is_fifo = worker.client.url().path().ends_with(".fifo");
        Limits {
            batch: 10,
            receives: if is_fifo { 1 } else { 16 },
            wait_seconds_min: 1,
        }
    }

    fn receive<'a>(
        &self,
        worker: &'a Worker,
        max: u32,
        wait_seconds: u32,
    ) -> Reply<'a, Vec<Message>> {
        let request = json!({
            "MaxNumberOfMessages": max,
            "WaitTimeSeconds": wait_seconds,
            "VisibilityTimeout": VISIBILITY_SECONDS,
            "MessageAttributeNames": ["All"],
            "MessageSystemAttributeNames": ["All"],
        });
        Box::pin(async move {
            let response = call(worker, "ReceiveMessage", request, wait_seconds).await?;
            Ok(response
                .messages
                .into_iter()
                .flatten()
                .take(max as usize)
                .map(|it| it.convert(worker))
                .collect())
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [String]) -> Reply<'a, ()> {
        let entries: Value = receipts
            .iter()
            .enumerate()
            .map(|(at, it)| json!({"Id": at.to_string(), "ReceiptHandle": it}))
            .collect();
        Box::pin(async move {
            let response = call(
                worker,
                "DeleteMessageBatch",
                json!({ "Entries": entries }),
                0,
            )
            .await?;
            match response
                .failed
                .into_iter()
                .flatten()
                .find(|it| !EXPIRED.contains(&it.code.as_str()))
            {
                Some(failed) => Err(Failure::new(
                    &failed.code,
                    failed.message.unwrap_or_default(),
                )),
                None => Ok(()),
            }
        })
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Reply<'a, u64> {
        Box::pin(async {
            let response = call(
                worker,
                "GetQueueAttributes",
                json!({ "AttributeNames": COUNTS }),
                0,
            )
            .await?;
            Ok(COUNTS
                .iter()
                .filter_map(|it| response.attributes.get(*it)?.parse().ok())
                .fold(0, u64::saturating_add))
        })
    }
}

impl Leased {
    fn convert(self, worker: &Worker) -> Message {
        let (mut system, now) = (
            self.attributes.unwrap_or_default(),
            worker.service.context().clock().now(),
        );
        let message = PulledMessage {
            id: self.message_id,
            queue: worker
                .client
                .url()
                .path()
                .rsplit('/')
                .next()
                .unwrap_or_default()
                .to_owned(),
            sent_at: system
                .get("SentTimestamp")
                .and_then(|it| it.parse().ok())
                .map_or(now, Timestamp)
                .min(now),
            body: self.body,
            extensions: KEPT
                .into_iter()
                .filter_map(|(name, extension)| Some((extension, system.remove(name)?)))
                .collect(),
            attributes: self.message_attributes.unwrap_or_default(),
        };
        converted(worker, message, self.receipt_handle)
    }
}

async fn call(
    worker: &Worker,
    action: &str,
    mut input: Value,
    wait_seconds: u32,
) -> Result<Response, Failure> {
    let (url, credentials) = (worker.client.url(), &worker.client.credentials);
    input["QueueUrl"] = url.to_string().into();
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
        Request::post(origin(url) + "/"),
        |request, (name, value)| request.header(*name, *value),
    );
    if let Some((key, secret)) = credentials.get("key_id").zip(credentials.get("secret")) {
        let signed = sigv4::Request {
            method: "POST",
            path: "/",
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
    let body: Bytes = worker.client.send(request, body, wait_seconds).await?;
    if body.is_empty() {
        Ok(Response::default())
    } else {
        parse(&body)
    }
}

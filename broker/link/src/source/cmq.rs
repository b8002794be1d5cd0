//! Pulls from Tencent CMQ, by the API at `/v2/index.php`.

use std::collections::BTreeMap;

use http::Request;
use http::header::{CONTENT_TYPE, HOST};
use millrace_compat::{MessageAttributes, PulledMessage};
use millrace_model::Timestamp;
use millrace_trust::qcloud;
use serde::Deserialize;

use super::{Limits, Message, Reply, Source, converted, queue_name};
use crate::client::{host, origin, parse};
use crate::failure::Failure;
use crate::worker::Worker;

const PATH: &str = "/v2/index.php";
const INVALID_RECEIPT: i64 = 4430;
const NO_MESSAGE: i64 = 7000;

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
        }
    }

    fn receive<'a>(
        &self,
        worker: &'a Worker,
        max: u32,
        wait_seconds: u32,
    ) -> Reply<'a, Vec<Message>> {
        let input = [("numOfMsg", max), ("pollingWaitSeconds", wait_seconds)]
            .map(|(name, value)| (name.to_owned(), value.to_string()));
        Box::pin(async move {
            let response = call(worker, "BatchReceiveMessage", input.into(), wait_seconds).await?;
            Ok(response
                .msg_info_list
                .into_iter()
                .flatten()
                .take(max as usize)
                .map(|it| it.convert(worker))
                .collect())
        })
    }

    fn delete<'a>(&self, worker: &'a Worker, receipts: &'a [String]) -> Reply<'a, ()> {
        let input = (1..)
            .zip(receipts)
            .map(|(at, it)| (format!("receiptHandle.{at}"), it.clone()))
            .collect();
        Box::pin(async move { call(worker, "BatchDeleteMessage", input, 0).await.map(drop) })
    }

    fn backlog<'a>(&self, worker: &'a Worker) -> Reply<'a, u64> {
        Box::pin(async {
            let it = call(worker, "GetQueueAttributes", BTreeMap::new(), 0).await?;
            Ok([it.active_msg_num, it.inactive_msg_num, it.delay_msg_num]
                .into_iter()
                .flatten()
                .fold(0, u64::saturating_add))
        })
    }
}

impl Leased {
    fn convert(self, worker: &Worker) -> Message {
        let message = PulledMessage {
            id: self.msg_id,
            queue: queue_name(worker).to_owned(),
            sent_at: Timestamp(self.enqueue_time.saturating_mul(1_000))
                .min(worker.service.context().clock().now()),
            body: self.msg_body,
            extensions: Vec::from_iter(
                self.msg_tag
                    .filter(|it| !it.is_empty())
                    .map(|it| ("tags", it.join(","))),
            ),
            attributes: MessageAttributes::default(),
        };
        converted(worker, message, self.receipt_handle)
    }
}

async fn call(
    worker: &Worker,
    action: &str,
    mut parameters: BTreeMap<String, String>,
    wait_seconds: u32,
) -> Result<Response, Failure> {
    let (url, credentials, context) = (
        worker.client.url(),
        &worker.client.credentials,
        worker.service.context(),
    );
    let common = [
        ("Action", Some(action.to_owned())),
        ("queueName", Some(queue_name(worker).to_owned())),
        (
            "Timestamp",
            Some((context.clock().now().0 / 1_000).to_string()),
        ),
        (
            "Nonce",
            Some((context.entropy().number() >> 33).max(1).to_string()),
        ),
        ("SignatureMethod", Some("HmacSHA256".to_owned())),
        ("SecretId", credentials.get("key_id").cloned()),
        ("Token", credentials.get("session_token").cloned()),
    ];
    parameters.extend(
        common
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?))),
    );
    if let Some(secret) = credentials.get("secret") {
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
    let response: Response = parse(
        &worker
            .client
            .send(request, body.into(), wait_seconds)
            .await?,
    )?;
    let are_expired = response
        .error_list
        .as_ref()
        .is_some_and(|all| !all.is_empty() && all.iter().all(|it| it.code == INVALID_RECEIPT));
    if matches!(response.code, 0 | NO_MESSAGE) || are_expired {
        return Ok(response);
    }
    Err(Failure::new(
        &response.code.to_string(),
        format!(
            "{} responded: {}",
            origin(url),
            worker.client.redact(response.message.unwrap_or_default())
        ),
    ))
}

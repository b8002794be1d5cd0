//! `POST /v1/queues/{queue}/ack`, `…/nack`, `…/release`, `…/reject` and `…/extend`: end or extend
//! leases. A receipt that fails does not affect the others in the request.

use std::borrow::Cow;

use http::StatusCode;
use millrace_model::Receipt;
use millrace_model::log::outcome::Settled;
use millrace_service::SettleAction;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::leader;
use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// A receipt.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(value_type = String)]
pub(crate) struct ReceiptText<'a>(#[serde(borrow)] Cow<'a, str>);

/// The body of an ack.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AckBody<'a> {
    /// The receipts.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    receipts: Vec<ReceiptText<'a>>,
    /// Accept the ack even if the lease has expired or the message has a newer lease. Not for FIFO
    /// queues.
    #[serde(default)]
    late: bool,
}

/// The body of a nack.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NackBody<'a> {
    /// The receipts.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    receipts: Vec<ReceiptText<'a>>,
    /// Delay before redelivery, in seconds; defaults to the queue's `retry_seconds`.
    #[serde(default)]
    #[schema(minimum = 0, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    delay_seconds: Option<u64>,
    /// Why the attempt failed; stored with the dead letter if it was the last. At most 256 bytes.
    #[serde(default)]
    reason: Option<String>,
}

/// The body of a release.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReleaseBody<'a> {
    /// The receipts.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    receipts: Vec<ReceiptText<'a>>,
}

/// The body of a reject.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RejectBody<'a> {
    /// The receipts.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    receipts: Vec<ReceiptText<'a>>,
    /// The reason, stored with the dead letter. At most 256 bytes.
    #[serde(default)]
    reason: Option<String>,
}

/// The body of an extend.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExtendBody<'a> {
    /// The receipts.
    #[serde(borrow)]
    #[schema(max_items = 1_000)]
    receipts: Vec<ReceiptText<'a>>,
    /// The new lease duration in seconds from now; 0 ends the leases.
    #[schema(minimum = 0, maximum = 43_200)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    visibility_seconds: u32,
    /// As for an ack: whether the extension also applies to a newer lease of the message.
    #[serde(default)]
    late: bool,
}

/// A receipt that was not settled.
#[derive(Serialize, ToSchema)]
pub(crate) struct FailedReceipt<'a> {
    /// The receipt, as it was sent.
    receipt: &'a str,
    /// `receipt_expired` or `receipt_invalid`; or `queue_moving` if the message is being moved to
    /// another group, in which case retry.
    code: String,
}

/// The response to an ack.
#[derive(Serialize, ToSchema)]
pub(crate) struct AckAnswer<'a> {
    /// Number of messages acknowledged.
    acked: u32,
    /// The receipts that failed.
    failed: Vec<FailedReceipt<'a>>,
}

/// The response to a nack.
#[derive(Serialize, ToSchema)]
pub(crate) struct NackAnswer<'a> {
    /// Number of messages returned to the queue.
    nacked: u32,
    /// The receipts that failed.
    failed: Vec<FailedReceipt<'a>>,
}

/// The response to a release.
#[derive(Serialize, ToSchema)]
pub(crate) struct ReleaseAnswer<'a> {
    /// Number of messages returned to the queue.
    released: u32,
    /// The receipts that failed.
    failed: Vec<FailedReceipt<'a>>,
}

/// The response to a reject.
#[derive(Serialize, ToSchema)]
pub(crate) struct RejectAnswer<'a> {
    /// Number of messages rejected.
    rejected: u32,
    /// The receipts that failed.
    failed: Vec<FailedReceipt<'a>>,
}

/// The response to an extend.
#[derive(Serialize, ToSchema)]
pub(crate) struct ExtendAnswer<'a> {
    /// Number of leases changed.
    extended: u32,
    /// The receipts that failed.
    failed: Vec<FailedReceipt<'a>>,
}

/// Deletes leased messages.
pub(crate) async fn ack(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: AckBody<'_> = json::parse(&text)?;
    let action = SettleAction::Ack { is_late: body.late };
    let Settlement { done, failed } = settle(&call, &body.receipts, action).await?;
    let result = AckAnswer {
        acked: done,
        failed,
    };
    let response = json::response(StatusCode::OK, &result);
    Ok(leader::add_for_queue(&call, response))
}

/// Returns leased messages to the queue, immediately or after a delay.
pub(crate) async fn nack(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: NackBody<'_> = json::parse(&text)?;
    let action = SettleAction::Nack {
        delay_seconds: body.delay_seconds,
        reason: body.reason,
    };
    let Settlement { done, failed } = settle(&call, &body.receipts, action).await?;
    let result = NackAnswer {
        nacked: done,
        failed,
    };
    Ok(json::response(StatusCode::OK, &result))
}

/// Returns leased messages to the queue without counting the receive.
pub(crate) async fn release(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: ReleaseBody<'_> = json::parse(&text)?;
    let Settlement { done, failed } = settle(&call, &body.receipts, SettleAction::Release).await?;
    let result = ReleaseAnswer {
        released: done,
        failed,
    };
    Ok(json::response(StatusCode::OK, &result))
}

/// Turns leased messages into dead letters.
pub(crate) async fn reject(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: RejectBody<'_> = json::parse(&text)?;
    let action = SettleAction::Reject(body.reason);
    let Settlement { done, failed } = settle(&call, &body.receipts, action).await?;
    let result = RejectAnswer {
        rejected: done,
        failed,
    };
    Ok(json::response(StatusCode::OK, &result))
}

/// Sets a new expiry time for leases.
pub(crate) async fn extend(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: ExtendBody<'_> = json::parse(&text)?;
    let action = SettleAction::Extend {
        seconds: body.visibility_seconds,
        is_late: body.late,
    };
    let Settlement { done, failed } = settle(&call, &body.receipts, action).await?;
    let result = ExtendAnswer {
        extended: done,
        failed,
    };
    Ok(json::response(StatusCode::OK, &result))
}

/// The result of settling the receipts of one request.
struct Settlement<'a> {
    /// The number of receipts that succeeded.
    done: u32,
    failed: Vec<FailedReceipt<'a>>,
}

async fn settle<'a>(
    call: &Call,
    texts: &'a [ReceiptText<'a>],
    action: SettleAction,
) -> Result<Settlement<'a>, Failure> {
    let settled = call
        .messaging()
        .settle(call.principal, call.param("queue"), parse(texts), action)
        .await?;
    Ok(Settlement {
        done: settled.done,
        failed: failures(texts, &settled),
    })
}

pub(super) fn parse(texts: &[ReceiptText<'_>]) -> Vec<Option<Receipt>> {
    texts.iter().map(|text| text.0.parse().ok()).collect()
}

pub(super) fn failures<'a>(
    texts: &'a [ReceiptText<'a>],
    settled: &Settled,
) -> Vec<FailedReceipt<'a>> {
    let failed = settled.failed.iter().map(|(index, refusal)| FailedReceipt {
        receipt: &texts[*index as usize].0,
        code: refusal.code().to_owned(),
    });
    failed.collect()
}

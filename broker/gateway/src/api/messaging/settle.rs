//! `POST /v1/queues/{queue}/ack`, `…/nack`, `…/release`, `…/reject` and `…/extend`: what consumers
//! do with their leases.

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

/// Ends leases: the messages are done.
pub(crate) async fn ack(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: AckBody<'_> = json::parse(&text)?;
    let settling = SettleAction::Ack { is_late: body.late };
    let (acked, failed) = settle(&call, &body.receipts, settling).await?;
    let response = json::answer(StatusCode::OK, &AckAnswer { acked, failed });
    Ok(leader::of_queue(&call, response))
}

/// Ends leases: the messages are ready again, now or later.
pub(crate) async fn nack(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: NackBody<'_> = json::parse(&text)?;
    let settling = SettleAction::Nack {
        delay_seconds: body.delay_seconds,
        reason: body.reason,
    };
    let (nacked, failed) = settle(&call, &body.receipts, settling).await?;
    Ok(json::answer(StatusCode::OK, &NackAnswer { nacked, failed }))
}

/// Ends leases of messages that were not tried: they are ready again, and the receive does not
/// count.
pub(crate) async fn release(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: ReleaseBody<'_> = json::parse(&text)?;
    let (released, failed) = settle(&call, &body.receipts, SettleAction::Release).await?;
    let answer = ReleaseAnswer { released, failed };
    Ok(json::answer(StatusCode::OK, &answer))
}

/// Ends leases: the messages are dead letters.
pub(crate) async fn reject(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: RejectBody<'_> = json::parse(&text)?;
    let settling = SettleAction::Reject(body.reason);
    let (rejected, failed) = settle(&call, &body.receipts, settling).await?;
    Ok(json::answer(
        StatusCode::OK,
        &RejectAnswer { rejected, failed },
    ))
}

/// Sets the end of leases anew.
pub(crate) async fn extend(mut call: Call) -> Result<Response, Failure> {
    let text = json::read(&mut call).await?;
    let body: ExtendBody<'_> = json::parse(&text)?;
    let settling = SettleAction::Extend {
        seconds: body.visibility_seconds,
        is_late: body.late,
    };
    let (extended, failed) = settle(&call, &body.receipts, settling).await?;
    let answer = ExtendAnswer { extended, failed };
    Ok(json::answer(StatusCode::OK, &answer))
}

/// How many receipts were settled, and the others.
async fn settle<'a>(
    call: &Call,
    texts: &'a [ReceiptText<'a>],
    settling: SettleAction,
) -> Result<(u32, Vec<FailedReceipt<'a>>), Failure> {
    let settled = call
        .service()
        .messaging()
        .settle(call.principal, call.param("queue"), parse(texts), settling)
        .await?;
    Ok((settled.done, failures(texts, &settled)))
}

pub(super) fn parse(texts: &[ReceiptText<'_>]) -> Vec<Option<Receipt>> {
    texts.iter().map(|text| text.0.parse().ok()).collect()
}

pub(super) fn failures<'a>(
    texts: &'a [ReceiptText<'a>],
    settled: &Settled,
) -> Vec<FailedReceipt<'a>> {
    let failed = settled.failed.iter().map(|(place, refusal)| FailedReceipt {
        receipt: &texts[*place as usize].0,
        code: refusal.code().to_owned(),
    });
    failed.collect()
}

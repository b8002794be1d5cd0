//! Deletes received messages. Only the latest receipt of a message is valid, and only until its
//! lease ends.

use millrace_model::problem::excerpt;
use millrace_model::{Receipt, Refusal};
use millrace_service::{ServiceError, SettleAction};

use super::call::{Call, Output};
use super::fault::{Failed, Fault, Kind};
use super::message::check_batch;

/// `DeleteMessage`.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let handle = call.parameters.required("receiptHandle")?;
    match acknowledge(call, &[handle]).await?.pop() {
        Some((_, refusal)) => Err(Fault::from(ServiceError::from(refusal))),
        None => Ok(Output::empty()),
    }
}

/// `BatchDeleteMessage`.
pub(super) async fn delete_batch(call: &Call) -> Result<Output, Fault> {
    let handles = call.parameters.list("receiptHandle")?;
    check_batch(call, "receiptHandle", handles.len())?;
    let refusals = acknowledge(call, &handles).await?;
    let kind = match refusals.len() {
        0 => return Ok(Output::empty()),
        count if count == handles.len() => &Kind::ALL_FAILED,
        _ => &Kind::SOME_FAILED,
    };
    let failed = refusals.into_iter().map(|(index, refusal)| {
        let fault = Fault::from(ServiceError::from(refusal));
        Failed {
            code: fault.kind.code,
            message: fault.message(),
            receipt_handle: excerpt(handles[index as usize]),
        }
    });
    let mut fault = Fault::new(kind, "see errorList for the reasons");
    fault.failed = failed.collect();
    Err(fault)
}

/// Deletes messages. Returns the index and the refusal of each receipt that failed.
async fn acknowledge(call: &Call, handles: &[&str]) -> Result<Vec<(u32, Refusal)>, Fault> {
    let queue = call.parameters.required("queueName")?;
    let receipts = handles.iter().map(|handle| handle.parse::<Receipt>().ok());
    let messaging = call.messaging();
    let settled = messaging.settle(call.principal, queue, receipts.collect(), SettleAction::ACK);
    Ok(settled.await?.failed)
}

//! `DeleteMessage`, `ChangeMessageVisibility` and their batch forms.
//!
//! SQS standard queues accept any receipt of a message, even after its lease has ended. So every
//! request here sets `is_late`, which FIFO queues ignore.

use std::collections::BTreeMap;

use millrace_model::{QueueKind, Receipt, Refusal, limit};
use millrace_service::{ServiceError, SettleAction};
use serde::Deserialize;

use super::batch::{self, Failed, Id};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::{Fault, Kind};
use crate::aws::number;

/// The reason for refusing to change the visibility of a deleted message.
const NOT_IN_FLIGHT: &str =
    "Message does not exist or is not available for visibility timeout change";

/// The parameters for one received message.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Entry {
    /// The queue of a single message. In a batch, the request names the queue instead.
    queue_url: Option<String>,
    id: String,
    receipt_handle: Option<String>,
    #[serde(deserialize_with = "number::read")]
    visibility_timeout: Option<i64>,
}

/// The parameters of a batch action.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchRequest {
    queue_url: Option<String>,
    #[serde(default)]
    entries: Vec<Entry>,
}

/// `DeleteMessage`.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let entry: Entry = call.input()?;
    let queue = call.queue_name(entry.queue_url.as_deref())?;
    entry.settle(call, queue, None).await?;
    Ok(Output::empty())
}

/// `ChangeMessageVisibility`.
pub(super) async fn extend(call: &Call) -> Result<Output, Fault> {
    let entry: Entry = call.input()?;
    let queue = call.queue_name(entry.queue_url.as_deref())?;
    let seconds = entry.seconds()?;
    entry.settle(call, queue, Some(seconds)).await?;
    Ok(Output::empty())
}

/// `DeleteMessageBatch`.
pub(super) async fn delete_batch(call: &Call) -> Result<Output, Fault> {
    let request: BatchRequest = call.input()?;
    request.check("DeleteMessageBatchRequestEntry")?;
    let queue = call.queue_name(request.queue_url.as_deref())?;

    let receipts = request.entries.iter().map(|entry| entry.receipt().ok());
    let action = SettleAction::Ack { is_late: true };
    let messaging = call.messaging();
    let settled = messaging.settle(call.principal, queue, receipts.collect(), action);

    let mut failed = settled.await?.failed.into_iter().peekable();
    let results = (0..).zip(request.entries).map(|(index, entry)| {
        let failed = failed.next_if(|(failed_index, _)| *failed_index == index);
        match failed {
            Some((_, refusal)) => Err(entry.failed(refusal.into())),
            None => Ok(Id { id: entry.id }),
        }
    });
    Ok(Output::new(&batch::partition(results)))
}

/// `ChangeMessageVisibilityBatch`: one command for all entries with the same timeout.
pub(super) async fn extend_batch(call: &Call) -> Result<Output, Fault> {
    let request: BatchRequest = call.input()?;
    request.check("ChangeMessageVisibilityBatchRequestEntry")?;
    let queue = call.queue_name(request.queue_url.as_deref())?;

    let mut by_seconds = BTreeMap::<_, Vec<_>>::new();
    let mut faults = BTreeMap::new();
    for (index, entry) in request.entries.iter().enumerate() {
        match entry.seconds() {
            Ok(seconds) => by_seconds.entry(seconds).or_default().push((index, entry)),
            Err(fault) => {
                faults.insert(index, fault);
            }
        }
    }

    if by_seconds.is_empty() {
        // Call the service anyway, to check that the queue exists and that the caller may use it.
        by_seconds.insert(0, Vec::new());
    }

    for (seconds, entries) in by_seconds {
        let receipts = entries.iter().map(|(_, entry)| entry.receipt().ok());
        let action = SettleAction::Extend {
            seconds,
            is_late: true,
        };
        let messaging = call.messaging();
        let settled = messaging.settle(call.principal, queue, receipts.collect(), action);
        for (position, refusal) in settled.await?.failed {
            let (index, entry) = entries[position as usize];
            let fault = match refusal {
                // In a batch, SQS reports an expired receipt with another code.
                Refusal::ReceiptExpired if !is_fifo(call, queue) => {
                    Fault::new(&Kind::RECEIPT, NOT_IN_FLIGHT)
                }
                refusal => entry.fault(refusal.into()),
            };
            faults.insert(index, fault);
        }
    }

    let results = request.entries.into_iter().enumerate();
    let results = results.map(|(index, entry)| match faults.remove(&index) {
        Some(fault) => Err(Failed::new(entry.id, fault)),
        None => Ok(Id { id: entry.id }),
    });
    Ok(Output::new(&batch::partition(results)))
}

impl BatchRequest {
    fn check(&self, entry: &str) -> Result<(), Fault> {
        let ids: Vec<_> = self.entries.iter().map(|entry| entry.id.as_str()).collect();
        batch::check(entry, &ids)
    }
}

impl Entry {
    fn receipt(&self) -> Result<Receipt, Fault> {
        let handle = self.receipt_handle.as_deref();
        let handle = handle.ok_or_else(|| Fault::missing("ReceiptHandle"))?;
        handle.parse().map_err(|_| self.malformed())
    }

    /// Creates the error for a handle that no receive has returned. SQS quotes the handle if it
    /// looks like base64.
    fn malformed(&self) -> Fault {
        let handle = self.receipt_handle.as_deref().unwrap_or_default();
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        if handle.bytes().all(is_base64) {
            return Fault::new(&Kind::RECEIPT, not_a_handle(handle));
        }
        Fault::new(&Kind::RECEIPT, "The input receipt handle is invalid.")
    }

    fn seconds(&self) -> Result<u32, Fault> {
        let seconds = self.visibility_timeout;
        let seconds = seconds.ok_or_else(|| Fault::missing("VisibilityTimeout"))?;
        visibility(seconds)
    }

    /// Deletes the message or, with `seconds`, sets its visibility timeout.
    async fn settle(&self, call: &Call, queue: &str, seconds: Option<u32>) -> Result<(), Fault> {
        let is_late = true;
        let action = match seconds {
            None => SettleAction::Ack { is_late },
            Some(seconds) => SettleAction::Extend { seconds, is_late },
        };

        let receipt = self.receipt();
        let receipts = vec![receipt.as_ref().ok().copied()];
        // Called even with an invalid receipt: an unknown queue is reported first.
        let messaging = call.messaging();
        let settle = messaging.settle(call.principal, queue, receipts, action);
        let settled = settle.await?;
        receipt?;

        match settled.failed.into_iter().next() {
            Some((_, Refusal::ReceiptExpired)) if seconds.is_some() && !is_fifo(call, queue) => {
                Err(self.invalid(NOT_IN_FLIGHT))
            }
            Some((_, refusal)) => Err(self.fault(refusal.into())),
            None => Ok(()),
        }
    }

    /// Translates the broker's refusal of this entry's receipt.
    fn fault(&self, error: ServiceError) -> Fault {
        match error {
            ServiceError::Refused(Refusal::ReceiptInvalid) => self.malformed(),
            ServiceError::Refused(Refusal::ReceiptExpired) => {
                self.invalid("The receipt handle has expired")
            }
            error => error.into(),
        }
    }

    fn invalid(&self, reason: &str) -> Fault {
        let handle = self.receipt_handle.as_deref().unwrap_or_default();
        Fault::value("ReceiptHandle", handle, &format!("{reason}."))
    }

    /// Builds the result of a refused batch entry, in which SQS always quotes an invalid handle.
    fn failed(self, error: ServiceError) -> Failed {
        let mut fault = self.fault(error);
        if fault.kind == &Kind::RECEIPT {
            let handle = self.receipt_handle.unwrap_or_default();
            fault = Fault::new(&Kind::RECEIPT, not_a_handle(&handle));
        }
        Failed::new(self.id, fault)
    }
}

fn not_a_handle(handle: &str) -> String {
    format!("The input receipt handle \"{handle}\" is not a valid receipt handle.")
}

/// Returns whether the queue is a FIFO queue, whose receipts expire with their lease.
pub(super) fn is_fifo(call: &Call, queue: &str) -> bool {
    let queue = call.known_queue(queue);
    queue.is_some_and(|queue| queue.settings.config.kind == QueueKind::Fifo)
}

/// Validates a `VisibilityTimeout`.
pub(super) fn visibility(seconds: i64) -> Result<u32, Fault> {
    let max = limit::VISIBILITY_SECONDS_MAX;
    let valid = u32::try_from(seconds)
        .ok()
        .filter(|seconds| *seconds <= max);
    valid.ok_or_else(|| {
        let reason = format!("VisibilityTimeout must be >= 0 and <= {max}.");
        Fault::value("VisibilityTimeout", seconds, &reason)
    })
}

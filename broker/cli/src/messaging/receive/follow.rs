//! `millrace receive --follow`: prints events and acknowledges them, at the pace of its reader.

use std::time::Duration;

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use super::{Message, ReceiveArgs};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::messaging::settle;
use crate::output::{self, Output, Verbatim};
use crate::resource::Fields;

/// The pause before a retry while the broker is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before the first extension of the leases, which can be as short as a second.
const FIRST_EXTEND_AFTER: Duration = Duration::from_millis(300);

/// The length of an extension without `--visibility`.
const EXTEND_SECONDS: u64 = 30;

#[derive(Deserialize)]
struct Settled {
    #[serde(default)]
    failed: Vec<FailedReceipt>,
}

#[derive(Deserialize)]
struct FailedReceipt {
    receipt: String,
}

/// Receives until the user stops the command. After one success, it retries transient errors.
pub(super) async fn run(client: &mut Client, out: Output, args: &ReceiveArgs) -> Result<()> {
    failure::note(&format!(
        "--follow acknowledges each event that it prints, which deletes it from the queue. To \
         view events without deleting them: `{}`",
        client.hints.command("queue peek", &[&args.queue])
    ));

    let mut has_succeeded = false;
    let mut is_retrying = false;
    let mut printed_receipts = Vec::new();
    loop {
        match print_next(client, out, args, &mut printed_receipts).await {
            Ok(()) => {
                has_succeeded = true;
                is_retrying = false;
            }
            Err(error) if has_succeeded && failure::is_transient(&error) => {
                if !is_retrying {
                    failure::note(&format!("{error:#}. Retrying"));
                }
                is_retrying = true;
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Acknowledges `printed_receipts`, prints the next events, and stores their receipts there.
async fn print_next(
    client: &mut Client,
    out: Output,
    args: &ReceiveArgs,
    printed_receipts: &mut Vec<String>,
) -> Result<()> {
    // The receipts are sent only once, because a failed request may have consumed them.
    let receipts = std::mem::take(printed_receipts);
    let endpoint = Endpoint::of(["v1", "queues", &args.queue]).then("receive");
    let body = Fields::default()
        .with("max", Some(args.max.unwrap_or(100)))
        .with("max_per_key", args.max_per_key)
        .with("wait_seconds", Some(20))
        .with("visibility_seconds", args.visibility)
        .with("ack", (!receipts.is_empty()).then_some(&receipts));
    let response = match client.post_json(endpoint, &body).await {
        // An older broker cannot acknowledge as part of a receive.
        Err(error) if failure::has_code(&error, "unknown_field") && !receipts.is_empty() => {
            let acked = settle::post(client, &args.queue, "ack", &receipts, Fields::default());
            let expired = receipts_of(decode::<Settled>(&acked.await?)?.failed);
            ack_late(client, &args.queue, &expired).await;
            return Ok(());
        }
        response => response?.verbatim()?,
    };

    if let Some(failed) = response.member("failed") {
        let expired = receipts_of(decode(&failed.view())?);
        ack_late(client, &args.queue, &expired).await;
    }

    let messages = response.into_items("messages");
    let receipts = super::receipts(&messages)?;
    // A write blocks while the reader is busy, and this task must keep the leases meanwhile.
    let mut printing = tokio::task::spawn_blocking(move || print(out, &messages));
    let seconds = args.visibility.unwrap_or(EXTEND_SECONDS).max(1);
    let mut pause = FIRST_EXTEND_AFTER;
    loop {
        if let Ok(result) = tokio::time::timeout(pause, &mut printing).await {
            result??;
            *printed_receipts = receipts;
            return Ok(());
        }

        let fields = Fields::default().with("visibility_seconds", Some(seconds));
        let extended = settle::post(client, &args.queue, "extend", &receipts, fields).await;
        // If extending keeps failing, the leases expire, and `ack_late` reports that.
        pause = match extended {
            Ok(_) => Duration::from_secs(seconds) / 3,
            Err(_) => RETRY_INTERVAL,
        };
    }
}

fn receipts_of(failed: Vec<FailedReceipt>) -> Vec<String> {
    failed.into_iter().map(|failure| failure.receipt).collect()
}

/// Deletes printed events whose leases have expired, so that they are not printed again.
async fn ack_late(client: &mut Client, queue: &str, receipts: &[String]) {
    if receipts.is_empty() {
        return;
    }
    let fields = Fields::default().with("late", Some(true));
    // The failure is reported below, and does not end the command.
    let _ = settle::post(client, queue, "ack", receipts, fields).await;
    failure::note(&format!(
        "{} expired before the ack; those events may be delivered again",
        output::count(receipts.len() as u64, "lease")
    ));
}

fn print(out: Output, messages: &[Verbatim]) -> Result<()> {
    for json in messages {
        let message: Message = decode(&json.view())?;
        out.line(json, || line(&message))?;
    }
    Ok(())
}

/// Formats a message as its sequence, type, id and data.
fn line(message: &Message) -> String {
    let event = &message.event;
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let data = event.get("data").or_else(|| event.get("data_base64"));
    let sequence = message.sequence.into();
    let parts = [&sequence, &event["type"], &event["id"]];
    let parts = parts.into_iter().chain(data).map(text);
    parts.collect::<Vec<_>>().join("  ")
}

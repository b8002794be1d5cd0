//! `millrace ack`, `nack`, `release`, `reject` and `extend`: what becomes of received events.

use anyhow::Result;
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{Judged, Usage};
use crate::resource::Fields;

/// Receipts of one request (the contract's limit).
const RECEIPTS_MAX: usize = 1000;

#[derive(Debug, Args)]
pub struct AckArgs {
    #[command(flatten)]
    events: Receipts,
    /// Also accept receipts whose leases have expired
    #[arg(long)]
    late: bool,
}

#[derive(Debug, Args)]
pub struct NackArgs {
    #[command(flatten)]
    events: Receipts,
    /// Delay before the events can be received again, in seconds [default: the queue's
    /// retry_seconds]
    #[arg(long, value_name = "S")]
    delay_seconds: Option<u64>,
    /// Reason to record on the dead letters, if this was their last attempt
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    #[command(flatten)]
    events: Receipts,
}

#[derive(Debug, Args)]
pub struct RejectArgs {
    #[command(flatten)]
    events: Receipts,
    /// Reason to record on the dead letters
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Debug, Args)]
pub struct ExtendArgs {
    #[command(flatten)]
    events: Receipts,
    /// New lease duration from now, in seconds
    #[arg(long, value_name = "S")]
    visibility_seconds: u64,
    /// If an event has been received again since, extend its new lease
    #[arg(long)]
    late: bool,
}

#[derive(Debug, Args)]
struct Receipts {
    #[command(flatten)]
    client: ClientArgs,
    /// Name of the queue
    queue: String,
    /// Receipts from `receive`; `-` reads them from standard input, one per line
    #[arg(required = true)]
    receipts: Vec<String>,
}

#[derive(Deserialize)]
struct Settled {
    #[serde(
        rename = "acked",
        alias = "nacked",
        alias = "released",
        alias = "rejected",
        alias = "extended"
    )]
    count: u64,
    failed: Vec<FailedReceipt>,
}

#[derive(Deserialize)]
struct FailedReceipt {
    receipt: String,
    code: String,
}

impl Receipts {
    async fn settle(&self, verb: &str, done: &str, fields: Fields) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let answer = post(&mut client, &self.queue, verb, &self.receipts()?, fields).await?;
        let count = decode::<Settled>(&answer)?.count;
        out.done(&format!("{count} {done}"), &answer)?;
        check(&answer)
    }

    fn receipts(&self) -> Result<Vec<String>> {
        let mut receipts = Vec::new();
        for receipt in &self.receipts {
            if receipt == "-" {
                let text = millrace_trust::text::read_stdin()?;
                let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
                receipts.extend(lines.map(str::to_owned));
            } else {
                receipts.push(receipt.clone());
            }
        }
        if receipts.len() > RECEIPTS_MAX {
            return Err(Usage::new(format!(
                "{} receipts given; the maximum is {RECEIPTS_MAX}",
                receipts.len()
            ))
            .into());
        }
        Ok(receipts)
    }
}

/// Posts receipts to a verb of a queue.
pub(crate) async fn post(
    client: &mut Client,
    queue: &str,
    verb: &str,
    receipts: &[String],
    fields: Fields,
) -> Result<Value> {
    let body = fields.with("receipts", Some(receipts));
    client
        .post(Endpoint::of(["v1", "queues", queue, verb]), &body)
        .await
}

/// Makes receipts that were no longer valid a failure.
pub(crate) fn check(answer: &Value) -> Result<()> {
    let Settled { failed, .. } = decode(answer)?;
    if failed.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> = failed
        .iter()
        .map(|one| format!("\n  {}: {}", one.receipt, one.code))
        .collect();
    let receipts = match failed.len() {
        1 => "1 receipt is".to_owned(),
        some => format!("{some} receipts are"),
    };
    let sentence = format!(
        "{receipts} not valid: the event was already acknowledged, or its lease expired and it \
         will be redelivered with a new receipt{}",
        lines.concat()
    );
    Err(Judged::new(1, sentence).into())
}

/// Runs `ack`.
pub(crate) async fn ack(args: AckArgs) -> Result<()> {
    let fields = Fields::default().with("late", args.late.then_some(true));
    args.events.settle("ack", "acked", fields).await
}

/// Runs `nack`.
pub(crate) async fn nack(args: NackArgs) -> Result<()> {
    let fields = Fields::default()
        .with("delay_seconds", args.delay_seconds)
        .with("reason", args.reason);
    args.events.settle("nack", "nacked", fields).await
}

/// Runs `release`.
pub(crate) async fn release(args: ReleaseArgs) -> Result<()> {
    let fields = Fields::default();
    args.events.settle("release", "released", fields).await
}

/// Runs `reject`.
pub(crate) async fn reject(args: RejectArgs) -> Result<()> {
    let fields = Fields::default().with("reason", args.reason);
    args.events.settle("reject", "rejected", fields).await
}

/// Runs `extend`.
pub(crate) async fn extend(args: ExtendArgs) -> Result<()> {
    let fields = Fields::default()
        .with("visibility_seconds", Some(args.visibility_seconds))
        .with("late", args.late.then_some(true));
    args.events.settle("extend", "extended", fields).await
}

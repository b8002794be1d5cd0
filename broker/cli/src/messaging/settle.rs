//! `millrace ack`, `nack`, `release`, `reject` and `extend`: settle received events or extend their
//! leases.

use anyhow::Result;
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{Usage, Verdict};
use crate::resource::Fields;

/// The API's limit on the receipts of one request.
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
    /// Posts the receipts to the route `verb`, and prints their count with the word `done`.
    async fn settle(&self, verb: &str, done: &str, fields: Fields) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let response = post(&mut client, &self.queue, verb, &self.receipts()?, fields).await?;
        let count = decode::<Settled>(&response)?.count;
        out.done(&format!("{count} {done}"), &response)?;
        check(&response)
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
            let count = receipts.len();
            let why = format!("{count} receipts given; the maximum is {RECEIPTS_MAX}");
            return Err(Usage::new(why).into());
        }
        Ok(receipts)
    }
}

/// Posts `receipts` to a queue's route `verb`, such as `ack`.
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

/// Fails if the response lists receipts that were no longer valid.
pub(crate) fn check(response: &Value) -> Result<()> {
    let Settled { failed, .. } = decode(response)?;
    if failed.is_empty() {
        return Ok(());
    }

    let lines: Vec<String> = failed
        .iter()
        .map(|failure| format!("\n  {}: {}", failure.receipt, failure.code))
        .collect();
    let receipts = match failed.len() {
        1 => "1 receipt is".to_owned(),
        count => format!("{count} receipts are"),
    };
    let sentence = format!(
        "{receipts} not valid: the event was already acknowledged, or its lease expired and it \
         will be redelivered with a new receipt{}",
        lines.concat()
    );
    Err(Verdict::new(1, sentence).into())
}

pub(crate) async fn ack(args: AckArgs) -> Result<()> {
    let fields = Fields::default().with("late", args.late.then_some(true));
    args.events.settle("ack", "acked", fields).await
}

pub(crate) async fn nack(args: NackArgs) -> Result<()> {
    let fields = Fields::default()
        .with("delay_seconds", args.delay_seconds)
        .with("reason", args.reason);
    args.events.settle("nack", "nacked", fields).await
}

pub(crate) async fn release(args: ReleaseArgs) -> Result<()> {
    let fields = Fields::default();
    args.events.settle("release", "released", fields).await
}

pub(crate) async fn reject(args: RejectArgs) -> Result<()> {
    let fields = Fields::default().with("reason", args.reason);
    args.events.settle("reject", "rejected", fields).await
}

pub(crate) async fn extend(args: ExtendArgs) -> Result<()> {
    let fields = Fields::default()
        .with("visibility_seconds", Some(args.visibility_seconds))
        .with("late", args.late.then_some(true));
    args.events.settle("extend", "extended", fields).await
}

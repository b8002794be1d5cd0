//! `millrace receive`: receives events, prints them, and optionally acknowledges them.

mod follow;

use anyhow::Result;
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::settle;
use crate::client::response::{Queue, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure;
use crate::output::{self, Output, Verbatim};
use crate::resource::Fields;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace receive work --wait 20 --ack
  millrace receive work --max 100 --output json
  millrace receive work --follow --output json >> consumed.jsonl

Without --ack, acknowledge each event with its receipt before its lease ends:
  millrace ack work RECEIPT

To view events without consuming them:
  millrace queue peek work")]
pub struct ReceiveArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Name of the queue
    queue: String,
    /// Maximum number of events, 1 to 1000 [default: 1, or 100 per request with --follow]
    #[arg(long, value_name = "N")]
    max: Option<u32>,
    /// In a FIFO queue, the maximum number of events with the same key
    #[arg(long, value_name = "N")]
    max_per_key: Option<u32>,
    /// Time to wait for an event, 0 to 30 s [default: the queue's setting]
    #[arg(long, value_name = "S", alias = "wait-seconds")]
    wait: Option<u64>,
    /// Lease duration, in seconds [default: the queue's setting]
    #[arg(long, value_name = "S", alias = "visibility-seconds")]
    visibility: Option<u64>,
    /// Attempt ID: repeating the command with the same ID returns the same events
    #[arg(long, value_name = "NAME", conflicts_with = "follow")]
    attempt: Option<String>,
    /// Acknowledge the events once they are printed
    #[arg(long)]
    ack: bool,
    /// Consume events until Ctrl-C: print each on one line, then acknowledge it, which deletes it
    #[arg(long, conflicts_with = "wait")]
    follow: bool,
}

#[derive(Deserialize)]
struct Message {
    sequence: u64,
    receipt: String,
    event: Value,
}

pub(crate) async fn run(args: ReceiveArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    if args.follow {
        return follow::run(&mut client, out, &args).await;
    }

    let body = Fields::default()
        .with("max", args.max)
        .with("max_per_key", args.max_per_key)
        .with("wait_seconds", args.wait)
        .with("visibility_seconds", args.visibility)
        .with("attempt", args.attempt.as_ref());
    let endpoint = Endpoint::of(["v1", "queues", &args.queue]);
    let response = client.post_json(endpoint.then("receive"), &body).await?;
    let response = response.verbatim()?;

    let is_empty =
        matches!(response.member("messages"), Some(Verbatim::Array(items)) if items.is_empty());
    let empty = if is_empty && !out.is_json() {
        explain_empty(&mut client, &args.queue).await
    } else {
        String::new()
    };
    out.event_rows(&response, "messages", &COLUMNS, &empty)?;

    let receipts = receipts(&response.into_items("messages"))?;
    if receipts.is_empty() {
        return Ok(());
    }
    if !args.ack {
        return print_ack_command(&client, out, &args.queue, &receipts);
    }

    let fields = Fields::default();
    let acked = settle::post(&mut client, &args.queue, "ack", &receipts, fields).await;
    if acked.as_ref().is_err_and(failure::is_transient) {
        failure::note("these messages may have been acked; if not, they are delivered again");
    }
    settle::check(&acked?)
}

/// Explains why a receive returned nothing. A consumer that may not read the queue gets the general
/// text.
async fn explain_empty(client: &mut Client, name: &str) -> String {
    let queue = client.get_as(Endpoint::of(["v1", "queues", name])).await;
    let queue: Option<Queue> = queue.ok();
    let is_at_lease_limit = |queue: &Queue| {
        let has_ready = queue.counters.is_some_and(|counters| counters.ready > 0);
        has_ready && (queue.max_leased.is_some() || queue.max_leased_per_key.is_some())
    };
    if queue.as_ref().is_some_and(|queue| queue.paused) {
        let resume = client.hints.command("queue resume", &[name]);
        format!("{name} is paused; `{resume}` resumes it")
    } else if queue.as_ref().is_some_and(is_at_lease_limit) {
        format!("{name} has reached its limit on leased events; --wait 20 waits for an ack")
    } else {
        format!("no event is ready in {name}; --wait 20 waits for one")
    }
}

/// The id is omitted, so that the data fits into a terminal of 80 columns.
const COLUMNS: [&str; 4] = ["sequence", "receive_count", "event/type", "event/data"];

/// Prints the `ack` command for the receipts. In a table, a narrow terminal would break them across
/// lines.
fn print_ack_command(client: &Client, out: Output, queue: &str, receipts: &[String]) -> Result<()> {
    if out.is_json() {
        return Ok(());
    }
    let mut operands = vec![queue];
    operands.extend(receipts.iter().map(String::as_str));
    let text = format!("Acknowledge: {}\n", client.hints.command("ack", &operands));
    output::write(text.as_bytes())
}

fn receipts(messages: &[Verbatim]) -> Result<Vec<String>> {
    let receipt = |json: &Verbatim| Ok(decode::<Message>(&json.view())?.receipt);
    messages.iter().map(receipt).collect()
}

//! `millrace publish` and `millrace send`: post one event, a file of events, or the lines of a pipe.

mod batch;
mod follow;

use std::path::PathBuf;

use anyhow::Result;
use clap::{ArgGroup, Args};
use hyper::Method;
use serde_json::Value;

use super::event::EventArgs;
use super::header::Headers;
use crate::client::response::{Published, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{self, Usage};
use crate::observe::explain;
use crate::output::Output;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace publish orders '{\"region\": \"eu\"}' --type order.placed
  millrace publish orders --file order.json --explain
  millrace publish orders --batch-file events.ndjson --idempotency-key import-7
  tail -F app.log | millrace publish logs --follow --type app.line")]
pub struct PublishArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Name of the topic
    topic: String,
    #[command(flatten)]
    input: Input,
    /// Show how each subscription handled the event
    #[arg(long, conflicts_with = "follow")]
    explain: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace send work hello
  millrace send work '{\"job\": 7}' --delay-seconds 60
  generate | millrace send work")]
pub struct SendArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Name of the queue
    queue: String,
    #[command(flatten)]
    input: Input,
}

/// One event, or a file or pipe of them.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("several").args(["batch_file", "follow"]).multiple(true)))]
struct Input {
    #[command(flatten)]
    event: EventArgs,
    /// File of CloudEvents: JSON Lines, a JSON array, or concatenated JSON values; `-` is standard
    /// input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "data", "text", "kind", "source", "subject", "id", "deliver_at", "deduplication_id", "attribute", "header", "content_type"])]
    batch_file: Option<PathBuf>,
    /// Send each line of standard input as it comes, in order, and retry while the broker is away.
    /// A line is the data of an event, or with `--batch-file -` a CloudEvent
    #[arg(long, conflicts_with_all = ["file", "data", "text", "id", "deduplication_id", "header", "skip", "idempotency_key"])]
    follow: bool,
    /// Leave out the first N events of the file, to resume an interrupted batch
    #[arg(long, value_name = "N", requires = "batch_file", conflicts_with_all = ["file", "data", "text"])]
    skip: Option<usize>,
    /// Stop the batch at the first rejected event, so that no later one overtakes it
    #[arg(long, requires = "several", conflicts_with_all = ["file", "data", "text"])]
    ordered: bool,
    /// Key that makes retries safe: a repeated request is not published again
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Delay before the event is delivered, in seconds
    #[arg(long, value_name = "S")]
    delay_seconds: Option<u64>,
}

impl Input {
    /// Returns the headers that concern the whole request.
    fn headers(&self) -> Result<Headers, Usage> {
        let mut headers = Headers::default();
        if let Some(key) = &self.idempotency_key {
            headers.insert("--idempotency-key", "idempotency-key", key.clone())?;
        }
        if let Some(delay) = self.delay_seconds {
            let seconds = delay.to_string();
            headers.insert("--delay-seconds", "millrace-delay-seconds", seconds)?;
        }
        Ok(headers)
    }

    /// Posts a single event and returns the response, or posts several, prints their summary and
    /// returns `None`. `default_source` is the path of the topic or queue.
    async fn post(
        &self,
        client: &mut Client,
        out: Output,
        endpoint: Endpoint,
        default_source: &str,
    ) -> Result<Option<Value>> {
        let headers = self.headers()?;

        if self.follow {
            let template = match &self.batch_file {
                None => Some(self.event.template(default_source)?),
                Some(file) if file.as_os_str() == "-" => None,
                Some(_) => {
                    return Err(
                        Usage::new("--follow reads standard input: use --batch-file -").into(),
                    );
                }
            };
            let options = follow::Options {
                template,
                resource: default_source,
                headers,
                stops_at_rejection: self.ordered,
            };
            follow::run(client, out, endpoint, options).await?;
            return Ok(None);
        }

        if let Some(file) = &self.batch_file {
            let endpoint = endpoint.query("ordered", self.ordered.then_some(true));
            let source = batch::Source {
                file,
                skip: self.skip.unwrap_or(0),
                is_ordered: self.ordered,
            };
            batch::post(client, out, &endpoint, source, &headers).await?;
            return Ok(None);
        }

        let request = self.event.request(headers, default_source)?;
        let headers = request.headers.pairs();
        let response = client
            .send(Method::POST, endpoint, &headers, request.body)
            .await?;
        response.json().map(Some)
    }
}

pub(crate) async fn publish(args: PublishArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let endpoint = Endpoint::of(["v1", "topics", &args.topic, "messages"])
        .query("explain", args.explain.then_some(true));
    let default_source = format!("/topics/{}", args.topic);
    let response = args.input.post(&mut client, out, endpoint, &default_source);
    let Some(response) = response.await? else {
        return Ok(());
    };
    if args.explain {
        return explain::print(out, &response);
    }
    let columns = ["id", "sequence", "deliveries"];
    out.rows(&response, "messages", &columns, NO_EVENTS)?;
    print_notes(out, &response, true)
}

/// Runs `publish --explain`, under its other name `plugin explain`.
pub(crate) async fn explain(mut args: PublishArgs) -> Result<()> {
    args.explain = true;
    publish(args).await
}

pub(crate) async fn send(args: SendArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let endpoint = Endpoint::of(["v1", "queues", &args.queue, "messages"]);
    let default_source = format!("/queues/{}", args.queue);
    let response = args.input.post(&mut client, out, endpoint, &default_source);
    let Some(response) = response.await? else {
        return Ok(());
    };
    out.rows(&response, "messages", &["id", "sequence"], NO_EVENTS)?;
    print_notes(out, &response, false)
}

/// Points out events that were not delivered anywhere, or were duplicates.
fn print_notes(out: Output, json: &Value, is_topic: bool) -> Result<()> {
    if out.is_json() {
        return Ok(());
    }
    let Published { messages } = decode(json)?;
    if is_topic && messages.iter().any(|result| result.deliveries == Some(0)) {
        failure::note(
            "0 deliveries: the event was filtered out, dropped or parked, or it waits for an \
             asynchronous subscription; see `millrace explain TOPIC ID`",
        );
    }
    note_duplicates(messages.iter().filter(|result| result.duplicate).count() as u64);
    Ok(())
}

fn note_duplicates(count: u64) {
    if count > 0 {
        failure::note(&format!("duplicate events ignored: {count}"));
    }
}

/// The text for a response without events, which a broker never sends.
const NO_EVENTS: &str = "no events were accepted";

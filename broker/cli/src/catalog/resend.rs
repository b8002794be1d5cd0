//! `millrace resend`: takes the steps of a resend, and reports their sums.

mod report;

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use self::report::Report;
use super::find::filter_for;
use super::queue::{self, rewind::RewindArgs};
use super::search::Conditions;
use crate::client::repair::Stepping;
use crate::client::{Client, ClientArgs};
use crate::failure::{self, Verdict};
use crate::input::values::{Admission, time};
use crate::output::{self, Output};

/// The exit code if the selection has no message.
const NOT_FOUND: u8 = 1;

/// The options that select by content.
const FILTERS: [&str; 4] = ["policy", "scope", "tags", "keys"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("selection").required(true).multiple(true).args([
    "texts", "policy", "tags", "keys", "from_time", "to_time", "acked_from", "acked_to",
])))]
#[command(override_usage = "millrace resend [OPTIONS] <QUEUE> [TEXT]...")]
#[command(after_help = "\
For a consumer that has acknowledged messages without doing its work. The topic's record decides
which events the queue got, and the routing in force builds their messages. Messages that still wait
are skipped, and no other queue gets anything. --from-time and --to-time are times of the publish.

Exit codes: 0 done, also if messages were left and counted, 1 an error or no such message, 4 it
could not go on within --wait.

Examples:
  millrace resend mail --acked-from 2027-01-04T10:00:00Z --acked-to 2027-01-04T10:00:40Z --dry-run
  millrace resend mail order-7 order-9
  millrace resend mail --from-time 2027-01-04 --match '{\"type\": [\"order.paid\"]}' --per-second 50")]
pub(crate) struct ResendArgs {
    /// Name of the queue
    queue: String,
    /// The whole ID, subject, partitionkey or routingkey of the events
    #[arg(value_name = "TEXT", conflicts_with_all = FILTERS)]
    texts: Vec<String>,
    #[command(flatten)]
    conditions: Conditions,
    /// Only messages that were acknowledged at or after this time
    #[arg(long, value_name = "TIME", value_parser = time())]
    acked_from: Option<String>,
    /// Only messages that were acknowledged before this time
    #[arg(long, value_name = "TIME", value_parser = time())]
    acked_to: Option<String>,
    /// Only events that were published to these topics [default: all that lead to the queue]
    #[arg(long, value_name = "TOPIC,…", value_delimiter = ',')]
    topic: Vec<String>,
    /// Count the messages without sending them
    #[arg(long)]
    dry_run: bool,
    /// Send at most this many messages a second
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    per_second: Option<u32>,
    /// Give the messages new IDs, for consumers that drop an ID that they have seen
    #[arg(long)]
    new_ids: bool,
    /// Go on with an interrupted resend of the same selection; what it has sent is not sent again
    #[arg(long, value_name = "ID")]
    resume: Option<String>,
    /// What to do with an event that the admission in force would alter again
    #[arg(long, value_name = "CHOICE")]
    admission: Option<Admission>,
    /// How long to wait without progress, as for a full queue
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    /// Restore the copies that the queue keeps for `rewind_seconds` instead; for direct sends, and
    /// the outputs of stateful plugins
    #[arg(long, requires = "from_time", conflicts_with_all = FILTERS)]
    #[arg(conflicts_with_all = [
        "texts", "acked_from", "acked_to", "topic", "per_second", "new_ids", "resume", "admission",
        "wait",
    ])]
    kept: bool,
    #[command(flatten)]
    client: ClientArgs,
}

impl ResendArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        if self.kept {
            return self.restore_kept(&mut client, out).await;
        }

        self.warn_of_running_consumers(&mut client).await;
        let stepping = Stepping {
            verb: if self.dry_run {
                "counting"
            } else {
                "resending"
            },
            per_second: if self.dry_run { None } else { self.per_second },
            patience: Duration::from_secs(self.wait),
        };
        let endpoint = queue::endpoint(&self.queue).then("resend");
        let mut report = Report::new(&self.queue, self.dry_run);
        let outcome = tokio::select! {
            outcome = stepping.run(&mut client, &endpoint, self.request(), &mut report) => outcome,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        };
        if !report.has_begun() {
            return outcome;
        }

        report.finished = outcome.is_ok();
        if out.is_json() {
            output::write_json(&report)?;
        } else {
            out.done(&report.text(), &Value::Null)?;
        }
        report.advise(&client.hints, &self);
        if report.sent() > 0 {
            queue::feed::note_repair(&mut client, &self.queue, report.sent(), true).await;
        }
        outcome?;

        if report.is_empty() {
            let text = format!("{} got no retained event that matches", self.queue);
            return Err(Verdict::new(NOT_FOUND, text).into());
        }
        Ok(())
    }

    /// A consumer can take the later messages of a FIFO key between two steps.
    async fn warn_of_running_consumers(&self, client: &mut Client) {
        let Ok(queue) = client.get(queue::endpoint(&self.queue)).await else {
            return;
        };
        if queue["kind"] == "fifo" && queue["paused"] != true {
            let pause = client.hints.command("queue pause", &[&self.queue]);
            failure::note(&format!(
                "running consumers can take later messages of a key before the resent ones; to \
                 keep the order, run `{pause}` first"
            ));
        }
    }

    /// Returns the request for the first step.
    fn request(&self) -> Value {
        let limit = if self.dry_run { None } else { self.per_second };
        let fields = self
            .conditions
            .fields()
            .with("filter", filter_for(&self.texts))
            .with("acked_from", self.acked_from.as_ref())
            .with("acked_to", self.acked_to.as_ref())
            .with("topics", Some(&self.topic))
            .with("dry_run", Some(self.dry_run))
            .with("new_ids", Some(self.new_ids))
            .with("admission", self.admission)
            .with("limit", limit)
            .with("resume", self.resume.as_ref());
        json!(fields)
    }

    async fn restore_kept(self, client: &mut Client, out: Output) -> Result<()> {
        let rewind = RewindArgs {
            name: self.queue,
            to: self.conditions.from_time,
            sequence: None,
            until: self.conditions.to_time,
            dry_run: self.dry_run,
        };
        rewind.run(client, out).await
    }
}

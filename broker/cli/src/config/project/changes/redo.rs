//! `millrace redo`: takes the steps of a change's redo, and sums their results.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::find_latest;
use crate::client::response::decode;
use crate::client::{Client, ClientArgs};
use crate::config::key::in_account;
use crate::config::project::item::Exit;
use crate::config::project::outcomes::table;
use crate::config::project::unit;
use crate::failure::{self, Problem};
use crate::input::values::Start;
use crate::output::unknown::Unknowns;
use crate::output::{self, count};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

const LOOKUP_WARNING: &str = "warning: earlier events get the later version, so rows that have \
    rightly changed since (a customer who has moved) or, with a new secret, all pseudonyms \
    count as \"corrected\" too; --from narrows the range";

#[derive(Debug, Args)]
#[command(after_help = "\
Runs retained events through the routing in force: after a rollback those that the change handled,
and after a promotion those of the routing before it. It sends the messages that are missing, and
deletes the wrong ones that still wait. It can be interrupted, and a repeat finishes it.

Exit codes: 0 done, also if events were left unchanged and counted, 1 an error or a refusal, 4 it
could not go on within --wait.

Examples:
  millrace redo --dry-run
  millrace redo 12 --from 2h")]
pub(crate) struct RedoArgs {
    /// Change, as `millrace changes` lists it [default: the project's latest]
    number: Option<u64>,
    /// Project whose latest change to take [default: that of ./millrace.yaml, or the only one]
    #[arg(long, value_name = "NAME", conflicts_with = "number")]
    project: Option<String>,
    /// First event: a sequence number, a time, or an age such as 2h
    #[arg(long, value_name = "SEQUENCE|TIME|AGE")]
    from: Option<Start>,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    /// Also correct events whose wrong message no longer waits, which may be processed twice
    #[arg(long)]
    include_consumed: bool,
    /// How long to wait without progress, as for a full queue
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Deserialize)]
struct Step {
    next: Option<String>,
    total: u64,
    processed: u64,
    obstacle: Option<String>,
    #[serde(flatten)]
    results: Results,
}

#[derive(Default, Serialize, Deserialize)]
struct Results {
    events: u64,
    changed: u64,
    queues: Vec<QueueRow>,
    unparked: u64,
    consumed: u64,
    repeated: u64,
    failed: u64,
    earlier: u64,
    unknown: Unknowns,
    /// The steps without a response. They may have made corrections that the counts lack.
    #[serde(default)]
    lost_responses: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    lookup_changes: BTreeSet<LookupChange>,
}

/// A pin that differs between the routing that handled an event and the one that corrects it.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct LookupChange {
    lookup: String,
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct QueueRow {
    queue: String,
    sent: u64,
    retracted: u64,
    consumed: u64,
}

impl RedoArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let (account, number) = match self.number {
            Some(number) => (None, number),
            None => find_latest(&mut client, self.project, None).await?,
        };

        let body = json!({
            "from": self.from,
            "dry_run": self.dry_run,
            "include_consumed": self.include_consumed,
        });
        let mut results = Results::default();
        let wait = Duration::from_secs(self.wait);
        let steps =
            async |client: &mut Client| take_steps(client, number, body, wait, &mut results).await;
        let outcome = tokio::select! {
            outcome = in_account(&mut client, account.as_ref(), steps) => outcome,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted: repeat it to finish")),
        };
        if outcome.is_err() && results.events == 0 {
            return outcome
                .map_err(|error| failure::with_advice(error, "missing_field", "Add --from."));
        }

        if out.is_json() {
            let mut report = json!(results);
            report["change"] = json!(number);
            report["dry_run"] = json!(self.dry_run);
            report["finished"] = json!(outcome.is_ok());
            output::write_json(&report)?;
        } else {
            output::write(
                output::sanitize_text(&results.text(number, self.dry_run, outcome.is_ok()))
                    .as_bytes(),
            )?;
        }
        if results.repeated > 0 {
            failure::note(
                "a correction keeps its event's id, so a consumer that deduplicates by id may \
                 drop it",
            );
        }
        outcome
    }
}

async fn take_steps(
    client: &mut Client,
    number: u64,
    mut body: Value,
    wait: Duration,
    results: &mut Results,
) -> Result<()> {
    let bar = output::progress(0, "events", "redoing");
    let mut advanced_at = Instant::now();
    let mut announced = None;

    loop {
        let obstacle = match client
            .post(unit::endpoint(number).then("redo"), &body)
            .await
        {
            Ok(response) => {
                let step: Step = decode(&response)?;
                results.add(step.results);
                bar.inc_length(step.total);
                bar.inc(step.processed);
                if step.processed > 0 {
                    advanced_at = Instant::now();
                }

                let Some(next) = step.next else {
                    bar.finish_and_clear();
                    return Ok(());
                };
                body["after"] = json!(next);
                step.obstacle
            }
            Err(error) if failure::has_code(&error, "overloaded") => Some(error.to_string()),
            Err(error)
                if failure::is_transient(&error)
                    && (error.is::<Problem>() || body.get("after").is_some()) =>
            {
                results.lost_responses += 1;
                Some(error.to_string())
            }
            Err(error) if failure::has_code(&error, "not_found") => {
                bail!("the broker is too old for changes: use `millrace plugin redo` instead")
            }
            Err(error) => return Err(error),
        };

        let Some(obstacle) = obstacle else { continue };
        if advanced_at.elapsed() >= wait {
            return Err(Exit::Running.error(format!(
                "the redo is not finished: {obstacle}\n  Repeat the command to go on."
            )));
        }
        if announced.as_ref() != Some(&obstacle) {
            bar.suspend(|| failure::note(&format!("waiting: {obstacle}")));
            announced = Some(obstacle);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Results {
    fn add(&mut self, step: Self) {
        self.events += step.events;
        self.changed += step.changed;
        self.unparked += step.unparked;
        self.consumed += step.consumed;
        self.repeated += step.repeated;
        self.failed += step.failed;
        self.earlier += step.earlier;
        self.unknown.add(&step.unknown);
        self.lookup_changes.extend(step.lookup_changes);

        for row in step.queues {
            match self
                .queues
                .binary_search_by(|sum| sum.queue.cmp(&row.queue))
            {
                Err(index) => self.queues.insert(index, row),
                Ok(index) => {
                    let sum = &mut self.queues[index];
                    sum.sent += row.sent;
                    sum.retracted += row.retracted;
                    sum.consumed += row.consumed;
                }
            }
        }
    }

    fn text(&self, number: u64, is_dry: bool, is_finished: bool) -> String {
        let verb = if is_dry { "would correct" } else { "corrected" };
        let mut lines = vec![format!(
            "change {number}: {verb} {} of {}",
            self.changed,
            count(self.events, "event")
        )];

        if !is_finished {
            lines[0] += " so far";
        }

        let rows = self.queues.iter().map(|row| {
            vec![
                row.queue.clone(),
                row.sent.to_string(),
                row.retracted.to_string(),
                row.consumed.to_string(),
            ]
        });
        lines.extend(table(
            &["queue", "sent", "retracted", "consumed"],
            rows.collect(),
        ));

        for (number, label) in [
            (self.unparked, "taken from parked lists"),
            (
                self.repeated,
                "corrected although a consumer may have had a wrong message",
            ),
            (
                self.consumed,
                "events left wrong where a message no longer waits (see --include-consumed)",
            ),
            (
                self.failed,
                "not corrected, as the routing in force fails, refuses them or is paused",
            ),
            (
                self.earlier,
                "events from before the replaced routing (see --from)",
            ),
            (
                self.lost_responses,
                "failed requests, which may have left counts short or repeated events",
            ),
        ] {
            lines.extend((number > 0).then(|| format!("{label}: {number}")));
        }
        lines.extend(
            self.unknown
                .details()
                .map(|detail| format!("not corrected: {detail}")),
        );
        lines.extend(self.lookup_lines());
        lines.join("\n  ") + "\n"
    }

    fn lookup_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for LookupChange { lookup, from, to } in &self.lookup_changes {
            let [from, to] = [from, to].map(|version| version.as_deref().unwrap_or("none"));
            lines.push(format!("lookup {lookup} changes: {from} -> {to}"));
        }
        if !lines.is_empty() {
            lines.push(LOOKUP_WARNING.to_owned());
        }
        lines
    }
}

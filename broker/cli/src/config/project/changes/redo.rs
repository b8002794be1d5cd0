//! `millrace redo`: takes the steps of a redo, and reports their sums.

pub(in crate::config::project) mod advice;
mod older;
mod results;
mod subject;

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::results::Results;
use self::subject::Subject;
use crate::client::response::decode;
use crate::client::{Client, ClientArgs, Endpoint};
use crate::config::key::in_account;
use crate::config::project::item::Exit;
use crate::failure::{self, Problem};
use crate::input::values::Start;
use crate::output::{self, Output};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Without a terminal, a long redo reports its progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = "\
Repairs one mistake: the change if it was rolled back, or what it replaced if it is in force. It
takes the events that the mistake routed, and only the deliveries that it altered. These become what
the routing in force sends, in their order and with their due times. It counts what it leaves, and
prints the command that finishes it. It can be interrupted, and is safe to repeat.

Exit codes: 0 done, also if events were left unchanged and counted, 1 an error or a refusal, 4 it
could not go on within --wait.

Examples:
  millrace redo --dry-run
  millrace redo 12 --mistake
  millrace redo --on orders/by-size --from 2h")]
pub(crate) struct RedoArgs {
    /// Change, as `millrace changes` lists it [default: the project's latest, or the rolled-back
    /// one that it corrects]
    number: Option<u64>,
    /// Project whose latest change to take [default: that of ./millrace.yaml, or the only one]
    #[arg(long, value_name = "NAME", conflicts_with = "number")]
    project: Option<String>,
    /// Take the version in force of this subscription instead of a change, as after an edit by hand
    #[arg(
        long,
        value_name = "TOPIC/NAME",
        requires = "from",
        conflicts_with_all = ["number", "project", "mistake", "fix"]
    )]
    on: Option<String>,
    /// The change was the mistake; needed only if it was edited since
    #[arg(long, conflicts_with = "fix")]
    mistake: bool,
    /// The change fixed an earlier mistake; needed only if it was edited since
    #[arg(long)]
    fix: bool,
    /// Give every event from this one on the version in force of the changed subscriptions,
    /// whichever it had: a sequence number, a time, or an age such as 2h
    #[arg(long, value_name = "SEQUENCE|TIME|AGE")]
    from: Option<Start>,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    /// Also correct events whose wrong message no longer waits, which may be processed twice, and
    /// send messages that would have expired
    #[arg(long)]
    include_consumed: bool,
    /// Delete wrong messages from this queue although nothing replaces them
    #[arg(long, value_name = "queue/NAME")]
    destroy: Vec<String>,
    /// Append a correction that cannot be put before the later messages of its FIFO key
    #[arg(long)]
    append: bool,
    /// What to do with an event that the admission in force would alter again
    #[arg(long, value_name = "CHOICE")]
    admission: Option<Admission>,
    /// Correct at most this many events a second
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    per_second: Option<u32>,
    /// How long to wait without progress, as for a full queue
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum Admission {
    /// Route what that admission makes of the stored event; pseudonyms are made twice
    Rerun,
    /// Route the stored event; redactions that were added since are skipped
    Skip,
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

impl RedoArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let subject = Subject::find(&mut client, &self).await?;

        let mut results = Results::default();
        let steps = async |client: &mut Client| {
            for (number, endpoint) in subject.endpoints() {
                let steps = self.take_steps(client, &endpoint, self.request(), &mut results);
                match steps.await {
                    Err(error) if failure::has_code(&error, "unknown_field") => {
                        self.redo_on_older(client, number, &endpoint, &mut results)
                            .await?;
                    }
                    outcome => outcome?,
                }
            }
            Ok(())
        };
        let outcome = tokio::select! {
            outcome = in_account(&mut client, subject.account.as_ref(), steps) => outcome,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted: repeat it to finish")),
        };

        match outcome {
            Err(error) if results.is_empty() => {
                Err(advice::explain(&client, &subject, &self, error))
            }
            outcome => {
                self.report(&client, out, &subject, &results, outcome.is_ok())?;
                outcome
            }
        }
    }

    fn report(
        &self,
        client: &Client,
        out: Output,
        subject: &Subject,
        results: &Results,
        is_finished: bool,
    ) -> Result<()> {
        let ways_on = advice::ways_on(client, subject, self, results);
        if out.is_json() {
            let mut report = json!(results);
            report["change"] = json!(subject.numbers.first());
            report["dry_run"] = json!(self.dry_run);
            report["finished"] = json!(is_finished);
            report["ways_on"] = json!(ways_on);
            output::write_json(&report)?;
        } else {
            let text = results.text(&subject.title(), self.dry_run, is_finished);
            output::write(output::sanitize_text(&text).as_bytes())?;
        }

        if results.repeated > 0 {
            failure::note(
                "a correction keeps its event's id, so a consumer that deduplicates by id may \
                 drop it",
            );
        }
        if is_finished && !out.is_json() {
            ways_on.iter().for_each(advice::WayOn::print);
        }
        Ok(())
    }

    /// Returns the request for the first step.
    fn request(&self) -> Value {
        let mut body = json!({
            "from": self.from,
            "dry_run": self.dry_run,
            "include_consumed": self.include_consumed,
            "partial": true,
        });
        let options = [
            ("role", self.mistake.then(|| json!("mistake"))),
            ("role", self.fix.then(|| json!("fix"))),
            (
                "destroy",
                (!self.destroy.is_empty()).then(|| json!(self.destroy)),
            ),
            ("append", self.append.then_some(json!(true))),
            ("admission", self.admission.map(|choice| json!(choice))),
            ("limit", self.per_second.map(|count| json!(count))),
        ];
        for (name, value) in options {
            if let Some(value) = value {
                body[name] = value;
            }
        }
        body
    }

    async fn take_steps(
        &self,
        client: &mut Client,
        endpoint: &Endpoint,
        mut body: Value,
        results: &mut Results,
    ) -> Result<()> {
        let bar = output::progress(0, "events", "redoing");
        let mut advanced_at = Instant::now();
        let mut reported_at = Instant::now();
        let mut announced = None;

        loop {
            let began = Instant::now();
            let obstacle = match client.post(endpoint.clone(), &body).await {
                Ok(response) => {
                    let step: Step = decode(&response)?;
                    let pause = self.pause_after(step.results.changed);
                    results.add(step.results);
                    bar.inc_length(step.total);
                    bar.inc(step.processed);

                    let Some(next) = step.next else {
                        bar.finish_and_clear();
                        return Ok(());
                    };
                    if bar.is_hidden() && reported_at.elapsed() >= PROGRESS_INTERVAL {
                        reported_at = Instant::now();
                        let total = bar.length().unwrap_or_default();
                        failure::note(&format!("read {} of {total} events", bar.position()));
                    }
                    tokio::time::sleep(pause.saturating_sub(began.elapsed())).await;
                    if step.processed > 0 {
                        advanced_at = Instant::now();
                    }
                    body["after"] = json!(next);
                    step.obstacle
                }
                Err(error) => Some(obstacle_in(error, &body, results)?),
            };

            let Some(obstacle) = obstacle else { continue };
            if advanced_at.elapsed() >= Duration::from_secs(self.wait) {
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

    /// Returns how long a step must take that has corrected so many events.
    fn pause_after(&self, changed: u64) -> Duration {
        match self.per_second {
            Some(rate) if !self.dry_run => Duration::from_millis(changed * 1_000 / u64::from(rate)),
            _ => Duration::ZERO,
        }
    }
}

/// Returns why a failed request is repeated after a pause.
fn obstacle_in(error: anyhow::Error, body: &Value, results: &mut Results) -> Result<String> {
    let has_begun = body.get("after").is_some();
    let status = error
        .downcast_ref::<Problem>()
        .map(|problem| problem.status);
    if status == Some(429) || failure::has_code(&error, "overloaded") {
        return Ok(error.to_string());
    }
    if failure::is_transient(&error) && (status.is_some() || has_begun) {
        results.lost_responses += 1;
        return Ok(error.to_string());
    }

    if failure::has_code(&error, "not_found") {
        bail!("the broker is too old for this redo: use `millrace plugin redo` instead");
    }
    if has_begun && failure::has_code(&error, "unknown_field") {
        bail!(
            "the redo has reached a node of an earlier release. {}",
            older::ADVICE
        );
    }
    Err(error)
}

//! `millrace redo`: takes the steps of a redo, and reports their sums.

pub(in crate::config::project) mod advice;
mod neighbours;
mod older;
mod results;
mod subject;

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use serde_json::{Value, json};

use self::results::Results;
use self::subject::Subject;
use crate::client::repair::{Stepping, Sums};
use crate::client::response::decode;
use crate::client::{Client, ClientArgs, Endpoint};
use crate::config::key::in_account;
use crate::failure;
use crate::input::values::{Admission, Start};
use crate::output::{self, Output};

#[derive(Clone, Debug, Args)]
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
                let mut neighbours = Vec::new();
                if results.unknown.has("edited") {
                    let find =
                        async |client: &mut Client| neighbours::find(client, &subject, &self).await;
                    // Advice must not hide the results.
                    let found = in_account(&mut client, subject.account.as_ref(), find).await;
                    neighbours = found.unwrap_or_default();
                }

                let ways_on = advice::ways_on(&client, &subject, &self, &results, &neighbours);
                self.report(out, &subject, &results, &ways_on, outcome.is_ok())?;
                let note = async |client: &mut Client| results.note_pushes(client).await;
                in_account(&mut client, subject.account.as_ref(), note).await;
                outcome
            }
        }
    }

    fn report(
        &self,
        out: Output,
        subject: &Subject,
        results: &Results,
        ways_on: &[advice::WayOn],
        is_finished: bool,
    ) -> Result<()> {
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
        body: Value,
        results: &mut Results,
    ) -> Result<()> {
        let stepping = Stepping {
            verb: "redoing",
            per_second: if self.dry_run { None } else { self.per_second },
            patience: Duration::from_secs(self.wait),
        };
        stepping.run(client, endpoint, body, results).await
    }
}

impl Sums for Results {
    fn add_step(&mut self, response: &Value) -> Result<u64> {
        let step: Self = decode(response)?;
        let changed = step.changed;
        self.add(step);
        Ok(changed)
    }

    fn add_lost_response(&mut self) {
        self.lost_responses += 1;
    }

    fn explain(&self, error: anyhow::Error, has_begun: bool) -> anyhow::Error {
        if failure::has_code(&error, "not_found") {
            return anyhow!(
                "the broker is too old for this redo: use `millrace plugin redo` instead"
            );
        }
        if has_begun && failure::has_code(&error, "unknown_field") {
            let advice = older::ADVICE;
            return anyhow!("the redo has reached a node of an earlier release. {advice}");
        }
        error
    }

    fn unfinished(&self, obstacle: &str) -> String {
        format!("the redo is not finished: {obstacle}\n  Repeat the command to go on.")
    }
}

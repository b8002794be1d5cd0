//! `millrace queue redrive`: moves dead letters back to their source queues.

use anyhow::Result;
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::job::{Task, TaskState, Wait, wait_for_task};
use crate::client::response::{Counters, Queue, decode};
use crate::client::steps::StepCounter;
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::output::{self, Output};
use crate::resource::Fields;

/// The most events that one request moves.
const STEP_MAX: u64 = 1_000;

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    /// Name of the dead-letter queue
    pub(crate) name: String,
    /// Move the events to this queue instead of their source queues
    #[arg(long, value_name = "QUEUE")]
    pub(crate) to: Option<String>,
    /// Maximum number of events [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) max: Option<u64>,
    /// Maximum events per second; the redrive continues if you interrupt this command
    #[arg(long, value_name = "N")]
    pub(crate) per_second: Option<u32>,
    /// Cancel the running redrive with this ID
    #[arg(long, value_name = "ID", conflicts_with_all = ["to", "max", "per_second"])]
    pub(crate) cancel: Option<u64>,
}

#[derive(Deserialize)]
struct Moved {
    moved: u64,
}

impl RedriveArgs {
    pub(crate) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        if let Some(id) = self.cancel {
            let endpoint = self.tasks().then(&id.to_string());
            let stopped = client.delete(endpoint).await?;
            return report(out, &self.name, &stopped.json()?);
        }
        match self.per_second {
            Some(_) => self.run_in_broker(client, out).await,
            None => self.move_all(client, out).await,
        }
    }

    /// Returns the endpoint of the redrives that run as tasks in the broker.
    fn tasks(&self) -> Endpoint {
        super::endpoint(&self.name).then("redrives")
    }

    /// Moves events with one request for each step, until a step moves fewer than requested.
    async fn move_all(&self, client: &mut Client, out: Output) -> Result<()> {
        let endpoint = super::endpoint(&self.name).then("redrive");
        let limit = self.max.unwrap_or(u64::MAX);
        let counters = self.counters(client).await.ok().flatten();
        let ready_at_start = counters.map(|counters| counters.ready);
        let steps = StepCounter::new("moving", ready_at_start.map(|ready| ready.min(limit)));
        let moving = async {
            while steps.count() < limit {
                let step = STEP_MAX.min(limit - steps.count());
                let body = Fields::default()
                    .with("to", self.to.as_ref())
                    .with("max", Some(step));
                let Moved { moved } = decode(&client.post(endpoint.clone(), &body).await?)?;
                steps.advance(moved);
                if moved < step {
                    break;
                }
            }
            Ok(())
        };
        steps.run(moving, |moved| self.resume_advice(moved)).await?;
        let moved = steps.count();
        let text = format!("{} moved from {}", output::count(moved, "event"), self.name);
        out.done(&text, &json!({ "moved": moved }))?;

        let (ready_now, delayed) = match self.counters(client).await {
            Ok(Some(counters)) => (counters.ready, counters.delayed),
            Ok(None) => (0, 0),
            Err(error) if failure::has_code(&error, "forbidden") => {
                failure::note("without `queue:get`, it cannot be checked whether any are left");
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if delayed > 0 && moved < limit {
            let events = output::count(delayed, "delayed event");
            failure::note(&format!("{events} cannot be moved before the delay ends"));
        }

        // Redriven events can be dead-lettered again meanwhile, and must not count as left over.
        let not_moved = ready_at_start.unwrap_or(u64::MAX).saturating_sub(moved);
        let left_over = ready_now.min(not_moved);
        if left_over > 0 && moved < limit {
            return Err(not_moved_error(left_over));
        }
        Ok(())
    }

    /// Explains how to continue after an interruption. The last request may have moved a whole
    /// step, which counts against `--max`.
    fn resume_advice(&self, moved: u64) -> String {
        let allowance = self.max.map_or(u64::MAX, |max| max - moved);
        let step = STEP_MAX.min(allowance);
        let advice = match (self.max, allowance - step) {
            (None, _) => "repeat the command to finish".to_owned(),
            (_, 0) => "check the counts before you move more".to_owned(),
            (_, rest) => format!("`--max {rest}` moves the rest without exceeding your limit"),
        };
        let events = output::count(moved, "event");
        format!("{events} moved, and perhaps up to {step} more by the last request; {advice}")
    }

    async fn counters(&self, client: &mut Client) -> Result<Option<Counters>> {
        let queue = client.get(super::endpoint(&self.name)).await?;
        Ok(decode::<Queue>(&queue)?.counters)
    }

    /// Starts a rate-limited redrive in the broker, and waits for it.
    async fn run_in_broker(&self, client: &mut Client, out: Output) -> Result<()> {
        let body = Fields::default()
            .with("to", self.to.as_ref())
            .with("max", self.max)
            .with("per_second", self.per_second);

        let started = client.post(self.tasks(), &body).await;
        if started.as_ref().is_err_and(failure::is_transient) {
            failure::note("the redrive may have started: check the counts before you repeat it");
        }
        let started = started?;
        let Task { id, .. } = decode(&started)?;
        let cancel = format!("retry --dead --cancel {id}");
        failure::note(&format!(
            "retry {id} continues if you interrupt this command; `{}` stops it",
            client.hints.command(&cancel, &[&self.name])
        ));
        let wait = Wait {
            label: Some("moving"),
            ..Wait::default()
        };
        let endpoint = self.tasks().then(&id.to_string());
        let redrive = wait_for_task(client, endpoint, started, wait).await?;
        report(out, &self.name, &redrive)
    }
}

/// Prints the result of a redrive, and fails if the redrive has failed.
fn report(out: Output, queue: &str, redrive: &Value) -> Result<()> {
    let task: Task = decode(redrive)?;
    let moved = task.processed;
    let total = task.total;
    let is_cancelled = task.state == TaskState::Cancelled;
    let end = if is_cancelled { "; cancelled" } else { "" };
    let text = format!("{moved} of {total} events moved from {queue}{end}");
    out.done(&text, redrive)?;
    match task.state {
        TaskState::Failed => Err(not_moved_error(total - moved)),
        _ => Ok(()),
    }
}

fn not_moved_error(left: u64) -> anyhow::Error {
    anyhow::anyhow!(
        "{left} events were not moved: they have no source queue, or it is deleted, is full or \
         rejects them. Use `--to QUEUE` to move them to another queue. With `--per-second N`, the \
         redrive waits for a full queue that has `overflow: dead_letter`"
    )
}

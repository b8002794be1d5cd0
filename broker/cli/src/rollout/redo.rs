//! `plugin redo`: reprocesses retained events, and corrects the messages of a faulty version.

use anyhow::{Result, ensure};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::catalog::queue::feed;
use crate::client::Client;
use crate::client::job::{Task, TaskState, Wait, wait_for_task};
use crate::client::response::{self, Page, Pages, decode, numbered_name};
use crate::failure;
use crate::input::stages::VersionArgs;
use crate::input::values::{Start, Subscription};
use crate::output::{Output, count};
use crate::resource::Fields;

/// The most events that `--waiting-only` lists as left out.
const LISTED_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "\
Runs retained events through the plugin again. Messages that the version would not have sent are
retracted if they are still waiting, and missing messages are sent. Correct messages are left
alone, so repeating a redo changes nothing. Without a version, the subscription's is used.

A correction reaches consumers even if one has already processed the wrong message. Check with
--dry-run how many events that affects, and leave them out with --waiting-only.

Examples:
  millrace plugin redo --on orders/route --from 2h --waiting-only
  millrace plugin redo order-router@1.2.0 --on orders/route --from 8001 --dry-run
  millrace plugin redo order-router@1.2.0 --on orders/route --from 8001 --to 8420")]
pub(crate) struct RedoArgs {
    #[command(flatten)]
    version: VersionArgs,
    /// Subscription, such as orders/route
    #[arg(long, value_name = "TOPIC/SUBSCRIPTION")]
    on: Subscription,
    /// First event: a sequence number, a time, or an age such as 2h
    #[arg(long, value_name = "SEQUENCE|TIME|AGE", required_unless_present_any = ["cancel", "consumed"])]
    from: Option<Start>,
    /// Last event, in the same forms [default: the topic's latest]
    #[arg(long, value_name = "SEQUENCE|TIME|AGE")]
    to: Option<Start>,
    /// Leave out and list the events whose wrong message a consumer has already received
    #[arg(long, conflicts_with = "cancel")]
    waiting_only: bool,
    /// List all such events of the last redo
    #[arg(long, conflicts_with_all = ["from", "to", "dry_run", "waiting_only", "new_ids", "accept", "cancel"])]
    #[arg(conflicts_with_all = VersionArgs::IDS)]
    consumed: bool,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    /// Give the corrections new IDs, so that consumers do not treat them as duplicates
    #[arg(long, conflicts_with = "cancel")]
    new_ids: bool,
    /// Accept a permission that the version has beyond the deployed one; repeatable
    #[arg(long, value_name = "PERMISSION", conflicts_with = "cancel")]
    accept: Vec<String>,
    /// Cancel the running redo
    #[arg(long, conflicts_with_all = ["from", "to", "dry_run"], conflicts_with_all = VersionArgs::IDS)]
    cancel: bool,
}

/// The fields that a redo has in addition to those of a [`Task`].
#[derive(Deserialize)]
struct Redo {
    plugin: String,
    version: Option<u64>,
    #[serde(default)]
    waiting_only: bool,
    #[serde(default)]
    consumed: Consumed,
    dry_run: bool,
    changed: u64,
    unparked: u64,
    failed: u64,
    failure: Option<Failure>,
    passed_over: u64,
    gone: u64,
    queues: Vec<RedoQueue>,
    #[serde(default)]
    may_reuse_ids: bool,
}

#[derive(Deserialize)]
struct Failure {
    detail: String,
}

#[derive(Deserialize)]
struct Version {
    filter: Option<Value>,
}

/// The events for which a consumer has already received a wrong message.
#[derive(Default, Deserialize)]
struct Consumed {
    events: u64,
    /// How many of these events are sent again.
    repeated: u64,
}

#[derive(Deserialize)]
struct RedoQueue {
    queue: Option<String>,
    recalled: u64,
    consumed: u64,
    sent: u64,
}

impl RedoArgs {
    /// Starts a redo and waits for it, or cancels one, or lists its consumed events.
    pub(crate) async fn run(mut self, client: &mut Client, out: Output) -> Result<()> {
        let endpoint = self.on.endpoint("redo");
        if self.cancel {
            let stopped = client.delete(endpoint).await?;
            return show(out, &stopped.json()?);
        }
        if self.consumed {
            return list_consumed(client, out, &self.on, usize::MAX).await;
        }

        self.version.resolve(client, &self.on).await?;
        let started = client.post(endpoint.clone(), &self.body()).await?;
        let hint = "the redo continues if you interrupt this command; --cancel stops it";
        let wait = Wait {
            label: Some("reprocessing"),
            deadline: None,
            hint: Some(hint.to_owned()),
        };
        let ended = wait_for_task(client, endpoint, started, wait).await?;
        show(out, &ended)?;

        let redo: Redo = decode(&ended)?;
        let left_out = redo.consumed.events;
        if self.waiting_only && left_out > 0 && !out.is_json() {
            list_consumed(client, out, &self.on, LISTED_MAX).await?;
            if left_out > LISTED_MAX as u64 {
                let on = &self.on;
                failure::note(&format!(
                    "`millrace plugin redo --on {on} --consumed` lists all"
                ));
            }
        }

        for row in &redo.queues {
            if let Some(queue) = &row.queue {
                feed::note_repair(client, queue, row.sent, row.recalled + row.consumed > 0).await;
            }
        }
        note_filters(client, &self.on).await;
        let subscription = client.get_as(self.on.path()).await;
        let is_paused =
            subscription.is_ok_and(|subscription: response::Subscription| subscription.paused);
        if is_paused && redo.changed != 0 {
            failure::note("the subscription is paused, but a redo delivers despite the pause");
        }
        Ok(())
    }

    fn body(&self) -> Value {
        let fields = Fields::default()
            .with("from", self.from.as_ref())
            .with("waiting_only", self.waiting_only.then_some(true))
            .with("accept", (!self.accept.is_empty()).then_some(&self.accept))
            .with("ids", self.new_ids.then_some("new"))
            .with("dry_run", self.dry_run.then_some(true));
        let mut body = Value::Object(fields.0);
        match &self.to {
            Some(Start::Sequence(sequence)) => body["to"] = json!(sequence),
            Some(Start::Time(time)) => body["to_time"] = json!(time),
            None => {}
        }
        self.version.add_to(&mut body, "with");
        body
    }
}

/// Notes that the filter has changed. A redo that changes nothing would otherwise suggest that a
/// wrong filter has done no harm.
async fn note_filters(client: &mut Client, on: &Subscription) {
    let versions = client.get_as(on.endpoint("versions")).await;
    let Ok(Page::<Version> { items, .. }) = versions else {
        return;
    };
    if items
        .iter()
        .any(|version| version.filter != items[0].filter)
    {
        failure::note(
            "the filter has changed before, and this redo skips the events that were filtered out. \
             If `millrace changes` lists that change, `millrace redo` delivers them. Otherwise \
             create a temporary subscription with `--run from-events --start SEQUENCE`, and a \
             filter for only those events.",
        );
    }
}

/// Prints up to `limit` of the events whose wrong messages were consumed.
async fn list_consumed(
    client: &mut Client,
    out: Output,
    on: &Subscription,
    limit: usize,
) -> Result<()> {
    let mut pages = Pages::new(on.endpoint("redo").then("consumed"));
    let mut events = Vec::new();
    while events.len() < limit
        && let Some(items) = pages.next(client).await?
    {
        events.extend(items);
    }
    events.truncate(limit);
    let empty = "no consumer has received a wrong message of the last redo";
    let columns = ["sequence", "id", "queues"];
    out.items(&json!({ "items": events }), &columns, empty)
}

/// Prints what a redo has changed, or would.
fn show(out: Output, json: &Value) -> Result<()> {
    let task: Task = decode(json)?;
    let redo: Redo = decode(json)?;

    let rows = Vec::from_iter(redo.queues.iter().map(|queue| {
        json!({
            "queue": queue.queue.as_deref().unwrap_or("(deleted)"),
            "retracted": queue.recalled,
            "consumed": queue.consumed,
            "sent": queue.sent,
        })
    }));
    let columns = ["queue", "retracted", "consumed", "sent"];
    out.headed_rows(&summary(&task, &redo), &rows, &columns, json)?;

    if redo.may_reuse_ids {
        let advice = if redo.dry_run {
            "Add --new-ids to give them their own."
        } else {
            "To prevent this, check with --dry-run and add --new-ids."
        };
        failure::note(&format!(
            "corrections can have the ids of consumed messages, so a consumer that deduplicates \
             drops them. {advice}"
        ));
    }

    let why = task.failure();
    ensure!(task.state != TaskState::Failed, "the redo failed: {why}");
    Ok(())
}

fn summary(task: &Task, redo: &Redo) -> String {
    let verb = if redo.dry_run {
        "would change"
    } else {
        "changed"
    };
    let plugin = numbered_name(&redo.plugin, redo.version);
    let changed = redo.changed;
    let processed = task.processed;
    let mut text = format!("{plugin} {verb} {changed} of {processed} events");
    if task.state == TaskState::Cancelled {
        text += "; cancelled";
    }

    let why = redo.failure.as_ref().map_or("", |failure| &failure.detail);
    for (number, outcome) in [
        (redo.unparked, "removed from the parked list"),
        (redo.failed, &format!("failed and left unchanged: {why}")),
        (
            redo.passed_over,
            "skipped because they go to a topic, or their record is cut",
        ),
        (redo.gone, "no longer retained"),
    ] {
        if number > 0 {
            text += &format!("; {number} {outcome}");
        }
    }
    text + &consumption(redo)
}

/// Describes the effect on the events that consumers have already received.
fn consumption(redo: &Redo) -> String {
    let Consumed { events, repeated } = redo.consumed;
    let received = format!(
        "\nconsumers have already received a wrong message for {}",
        count(events, "event")
    );
    match (redo.waiting_only, redo.dry_run) {
        _ if events == 0 => String::new(),
        (true, true) => format!("{received}, which would be left out"),
        (true, false) => format!("{received}, which the redo left out"),
        _ if repeated == 0 => format!("{received}; none of them is sent again"),
        (false, true) => format!(
            "{received}: {repeated} would be sent again and processed a second time; \
             --waiting-only leaves them out"
        ),
        (false, false) => format!(
            "{received}: the redo sent {repeated} again, to be processed a second time; --consumed \
             lists them"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redo_is_summarized_in_one_line() {
        let summary = |json: &Value| summary(&decode(json).unwrap(), &decode(json).unwrap());
        let redo = json!({
            "id": 1, "plugin": "r@2", "state": "cancelled", "processed": 9, "total": 9,
            "dry_run": false, "changed": 4, "failed": 1, "failure": {"detail": "no total"},
            "unparked": 2, "passed_over": 0, "gone": 0, "queues": [],
        });
        let expected = "r@2 changed 4 of 9 events; cancelled; 2 removed from the parked list; \
                        1 failed and left unchanged: no total";
        assert_eq!(summary(&redo), expected);
        let dry = json!({
            "id": 1, "plugin": "r@2", "state": "done", "processed": 9, "total": 9, "dry_run": true,
            "changed": 0, "failed": 0, "unparked": 0, "passed_over": 0, "gone": 0, "queues": [],
        });
        assert_eq!(summary(&dry), "r@2 would change 0 of 9 events");
    }
}

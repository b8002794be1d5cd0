//! `millrace changes`, `promote`, `rollback` and `redo`, which work on whole changes.
//!
//! `status` describes a change. For a command without a number, `candidates` lists the changes that
//! it can take, `latest` chooses one for `promote` and `rollback`, and `newer_edits` checks for
//! later edits. After a rollback, `kept_queues` and `restored` report what has stayed and what went
//! back. `redo` runs the steps of a redo.

mod candidates;
pub(super) mod history;
pub(super) mod kept_queues;
mod latest;
mod newer_edits;
mod redo;
mod restored;
pub(super) mod status;

use anyhow::{Result, bail};
use clap::Args;
use serde_json::{Value, json};

use super::unit::{self, ChangeState};
use crate::client::response::{Pages, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::config::key::in_account;
use crate::failure;
use crate::output::{self, Output};
pub(crate) use redo::RedoArgs;
pub(super) use redo::advice::redo_advice;
use status::ChangeStatus;

const MISSING_RESOURCES: [&str; 3] = ["topic_not_found", "queue_not_found", "plugin_not_found"];

const FED_ADVICE: &str = "\
To go back, revert the file and run `millrace apply --now`, which also removes the push.
  Or remove it with `millrace queue update QUEUE --unset push`, and repeat the rollback. Messages
  then wait in the queue.";

#[derive(Debug, Args)]
#[command(after_help = "\
Each `apply` makes one change for each group of connected topics whose routing it alters, and
each `lookup push --deploy` makes one.

Examples:
  millrace changes
  millrace changes 12")]
pub(crate) struct ChangesArgs {
    /// Change to show, with its members and progress
    number: Option<u64>,
    /// List only the changes of this project
    #[arg(long, value_name = "NAME", conflicts_with = "number")]
    project: Option<String>,
    /// Stop waiting for subscriptions: their backlog gets the routing in force, and so a mixture
    #[arg(long, requires = "number")]
    close: bool,
    #[command(flatten)]
    client: ClientArgs,
}

impl ChangesArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        if let Some(endpoint) = self.number.map(unit::endpoint) {
            let response = if self.close {
                client.post(endpoint.then("close"), &json!({})).await?
            } else {
                let has_diff = (!out.is_json()).then_some(true);
                client.get(endpoint.query("rules", has_diff)).await?
            };
            return show(out, &response);
        }

        let mut items = list(&mut client, self.project.as_deref()).await?;
        if !out.is_json() {
            for item in &mut items {
                *item = row(&decode(item)?);
            }
        }
        let columns = [
            "number", "at", "project", "by", "state", "members", "reason",
        ];
        out.items(&json!({ "items": items }), &columns, "there are no changes")
    }
}

/// The arguments of `promote`, which `rollback` has too.
#[derive(Debug, Args)]
pub(crate) struct EndChangeArgs {
    /// Change, as `millrace changes` lists it [default: the project's latest]
    number: Option<u64>,
    /// Project whose latest change to take [default: that of ./millrace.yaml, or the only one]
    #[arg(long, value_name = "NAME", conflicts_with = "number")]
    project: Option<String>,
    /// Reason to record with the change
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    change: EndChangeArgs,
    /// Go on despite guard_exceeded, outage, stranded, unchecked, exposed or mixed, optionally with
    /// :NAME; repeatable
    #[arg(long, value_name = "OBJECTION", value_parser = objection_to_rollback)]
    accept: Vec<String>,
}

fn objection_to_rollback(text: &str) -> Result<String, &'static str> {
    match text.split_once(':').map_or(text, |(code, _)| code) {
        "guard_exceeded" | "outage" | "stranded" | "unchecked" | "exposed" | "mixed" => {
            Ok(text.to_owned())
        }
        _ => {
            Err("the objections are guard_exceeded, outage, stranded, unchecked, exposed and mixed")
        }
    }
}

impl RollbackArgs {
    pub(crate) async fn run(self) -> Result<()> {
        self.change
            .end("rollback", ChangeState::RolledBack, &self.accept)
            .await
    }
}

impl EndChangeArgs {
    pub(crate) async fn promote(self) -> Result<()> {
        self.end("promote", ChangeState::Promoted, &[]).await
    }

    async fn end(self, action: &str, goal: ChangeState, accept: &[String]) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let (account, number) = match self.number {
            Some(number) => (None, number),
            None => latest::to_end(&mut client, self.project, goal).await?,
        };

        let mut body = json!({"reason": self.reason});
        if !accept.is_empty() {
            body["accept"] = json!(accept);
        }
        let endpoint = unit::endpoint(number).then(action);
        let send = async |client: &mut Client| client.post(endpoint, &body).await;
        let response = match in_account(&mut client, account.as_ref(), send).await {
            Err(error) if MISSING_RESOURCES.contains(&failure::code(&error)) => bail!(
                "change {number} needs a resource that was deleted: {error}\n  Revert the file, \
                 and run `millrace apply --now`."
            ),
            Err(error) if failure::has_code(&error, "lookup_not_found") => bail!(
                "change {number} needs a lookup that was deleted: {error}\n  Deploy the earlier \
                 table again, with `millrace lookup push` or `millrace apply`."
            ),
            Err(error) if error.to_string().contains("the push of queue") => {
                return Err(failure::with_advice(error, "change_superseded", FED_ADVICE));
            }
            response => response?,
        };
        show(out, &response)?;
        if goal == ChangeState::RolledBack {
            note_restored_lookups(&mut client, out, account.as_ref(), number).await?;
        }

        let change: ChangeStatus = decode(&response)?;
        kept_queues::warn(&client, account.as_ref(), change.kept_queues());
        if change.pushed().is_none() {
            failure::note(match goal {
                ChangeState::Promoted => {
                    "`millrace apply` makes any writes and deletions that waited for this"
                }
                _ => "fix or revert the project file: `millrace apply` does not repeat this change",
            });
        } else if goal == ChangeState::Promoted {
            failure::note(
                "if links use the lookup, repeat `millrace lookup push` to move them too",
            );
        }
        if goal == ChangeState::RolledBack
            && !out.is_json()
            && let Some(advice) = redo_advice(&client, account.as_ref(), &change, true)
        {
            output::write((advice + "\n").as_bytes())?;
        }
        Ok(())
    }
}

/// Says that tables go back too. The rollback is done, so a failure here is only a warning.
async fn note_restored_lookups(
    client: &mut Client,
    out: Output,
    account: Option<&String>,
    number: u64,
) -> Result<()> {
    let lines = restored::lines(client, account, number)
        .await
        .unwrap_or_else(|error| {
            failure::warn(&format!(
                "the lookups of change {number} were not checked: {error}"
            ));
            Vec::new()
        });
    for line in lines {
        if out.is_json() {
            failure::note(&line);
        } else {
            output::write(output::sanitize_text(&(line + "\n")).as_bytes())?;
        }
    }
    Ok(())
}

pub(super) async fn list(client: &mut Client, project: Option<&str>) -> Result<Vec<Value>> {
    let mut pages = Pages::new(Endpoint::of(["v1", "changes"]).query("project", project));
    let mut changes = Vec::new();
    loop {
        match pages.next(client).await {
            Ok(Some(items)) => changes.extend(items),
            Ok(None) => return Ok(changes),
            Err(error) if failure::has_code(&error, "not_found") => {
                bail!("the broker is too old for changes: use `millrace plugin history` instead")
            }
            Err(error) => return Err(error),
        }
    }
}

fn row(change: &ChangeStatus) -> Value {
    let is_closing = change.open && change.state != ChangeState::Running;
    json!({
        "number": change.number,
        "at": change.opened.at,
        "project": change.project,
        "by": change.opened.by,
        "state": change.phase() + if is_closing { ", closing" } else { "" },
        "members": change.member_names(),
        "reason": change.opened.reason,
    })
}

fn show(out: Output, response: &Value) -> Result<()> {
    if out.is_json() {
        return out.object(response);
    }
    let lines = decode::<ChangeStatus>(response)?.details();
    output::write(output::sanitize_text(&(lines.join("\n") + "\n")).as_bytes())
}

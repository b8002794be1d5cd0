//! `millrace config …`: all topics, queues and the rest as one document.

mod apply;
mod change;
mod document;
mod export;
pub(crate) mod listing;
mod startup;

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;

pub(crate) use apply::attempt;
use apply::{DryRun, Refusals};
pub(crate) use change::{Change, changes};
use document::Document;
pub(crate) use listing::{Things, all, list, settings, shown};
pub use startup::{ApplyError, StartupConfig};

use crate::client::Client;
use crate::output::{self, Output};
use crate::steps::Steps;
use crate::{ClientArgs, failure, start};

/// What can be done with the configuration of a running broker.
#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// Print topics, queues, schedules, alarms, users and policies as JSON
    ///
    /// Exports every account that you can read, or only the one given with --account. Plugins,
    /// messages, user keys, and webhook secrets and headers are not exported; the affected
    /// resources are listed on standard error.
    Export {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Apply a configuration file
    #[command(after_help = "\
Examples:
  millrace config export > broker.json
  millrace config apply broker.json --dry-run

Resources that are not in the file are kept, unless --prune is given. Settings that the
file omits are reset to their defaults, except `paused`, a link's `drop_oldest`,
and the `absence` of an unchanged filter. A resource is listed as
`confirm` if it matches the file but has settings that the file omits: it is written
again, and changes only if those settings are not at their defaults. Upload your own plugins first.")]
    Apply {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
        /// Configuration file in the format of `config export`
        file: PathBuf,
        /// Validate the file and list the changes without applying them
        #[arg(long)]
        dry_run: bool,
        /// Delete resources that are not in the file, including queues and their messages
        #[arg(long)]
        prune: bool,
    },
}

impl ConfigVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// As [`crate::Command::run`].
    pub fn run(self) -> Result<()> {
        start(run(self))
    }
}

async fn run(verb: ConfigVerb) -> Result<()> {
    match verb {
        ConfigVerb::Export { client } => {
            let (mut client, _) = client.open()?;
            let (document, notes) = export::export(&mut client).await?;
            notes.iter().for_each(|note| failure::note(note));
            output::write_json(&document)
        }
        ConfigVerb::Apply {
            client,
            file,
            dry_run,
            prune,
        } => {
            let (mut client, out) = client.open()?;
            let changes = change::plan(&mut client, &Document::read(&file)?, prune).await?;
            if dry_run {
                check(&mut client, &changes).await?;
            } else {
                let refused = apply_all(&mut client, &changes).await?;
                report(&changes, refused, "all other changes were applied")?;
            }
            changes.iter().for_each(note_missing_secrets);
            tell(out, &changes, dry_run)
        }
    }
}

async fn apply_all(client: &mut Client, changes: &[Change]) -> Result<Refusals> {
    let total = changes.len();
    let steps = Steps::new("applying", Some(total as u64));
    let resumption = |done| {
        format!(
            "{done} of {total} changes were applied, and perhaps one more; repeat the command to \
             finish"
        )
    };
    steps
        .run(attempt(client, changes, &|| steps.advance(1)), resumption)
        .await
}

/// Fails if the broker would refuse one of the changes.
async fn check(client: &mut Client, changes: &[Change]) -> Result<()> {
    match apply::dry_run(client, changes).await? {
        DryRun::Checked { refused, .. } => report(changes, refused, "nothing was changed"),
        DryRun::Unchecked(why) => {
            failure::note(&format!("the broker did not validate the changes: {why}"));
            Ok(())
        }
    }
}

/// Returns the first refusal as an error, after notes with the others and with `summary`.
fn report(changes: &[Change], refused: Refusals, summary: &str) -> Result<()> {
    let refused = refused.into_iter();
    let mut refused = refused.map(|(at, error)| changes[at].failed(error));
    let Some(first) = refused.next() else {
        return Ok(());
    };
    refused.for_each(|error| failure::note(&format!("{error:#}")));
    failure::note(summary);
    Err(first)
}

/// Notes a new webhook without secrets: the file may be an export, which never has them.
fn note_missing_secrets(change: &Change) {
    let Some(config) = change.config().filter(|_| change.creates()) else {
        return;
    };
    let webhook = config.get("push").or_else(|| config.get("webhook"));
    let has = |field: &str| webhook.is_some_and(|it| it.get(field).is_some());
    if has("scheme") && !has("secrets") {
        failure::note(&format!(
            "{change}: the file has no secret for its webhook, which refuses all deliveries until \
             `topic update --webhook-secret-file` sets one"
        ));
    }
    if has("url") && !has("secrets") && !has("headers") {
        failure::note(&format!(
            "{change}: the file has no secrets for it, so its requests are not signed"
        ));
    }
}

fn tell(out: Output, changes: &[Change], dry_run: bool) -> Result<()> {
    let row = |change: &Change| {
        let mut row = json!({ "change": change.word(), "kind": change.kind, "name": change.name });
        if let Some(account) = &change.account {
            row["account"] = json!(account);
        }
        row
    };
    let mut columns = vec!["change", "kind", "name"];
    if changes.iter().any(|change| change.account.is_some()) {
        columns.push("account");
    }
    let rows: Vec<_> = changes.iter().map(row).collect();
    let answer = json!({ "changes": rows, "done": !dry_run });
    out.rows(
        &answer,
        "changes",
        &columns,
        "no changes: the broker matches the file",
    )
}

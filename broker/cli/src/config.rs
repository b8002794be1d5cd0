//! Applies files to a broker: `millrace config` for exported documents, and `plan`, `apply` and
//! `test` for project files.
//!
//! Configurations stay generic JSON here, because they are compared and written back with settings
//! that this version may not know. The broker supplies defaults and validation through dry runs.
//! May use `catalog` and `messaging`.
//!
//! `listing` reads a broker's configuration, and `export` prints it as a `document`. To apply one,
//! `overwrite` computes the writes (`change`), `dry_run` checks them, and `apply` sends them, in
//! `rounds` if they depend on each other. `project` plans its writes differently, and shares `key`,
//! `fields` and `difference`.

mod apply;
mod change;
mod difference;
mod document;
mod dry_run;
mod export;
mod fields;
mod key;
pub(crate) mod listing;
mod overwrite;
mod pause;
mod prepared;
mod project;
mod rounds;
mod startup;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use serde_json::{Value, json};

pub(crate) use apply::attempt;
pub(crate) use change::PlannedRequest;
use change::{ChangeDetails, Verb};
use difference::Difference;
pub(crate) use document::plan::changes;
pub(crate) use listing::{Resources, all, list, read_resources, settings};
use overwrite::Source;
use pause::KeptPause;
use prepared::Prepared;
pub(crate) use project::{
    ApplyArgs, ChangesArgs, EndChangeArgs, PlanArgs, RedoArgs, RollbackArgs, TestArgs,
};
pub(crate) use project::{Push, PushOptions};
use rounds::Refusals;
pub use startup::{AppliedConfig, ApplyError, StartupConfig};

use crate::client::steps::StepCounter;
use crate::client::{Client, ClientArgs};
use crate::output::{self, Output};
use crate::{failure, start};

/// The `config` commands that talk to a running broker.
#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// Print topics, queues, schedules, alarms, users and policies as JSON or a project file
    ///
    /// Exports every account that you can read, or only the one given with --account. Plugins,
    /// lookups, messages, user keys, and webhook secrets and headers are not exported; the affected
    /// resources are listed on standard error.
    Export {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
        /// Print a project file of this name in YAML, for `millrace plan` and `millrace apply`
        #[arg(long, value_name = "NAME", value_parser = project::check_name)]
        project: Option<String>,
    },
    /// Overwrite the broker's resources with those of a file
    #[command(after_help = "\
Examples:
  millrace config export > broker.json
  millrace config apply broker.json --dry-run

The file wins over edits by hand, and versions switch at once, without a backtest or a guard.
`millrace apply` is the safe way for a broker with traffic.

Resources that are not in the file are kept, unless --prune is given. Settings that the
file omits are reset to their defaults, except `paused`, a link's `drop_oldest`,
and the `absence` of an unchanged filter. Each trial or pause that ends is named, and so
is each pause that stays.")]
    Apply {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
        /// File in the format of `config export`, or a project file; `-` for standard input
        file: PathBuf,
        /// Environment of a project file whose values `$var` takes
        #[arg(long, value_name = "NAME")]
        env: Option<String>,
        /// Validate the file and list the edits without applying them
        #[arg(long)]
        dry_run: bool,
        /// Delete resources that are not in the file, including queues and their messages; with a
        /// project file, only those of its project
        #[arg(long)]
        prune: bool,
    },
}

/// The options of `config apply`.
#[derive(Clone, Copy, Default)]
struct Mode {
    prunes: bool,
    is_dry_run: bool,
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

/// Prints the JSON Schema of project files. `openapi` is the broker's OpenAPI document.
///
/// # Errors
/// When the document lacks a kind of resource.
pub fn print_project_schema(openapi: &[u8]) -> Result<()> {
    let openapi = serde_json::from_slice(openapi)?;
    output::write_json(&project::schema::from_openapi(&openapi)?)
}

async fn run(verb: ConfigVerb) -> Result<()> {
    match verb {
        ConfigVerb::Export { client, project } => {
            let (mut client, _) = client.open()?;
            let (document, notes) = export::export(&mut client, project.as_deref()).await?;
            notes.iter().for_each(|note| failure::note(note));
            let Some(name) = project else {
                return output::write_json(&document);
            };
            let text = project::export::text(&mut client, &name, &document).await?;
            output::write(text.as_bytes())
        }
        ConfigVerb::Apply {
            client,
            file,
            env,
            dry_run,
            prune,
        } => {
            let mode = Mode {
                prunes: prune,
                is_dry_run: dry_run,
            };
            apply_file(&client, &file, env.as_deref(), mode).await
        }
    }
}

async fn apply_file(
    client: &ClientArgs,
    file: &Path,
    environment: Option<&str>,
    mode: Mode,
) -> Result<()> {
    let (mut client, out) = client.open()?;
    let source = Source::read(file, environment)?;
    let Prepared {
        changes,
        refused,
        kept_pauses,
    } = overwrite::prepare(&mut client, &source, mode).await?;
    for pause in &kept_pauses {
        failure::note(&pause.to_string());
    }

    if mode.is_dry_run {
        match refused {
            Ok(refused) => report(with_context(&changes, refused), "nothing was changed")?,
            Err(why) => failure::note(&format!("the broker did not validate the changes: {why}")),
        }
    } else {
        // A project's refusals are final. A document's refused changes are sent anyway, and fail
        // again.
        let mut refused = refused.unwrap_or_default();
        refused.retain(|(index, _)| changes[*index].is_refused());
        let mut errors = with_context(&changes, refused);

        let new_refusals = apply_all(&mut client, &changes).await?;
        errors.extend(with_context(&changes, new_refusals));
        report(errors, "all other changes were applied")?;
    }

    changes.iter().for_each(note_missing_secrets);
    print_changes(out, &changes, &kept_pauses, mode.is_dry_run)
}

async fn apply_all(client: &mut Client, changes: &[PlannedRequest]) -> Result<Refusals> {
    let total = changes.iter().filter(|change| !change.is_refused()).count();
    let steps = StepCounter::new("applying", Some(total as u64));
    let resume_advice = |done| {
        format!(
            "{done} of {total} changes were applied, and perhaps one more; repeat the command to \
             finish"
        )
    };
    let count_step = || steps.advance(1);
    let work = attempt(client, changes, &count_step);
    steps.run(work, resume_advice).await
}

/// Adds its change to the error of each refusal.
fn with_context(changes: &[PlannedRequest], refused: Refusals) -> Vec<anyhow::Error> {
    refused
        .into_iter()
        .map(|(index, error)| changes[index].failed(error))
        .collect()
}

/// Returns the first refusal as the error. The other refusals and `summary` are printed as notes.
fn report(refused: Vec<anyhow::Error>, summary: &str) -> Result<()> {
    let mut refused = refused.into_iter();
    let Some(first) = refused.next() else {
        return Ok(());
    };
    refused.for_each(|error| failure::note(&format!("{error:#}")));
    failure::note(summary);
    Err(first)
}

/// Notes a new webhook without secrets: the file may be an export, which never has them.
fn note_missing_secrets(change: &PlannedRequest) {
    let Verb::Create(config) = &change.verb else {
        return;
    };
    let webhook = config.get("push").or_else(|| config.get("webhook"));
    let has = |field: &str| webhook.is_some_and(|webhook| webhook.get(field).is_some());

    if has("scheme") && !has("secrets") {
        failure::note(&format!(
            "{change}: the file has no secret for its webhook, which refuses all deliveries until \
             `topic update --webhook-secret-file` sets one"
        ));
    }

    if let Some(oauth) = webhook.and_then(|webhook| webhook.get("oauth")) {
        if oauth.get("client_secret").is_none() {
            failure::note(&format!(
                "{change}: the file has no OAuth client secret, so nothing is pushed until \
                 `queue update --push-oauth-secret-file` sets one"
            ));
        }
    } else if has("url") && !has("secrets") && !has("headers") {
        failure::note(&format!(
            "{change}: the file has no secrets for it, so its requests are not signed"
        ));
    }
}

/// Prints a table of the changes, followed by the changed fields of each.
fn print_changes(
    out: Output,
    changes: &[PlannedRequest],
    kept_pauses: &[KeptPause],
    dry_run: bool,
) -> Result<()> {
    let mut rows = Vec::new();
    let mut diffs = String::new();
    for change in changes {
        let Some(details) = &change.details else {
            continue;
        };
        rows.push(table_row(change, details));

        let mut lines = Vec::from_iter(details.differences.iter().flat_map(Difference::lines));
        lines.extend(details.notes.iter().map(|note| format!("note: {note}")));
        if !lines.is_empty() {
            diffs += &format!("\n~ {}\n    {}\n", change.key(), lines.join("\n    "));
        }
    }

    let mut columns = vec!["change", "kind", "name"];
    if rows.iter().any(|row| row.contains_key("account")) {
        columns.push("account");
    }

    let mut response = json!({ "changes": rows, "done": !dry_run });
    let mut empty_message = "no changes: the broker matches the file".to_owned();
    if !kept_pauses.is_empty() {
        response["kept_pauses"] = json!(kept_pauses);
        let pauses = output::count(kept_pauses.len() as u64, "pause");
        empty_message = format!("{empty_message}, except for {pauses}");
    }

    out.rows(&response, "changes", &columns, &empty_message)?;
    if out.is_json() {
        return Ok(());
    }
    output::write(output::sanitize_text(&diffs).as_bytes())
}

/// Returns the members of a change in the output, without those that are null or empty lists.
fn table_row(change: &PlannedRequest, details: &ChangeDetails) -> BTreeMap<&'static str, Value> {
    let mut row = BTreeMap::from([
        ("change", json!(change.word())),
        ("kind", json!(change.kind)),
        ("name", json!(change.name)),
        ("account", json!(change.account)),
        ("fields", json!(details.differences)),
        ("notes", json!(details.notes)),
    ]);
    row.retain(|_, value| !value.is_null() && *value != json!([]));
    row
}

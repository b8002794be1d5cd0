//! `millrace plugin state`: inspects and edits the key-value state and timers of a plugin.

mod import;

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Subcommand;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::client::response::{Page, Pages, decode};
use crate::client::steps::StepCounter;
use crate::client::{Client, Endpoint};
use crate::input::values::Target;
use crate::output::{self, Output};
use crate::resource::ListArgs;
use import::{ImportOptions, import};

#[derive(Debug, Subcommand)]
pub(crate) enum StateVerb {
    /// List keys and their values
    List {
        #[command(flatten)]
        on: Target,
        #[command(flatten)]
        list: ListArgs,
    },
    /// List the pending timers
    Timers {
        #[command(flatten)]
        on: Target,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Cancel a pending timer
    CancelTimer {
        #[command(flatten)]
        on: Target,
        /// Key of the timer
        key: String,
    },
    /// Delete a key
    Delete {
        #[command(flatten)]
        on: Target,
        /// Key to delete
        key: String,
    },
    /// Show the value of a key
    Get {
        #[command(flatten)]
        on: Target,
        /// Key to look up
        key: String,
    },
    /// Print all keys and timers as JSON Lines, in the format that `import` reads
    ///
    /// Pause the subscription first to get a consistent snapshot.
    Export(Target),
    /// Set keys and timers from a file
    ///
    /// A file with an invalid key changes nothing. With an empty state or --reset, all keys become
    /// visible at once; timers require one of the two. Otherwise the keys are merged in batches, so
    /// pause the subscription first.
    Import {
        #[command(flatten)]
        on: Target,
        /// File in the format of `export`
        file: PathBuf,
        /// Delete all other keys and timers
        #[arg(long)]
        reset: bool,
        /// Accept timers from a version that does not fit, although they may then miss a redaction
        #[arg(long)]
        adopt_timers: bool,
    },
    /// Delete all keys and timers
    Reset(Target),
}

const COLUMNS: [&str; 4] = ["key", "value", "value_base64", "expires_at"];

impl StateVerb {
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        match self {
            Self::List { on, list } => {
                let empty = "the plugin's state is empty";
                list.run(client, out, endpoint(&on), &COLUMNS, empty).await
            }
            Self::Timers { on, list } => {
                let page = client.get(list.query(timers(endpoint(&on)))).await?;
                let columns = ["key", "due_at", "value", "value_base64"];
                let empty = list.empty("the plugin has no pending timers");
                out.items(&page, &columns, &empty)
            }
            Self::CancelTimer { on, key } => {
                let timer = timers(endpoint(&on)).query("key", Some(&key));
                if client.get_as::<Page<Value>>(timer).await?.items.is_empty() {
                    bail!("the plugin has no pending timer {key}");
                }
                let body = json!({"cancel_timers": [key]});
                let response = client.post(endpoint(&on), &body).await?;
                out.done("the timer was cancelled", &response)
            }
            Self::Delete { on, key } => {
                let body = json!({"items": [{"key": key}]});
                let response = client.post(endpoint(&on), &body).await?;
                out.done("the state no longer has the key", &response)
            }
            Self::Get { on, key } => {
                let response = client.get(endpoint(&on).query("key", Some(&key))).await?;
                match decode::<Page<Value>>(&response)?.items.first() {
                    Some(item) => out.object(item),
                    None => bail!("the plugin's state has no key {key}"),
                }
            }
            Self::Export(on) => export(client, &endpoint(&on)).await,
            Self::Import {
                on,
                file,
                reset,
                adopt_timers,
            } => {
                let options = ImportOptions {
                    resets: reset,
                    adopts_timers: adopt_timers,
                };
                import(client, out, on.on.path(), &file, options).await
            }
            Self::Reset(on) => {
                let response = client.post(endpoint(&on), &json!({"reset": true})).await?;
                out.done("the plugin's state was reset", &response)
            }
        }
    }
}

fn endpoint(target: &Target) -> Endpoint {
    target.on.endpoint("state")
}

fn timers(state: Endpoint) -> Endpoint {
    state.query("timers", Some(true))
}

#[derive(Deserialize)]
struct StateSummary {
    timers: Option<IgnoredAny>,
}

async fn export(client: &mut Client, endpoint: &Endpoint) -> Result<()> {
    let steps = StepCounter::new("exporting", None);
    let exporting = async {
        // An older broker has no timers, and refuses the parameter.
        let first_key = endpoint.clone().query("limit", Some(1));
        let summary: StateSummary = client.get_as(first_key).await?;
        let mut lists = vec![endpoint.clone()];
        if summary.timers.is_some() {
            lists.push(timers(endpoint.clone()));
        }
        for mut pages in lists.into_iter().map(Pages::new) {
            while let Some(items) = pages.next(client).await? {
                let lines: String = items.iter().map(|item| format!("{item}\n")).collect();
                steps.print(output::safe_json(&lines).as_bytes())?;
                steps.advance(items.len() as u64);
            }
        }
        Ok(())
    };
    let resume_advice = |count| format!("the export is incomplete: it has {count} keys; repeat it");
    steps.run(exporting, resume_advice).await
}

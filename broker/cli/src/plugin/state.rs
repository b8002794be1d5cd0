//! `millrace plugin state …`: what the plugin of a subscription remembers.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use millrace_trust::text;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::choice::Target;
use crate::client::{Client, Endpoint};
use crate::json_file;
use crate::output::{self, Output};
use crate::resource::ListArgs;
use crate::response::{Page, Pages, decode};
use crate::steps::Steps;

/// Most keys of one request (the contract's limit).
const REQUEST_KEYS_MAX: usize = 1_000;

/// Most bytes of one request: the contract's limit of 512 KiB, less some room for what is around
/// the keys. A longer line goes alone: the largest key and value fit the contract, even if escaped.
const REQUEST_BYTES_MAX: usize = 384 * 1024;

/// What can be done with the state of a subscription.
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
    /// Pause the subscription first, or the plugin may see a partial import.
    Import {
        #[command(flatten)]
        on: Target,
        /// File in the format of `export`
        file: PathBuf,
        /// Delete all other keys and timers
        #[arg(long)]
        reset: bool,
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
                out.items(
                    &page,
                    &columns,
                    &list.empty("the plugin has no pending timers"),
                )
            }
            Self::CancelTimer { on, key } => {
                let found = client
                    .get(timers(endpoint(&on)).query("key", Some(&key)))
                    .await?;
                if decode::<Page<Value>>(&found)?.items.is_empty() {
                    bail!("the plugin has no pending timer {key}");
                }
                let answer = client
                    .post(endpoint(&on), &json!({"cancel_timers": [key]}))
                    .await?;
                out.done("the timer was cancelled", &answer)
            }
            Self::Get { on, key } => {
                let answer = client.get(endpoint(&on).query("key", Some(&key))).await?;
                match decode::<Page<Value>>(&answer)?.items.first() {
                    Some(item) => out.object(item),
                    None => bail!("the plugin's state has no key {key}"),
                }
            }
            Self::Export(on) => export(client, &endpoint(&on)).await,
            Self::Import { on, file, reset } => {
                import(client, out, &endpoint(&on), (&file, reset)).await
            }
            Self::Reset(on) => {
                let answer = client.post(endpoint(&on), &json!({"reset": true})).await?;
                out.done("the plugin's state was reset", &answer)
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

async fn export(client: &mut Client, endpoint: &Endpoint) -> Result<()> {
    let steps = Steps::new("exporting", None);
    let exporting = async {
        // An older broker has no timers, and refuses the parameter.
        let summary = client.get(endpoint.clone().query("limit", Some(1))).await?;
        let timers = summary.get("timers").map(|_| timers(endpoint.clone()));
        for mut pages in [endpoint.clone()].into_iter().chain(timers).map(Pages::new) {
            while let Some(items) = pages.next(client).await? {
                let lines: String = items.iter().map(|item| format!("{item}\n")).collect();
                steps.print(output::safe_json(&lines).as_bytes())?;
                steps.advance(items.len() as u64);
            }
        }
        Ok(())
    };
    let resumption = |count| format!("the export is incomplete: it has {count} keys; repeat it");
    steps.run(exporting, resumption).await
}

#[derive(Deserialize)]
struct Size {
    keys: u64,
}

async fn import(
    client: &mut Client,
    out: Output,
    endpoint: &Endpoint,
    (file, mut resets): (&Path, bool),
) -> Result<()> {
    let (name, text) = (file.display().to_string(), text::read(file)?);
    let keys = json_file::values(&name, &text)?;
    let batches = json_file::batches(&keys, REQUEST_KEYS_MAX, REQUEST_BYTES_MAX, |it| it);
    let steps = Steps::new("importing", Some(keys.len() as u64));
    let (mut answer, mut timers) = (Value::Null, 0);
    let importing = async {
        // An empty file still resets the state.
        for batch in batches.chain(keys.is_empty().then_some(&keys[..])) {
            let mut items: Vec<Value> = Vec::new();
            for (number, key) in (steps.done() + 1..).zip(batch) {
                let item = serde_json::from_str(key.get());
                items.push(item.with_context(|| format!("{name}: key {number} is not valid"))?);
            }
            timers += items.iter().filter(|it| it.get("due_at").is_some()).count();
            let body = json!({"items": items, "reset": resets});
            answer = client.post(endpoint.clone(), &body).await?;
            steps.advance(batch.len() as u64);
            resets = false;
        }
        Ok(())
    };
    let count = keys.len();
    let resumption = |done| {
        format!(
            "{done} of {count} keys were imported, and perhaps more by the last request; repeat \
             the command to finish"
        )
    };
    steps.run(importing, resumption).await?;
    let Size { keys } = decode(&answer)?;
    let mut sentence = format!("keys imported: {}; keys in total: {keys}", count - timers);
    if timers > 0 {
        sentence += &format!("; timers imported: {timers}");
    }
    out.done(&sentence, &answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{Asked, Scripted, reply};
    use crate::output::OutputForm;

    #[tokio::test]
    async fn a_large_file_goes_in_several_requests_of_which_the_first_resets() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("state");
        let lines: String = (0..1_001)
            .map(|key| format!("{{\"key\":\"{key}\"}}\n"))
            .collect();
        std::fs::write(&file, lines).expect("a file");
        let answer = || reply(200, r#"{"keys": 1, "bytes": 1}"#);
        let broker = Scripted::start(vec![answer(), answer()]).await;
        let mut client = Client::new(&broker.url).expect("a client");
        let out = Output::new(OutputForm::Json);
        let endpoint = Endpoint::of(["state"]);
        let import = import(&mut client, out, &endpoint, (&file, true));
        import.await.expect("it is taken");
        let bodies: Vec<_> = broker.requests().iter().map(Asked::json).collect();
        let told = bodies.iter().map(|body| {
            let count = body["items"].as_array().map(Vec::len);
            (count, body["reset"].as_bool())
        });
        let told: Vec<_> = told.collect();
        let expected = [(Some(1_000), Some(true)), (Some(1), Some(false))];
        assert_eq!(told, expected);
    }

    #[tokio::test]
    async fn values_that_grow_by_escaping_stay_within_the_limit_of_a_request() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("state");
        let line = |size: usize| json!({"key": "k", "value": "\0".repeat(size * 1024)});
        std::fs::write(&file, format!("{}\n{}\n", line(50), line(64))).expect("a file");
        let answer = || reply(200, r#"{"keys": 1, "bytes": 1}"#);
        let broker = Scripted::start(vec![answer(), answer()]).await;
        let mut client = Client::new(&broker.url).expect("a client");
        let out = Output::new(OutputForm::Json);
        let endpoint = Endpoint::of(["state"]);
        let import = import(&mut client, out, &endpoint, (&file, false));
        import.await.expect("the file is taken");
        let requests = broker.requests();
        assert_eq!(requests.len(), 2);
        assert!(requests.iter().all(|it| it.body.len() <= 512 * 1024));
    }
}

//! `plugin try`: runs a stored plugin version on events, without delivering them.
//!
//! Here a *trial* is the JSON request of such a run: the test cases, or a range of retained events.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use hyper::Method;
use millrace_trust::text;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::cost;
use super::inline_lookups::Cases;
use super::temporary::TemporaryBroker;
use crate::client::response::decode;
use crate::client::{Client, Payload, shipped};
use crate::failure::Usage;
use crate::input::stages::pins::{self, Pin};
use crate::input::values::{JsonArg, PluginChoice, PluginVersion};
use crate::input::{json_error, stages};
use crate::output::printed::Printed;
use crate::output::{self, Output, Verbatim};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace plugin try order-router@1.1.0 tests/orders.json
  millrace plugin try order-router@1.1.0 --topic orders --destination eu --destination us
  millrace plugin try --jq '{id, total}' --topic orders
  millrace plugin try --jq 'lookup(\"customers\"; .customer)' --lookup customers --topic orders

Format of a test file:
  {\"config\": {}, \"destinations\": [\"eu\", \"us\"], \"cases\": [
    {\"name\": \"France\", \"event\": {\"data\": {\"country\": \"fr\"}}, \"expect\": {\"to\": [\"eu\"]}}]}

A file with inline lookups, as for `plugin test`, runs in a temporary broker.")]
pub(crate) struct TryArgs {
    /// Name and version
    #[arg(required_unless_present_any = ["jq", "jq_file"])]
    plugin: Option<PluginChoice>,
    /// jq expression to run on the events of --topic, instead of a plugin
    #[arg(long, value_name = "EXPRESSION", requires = "topic", conflicts_with_all = ["plugin", "config"])]
    #[arg(value_parser = stages::typed_expression)]
    jq: Option<String>,
    /// As --jq, with the expression in a file
    #[arg(long, value_name = "FILE", value_parser = stages::read_expression, requires = "topic")]
    #[arg(conflicts_with_all = ["plugin", "config", "jq"])]
    jq_file: Option<String>,
    /// File of events and expected results
    #[arg(required_unless_present_any = ["topic", "jq", "jq_file"], conflicts_with_all = STORED_FLAGS)]
    file: Option<PathBuf>,
    /// Overwrite the expected results in the file with the actual ones
    #[arg(long, requires = "file", conflicts_with = "topic")]
    update: bool,
    /// Use the retained events of this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Start at this sequence number
    #[arg(long, value_name = "SEQUENCE", requires = "topic", default_value_t = 0)]
    from_sequence: u64,
    /// Maximum number of events, 1 to 1000
    #[arg(long, value_name = "N", requires = "topic", default_value_t = 100)]
    limit: u32,
    /// Plugin configuration, as JSON or a JSON file
    #[arg(long, alias = "plugin-config", value_name = "JSON")]
    config: Option<JsonArg>,
    /// Destination that the plugin may choose; repeatable [default: any]
    #[arg(long, value_name = "NAME")]
    destination: Vec<String>,
    /// Lookup of the broker that the plugin may use; repeatable [default version: the one in force]
    #[arg(long, value_name = "NAME[@VERSION]")]
    lookup: Vec<Pin>,
    /// Version of jq for --jq [default: the cluster's newest]
    #[arg(long, value_name = "VERSION", conflicts_with = "plugin")]
    jq_version: Option<String>,
}

/// The flags of a trial on retained events. A file has its own settings.
const STORED_FLAGS: [&str; 5] = ["topic", "from_sequence", "limit", "config", "destination"];

/// The advice for a plugin whose results depend on the other events in a call.
const IMPURE: &str = "when run one at a time: the plugin must not keep state between events";

#[derive(Deserialize)]
pub(super) struct CaseResult {
    pub(super) fuel: u64,
    is_expected: Option<bool>,
    /// The result of running the event on its own, if that differs.
    alone: Option<IgnoredAny>,
}

impl TryArgs {
    /// Prints the plugin's results. Fails if one of them differs from the expected result.
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let trial = match &self.file {
            Some(file) => read(file)?,
            None => self.retained_trial().to_string(),
        };
        let mut cases = Cases::parse(&trial)?;
        if !self.lookup.is_empty() {
            if cases.has_lookups {
                bail!(Usage::new("the file has `lookups`, so omit --lookup"));
            }
            cases.pin(&pins::resolve_new(client, &self.lookup).await?)?;
        }

        let plugin = self.plugin(client, cases.has_lookups).await;
        let response = if cases.has_inline_lookups() {
            run_in_temporary_broker(client, &plugin, &cases).await?
        } else {
            run(client, &plugin, &cases.request).await?
        };

        show(out, &response)?;
        let results = response.into_items("results");
        if self.update
            && let Some(file) = &self.file
        {
            return update(file, &trial, &results);
        }
        let results: Value = results.iter().map(Verbatim::view).collect();
        check_results(&decode::<Vec<_>>(&results)?)
    }

    async fn plugin(&self, client: &mut Client, has_lookups: bool) -> PluginVersion {
        if let Some(plugin) = self.plugin.clone() {
            return plugin.resolve(client, has_lookups).await;
        }

        let name = stages::JQ.to_owned();
        let version = match &self.jq_version {
            Some(version) => version.clone(),
            None => shipped::version_for_stage(client, &name, has_lookups).await,
        };
        PluginVersion { name, version }
    }

    /// Builds the request for a trial on retained events.
    fn retained_trial(&self) -> Value {
        let config = match self.jq.as_ref().or(self.jq_file.as_ref()) {
            Some(expression) => stages::jq_config(expression),
            None => json!(self.config),
        };
        let stored =
            json!({"topic": self.topic, "from_sequence": self.from_sequence, "limit": self.limit});
        json!({"config": config, "destinations": self.destination, "stored": stored})
    }
}

/// Shows the results and their costs, and then what the plugin has printed.
fn show(out: Output, response: &Verbatim) -> Result<()> {
    if out.is_json() {
        return output::write_json(response);
    }

    let response = response.view();
    let results = response["results"].as_array().map(Vec::as_slice);
    let results = results.unwrap_or_default();
    let summary = match results.len() {
        0 => "there are no events".to_owned(),
        count => format!("{}:", output::count(count as u64, "event")),
    };
    let setups = Vec::from_iter(response.get("setup").cloned());
    cost::print(out, &summary, &["name", "event"], results, &setups)?;

    if let Some(printed) = response.get("printed") {
        let printed: Printed = decode(printed)?;
        for line in printed.lines() {
            output::eprint_line(&line);
        }
    }
    Ok(())
}

/// Copies the plugin to a temporary broker, so that the inline lookups never reach the user's.
async fn run_in_temporary_broker(
    client: &mut Client,
    plugin: &PluginVersion,
    cases: &Cases,
) -> Result<Verbatim> {
    let download = client
        .fetch(plugin.endpoint().query("format", Some("wasm")))
        .await;
    let component = download.context("cannot download the plugin to run it with inline lookups")?;

    let mut broker = TemporaryBroker::start().await?;
    let headers = [("content-type", "application/wasm")];
    let body = Payload::bytes(component.body);
    broker
        .client
        .send(Method::PUT, plugin.endpoint(), &headers, body)
        .await?;

    let response = run_with_inline_lookups(&mut broker.client, plugin, cases).await?;
    broker.stop().await?;
    Ok(response)
}

/// Runs the cases of a file in a temporary broker that has the plugin.
pub(super) async fn run_with_inline_lookups(
    temporary: &mut Client,
    plugin: &PluginVersion,
    cases: &Cases,
) -> Result<Verbatim> {
    cases.upload(temporary).await?;
    let response = run(temporary, plugin, &cases.request).await?;
    cases.delete(temporary).await?;
    Ok(response)
}

/// Runs a version that the broker has on the events of a trial.
async fn run(client: &mut Client, plugin: &PluginVersion, trial: &str) -> Result<Verbatim> {
    let headers = [("content-type", "application/json")];
    let body = Payload::bytes(output::compact(trial));
    let response = client.send(Method::POST, plugin.endpoint().then("try"), &headers, body);
    Ok(Verbatim::parse(&response.await?.body)?)
}

/// Reads a file of test cases. It stays JSON text, because a `Value` would change the events.
pub(super) fn read(file: &Path) -> Result<String> {
    let trial = text::read(file)?;
    let parsed = serde_json::from_str::<&RawValue>(&trial);
    let parsed = parsed.map_err(|error| anyhow!(json_error::explain(&trial, &error)));
    parsed.with_context(|| format!("{} is not JSON", file.display()))?;
    Ok(trial)
}

/// Writes the actual results into the file, as the new expected ones.
pub(super) fn update(file: &Path, trial: &str, results: &[Verbatim]) -> Result<()> {
    type Members = BTreeMap<String, Box<RawValue>>;
    let name = file.display();
    let mut trial: Members = serde_json::from_str(trial)?;
    let cases = trial.get("cases").map_or("[]", |cases| cases.get());
    let mut cases: Vec<Members> = serde_json::from_str(cases)?;
    if cases.len() < results.len() || cases.is_empty() {
        let why = format!("--update writes results into `cases`, but {name} has none");
        return Err(Usage::new(why).into());
    }
    for (case, result) in cases.iter_mut().zip(results) {
        case.insert("expect".to_owned(), to_raw_value(&result.member("answer"))?);
    }
    trial.insert("cases".to_owned(), to_raw_value(&cases)?);
    let text = output::indented(&serde_json::to_string(&trial)?) + "\n";
    fs::write(file, text).with_context(|| format!("cannot write {name}"))
}

/// Fails if a result is not the expected one, or depends on the other events in its batch.
pub(super) fn check_results(results: &[CaseResult]) -> Result<()> {
    let impure = results
        .iter()
        .filter(|result| result.alone.is_some())
        .count();
    if impure > 0 {
        let events = output::count(impure as u64, "event");
        bail!("different results for {events} {IMPURE}");
    }

    let failed = results
        .iter()
        .filter(|result| result.is_expected == Some(false));
    let failed = failed.count();
    if failed > 0 {
        bail!(
            "{failed} of {} results differ from the expected ones",
            results.len()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpected_and_impure_results_fail() {
        let fine = json!({"fuel": 1, "is_expected": true});
        let open = json!({"fuel": 1});
        let wrong = json!({"fuel": 1, "is_expected": false});
        let impure = json!({"fuel": 1, "alone": {"to": ["eu"]}, "is_expected": false});
        let check_results = |results: &[Value]| check_results(&decode::<Vec<_>>(&json!(results))?);
        check_results(&[fine.clone(), open]).expect("nothing is wrong");
        let error = |results: &[Value]| check_results(results).expect_err("wrong").to_string();
        assert_eq!(
            error(&[fine.clone(), wrong.clone()]),
            "1 of 2 results differ from the expected ones"
        );
        assert!(error(&[wrong, impure]).starts_with("different results for 1 event when"));
    }

    #[test]
    fn a_trial_on_stored_events_cannot_be_updated() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("trial.json");
        let trial = r#"{"stored": {"topic": "orders"}}"#;
        let results = [Verbatim::Other(json!({"answer": {"to": []}}))];
        let updated = update(&file, trial, &results);
        assert!(updated.expect_err("no cases").is::<Usage>());
        assert!(!file.exists(), "nothing is written");
    }
}

//! `millrace plugin test`: runs a plugin's native tests, and its test cases in the sandbox of a
//! temporary broker.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::inline_lookups::Cases;
use super::temporary::TemporaryBroker;
use super::{cost, remote, trial};
use crate::authoring::project;
use crate::client::Client;
use crate::client::response::decode;
use crate::failure::Usage;
use crate::input::values::{PluginChoice, PluginVersion};
use crate::output::{self, Output, Verbatim};

/// The directory of a project's test cases.
const FOLDER: &str = "tests";

#[derive(Debug, Args)]
#[command(after_help = "\
Test cases are JSON files of events and expected results. They run in the broker's sandbox, first
as one batch and then one at a time. No running broker is needed.

  {\"config\": {}, \"destinations\": [\"eu\", \"us\"], \"cases\": [
    {\"name\": \"France\", \"event\": {\"data\": {\"country\": \"fr\"}}, \"expect\": {\"to\": [\"eu\"]}}]}

A file gives its lookups inline, with dummy secrets:

  \"lookups\": {\"customers\": {\"rows\": {\"007\": {\"plan\": \"pro\"}}},
              \"keys\": {\"secrets\": {\"email\": \"dummy\"}}}

Examples:
  millrace plugin test
  millrace plugin test country.wasm --cases tests/country.json
  millrace plugin test content-router@1.0.0 --cases rules-test.json")]
pub(crate) struct TestArgs {
    /// Plugin directory, component file, or shipped plugin
    #[arg(default_value = ".")]
    plugin: PathBuf,
    /// File of test cases; repeatable [default: the plugin's tests/*.json]
    #[arg(long, value_name = "FILE")]
    cases: Vec<PathBuf>,
    /// Overwrite the expected results in the files with the actual ones
    #[arg(long)]
    update: bool,
    /// Arguments after `--` are passed to `cargo test`, `go test`, `npm test` or `python3 -m
    /// unittest`
    #[arg(last = true)]
    arguments: Vec<String>,
}

impl TestArgs {
    /// Runs the plugin's native tests and then its cases. Fails if any of them fails.
    pub(super) async fn run(self, out: Output) -> Result<()> {
        let is_directory = self.plugin.is_dir();
        if is_directory {
            project::test(&self.plugin, &self.arguments)?;
        } else if !self.arguments.is_empty() {
            crate::failure::note("the arguments after `--` have no effect without a directory");
        }

        let files = match self.cases.as_slice() {
            [] if is_directory => case_files(&self.plugin.join(FOLDER))?,
            [] => return Err(Usage::new("testing a component file requires --cases FILE").into()),
            files => files.to_vec(),
        };
        if files.is_empty() {
            return Ok(());
        }

        let component = if is_directory {
            project::compile(&self.plugin)?
        } else {
            self.plugin.clone()
        };
        let run = run_cases(&component, &files, self.update).await?;

        let bytes = run.component_bytes;
        let rows: Vec<_> = run.results.iter().map(Verbatim::view).collect();
        let results = rows.iter().map(decode).collect::<Result<Vec<_>>>()?;
        if out.is_json() {
            output::write_json(&BTreeMap::from([
                ("bytes", Verbatim::Other(bytes.into())),
                ("results", Verbatim::Array(run.results)),
                ("setups", Verbatim::Other(run.setups.into())),
            ]))?;
        } else {
            let summary = summary(&component, bytes, &results);
            cost::print(out, &summary, &["file", "name"], &rows, &run.setups)?;
        }

        if self.update {
            return Ok(());
        }
        trial::check_results(&results)
    }
}

/// Lists the JSON files in `folder`, sorted by name.
fn case_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Ok(Vec::new());
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "json") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

struct TestRun {
    component_bytes: u64,
    /// The result of each case, with the name of its file.
    results: Vec<Verbatim>,
    /// The cost of an instance with the configuration of each file, with the file's name.
    setups: Vec<Value>,
}

#[derive(Deserialize)]
struct PluginSize {
    bytes: u64,
}

/// Starts a temporary broker, and runs the component there on the cases of all files.
async fn run_cases(component: &Path, files: &[PathBuf], updates: bool) -> Result<TestRun> {
    let mut trials = Vec::new();
    for file in files {
        let text = trial::read(file)?;
        let cases = Cases::parse(&text).with_context(|| file.display().to_string())?;
        trials.push((text, cases));
    }
    let has_lookups = trials.iter().any(|(_, cases)| cases.has_lookups);

    let mut broker = TemporaryBroker::start().await?;
    let client = &mut broker.client;
    let plugin = upload_or_resolve(client, component, has_lookups).await?;
    let PluginSize { bytes } = client.get_as(plugin.endpoint()).await?;

    let mut all_results = Vec::new();
    let mut setups = Vec::new();
    for (file, (text, cases)) in files.iter().zip(trials) {
        let response = trial::run_with_inline_lookups(client, &plugin, &cases).await;
        let response = response.with_context(|| format!("cannot run {}", file.display()))?;
        let name = json!(file.file_name().map(|name| name.to_string_lossy()));
        if let Some(mut setup) = response.member("setup").map(Verbatim::view) {
            setup["file"] = name.clone();
            setups.push(setup);
        }

        let results = response.into_items("results");
        if updates {
            trial::update(file, &text, &results)?;
        }
        for mut result in results {
            if let Verbatim::Object(members) = &mut result {
                members.insert("file".to_owned(), Verbatim::Other(name.clone()));
            }
            all_results.push(result);
        }
    }
    broker.stop().await?;
    Ok(TestRun {
        component_bytes: bytes,
        results: all_results,
        setups,
    })
}

/// Uploads the file `component`, or resolves it as the name of a shipped plugin if no such file
/// exists.
async fn upload_or_resolve(
    client: &mut Client,
    component: &Path,
    has_lookups: bool,
) -> Result<PluginVersion> {
    if !component.exists()
        && let Some(name) = component.to_str()
        && !name.contains('/')
        && !name.ends_with(".wasm")
        && let Ok(shipped) = name.parse::<PluginChoice>()
    {
        return Ok(shipped.resolve(client, has_lookups).await);
    }
    let plugin = PluginVersion::exact("test@0.0.0").map_err(Usage::new)?;
    remote::upload(client, Method::PUT, plugin.endpoint(), component, None).await?;
    Ok(plugin)
}

fn summary(component: &Path, bytes: u64, results: &[trial::CaseResult]) -> String {
    let name = component.file_name().unwrap_or_default().to_string_lossy();
    let fuel = results.iter().map(|result| result.fuel);
    let fuel_max = fuel.max().unwrap_or_default();
    format!(
        "{name}: {} KiB, {} cases, at most {fuel_max} instructions per event",
        bytes.div_ceil(1024),
        results.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cases_are_the_json_files_of_a_folder_in_their_order() {
        let folder = tempfile::tempdir().expect("a directory");
        for name in ["b.json", "behaviour.rs", "a.json"] {
            fs::write(folder.path().join(name), "{}").expect("written");
        }
        let files = case_files(folder.path()).expect("readable");
        let names = files.iter().filter_map(|file| file.file_name());
        assert_eq!(names.collect::<Vec<_>>(), ["a.json", "b.json"]);
        let files = case_files(&folder.path().join("none"));
        assert!(files.expect("no folder is no error").is_empty());
    }
}

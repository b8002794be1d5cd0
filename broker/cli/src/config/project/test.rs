//! `millrace test`: runs the tests of a project file in a temporary broker.

mod expectation;
mod run;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use serde_json::json;
use tempfile::TempDir;

use super::file::{Case, Project};
use super::overwrite::overwrite;
use crate::client::Client;
use crate::client::process::{self, Process};
use crate::config::Mode;
use crate::config::apply::attempt;
use crate::config::change::{Change, Verb};
use crate::config::listing::{ACCOUNTS, SUBSCRIPTIONS, TOPICS};
use crate::config::rounds::Refusals;
use crate::output::{self, Output, one_line};
use expectation::Mismatch;
use run::Fixture;

/// The kinds that decide where an event goes. The others would contact other systems, or have no
/// effect.
const ROUTING: [&str; 6] = [
    ACCOUNTS,
    "queues",
    TOPICS,
    SUBSCRIPTIONS,
    "queue_policies",
    "topic_policies",
];

/// The result of a test.
#[derive(Serialize)]
struct Outcome {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<String>,
    at: String,
    passed: bool,
    /// Unexpected refusals, and events that were parked.
    errors: Vec<String>,
    queues: Vec<Mismatch>,
}

/// Runs the tests of a file in each of these environments.
pub(super) async fn run(environments: Vec<(Option<String>, Project)>, out: Output) -> Result<()> {
    let data = TempDir::with_prefix("millrace-test-")
        .context("cannot create a temporary data directory")?;
    let broker = Process::test_broker(data.path()).await?;
    let mut client = Client::new(broker.url())?;
    process::wait_until_ready(&mut client).await?;
    let mut outcomes = Vec::new();
    let run_cases = async {
        for (environment, project) in environments {
            let project = keep_routing(project);
            let prepared = overwrite(&mut client, &project, Mode::default()).await?;
            let creations = prepared.changes;
            fail_on_refusal(&creations, prepared.refused?)?;
            for case in &project.tests {
                let mut outcome = run_case(&mut client, &project, &creations, case).await?;
                outcome.environment.clone_from(&environment);
                if !out.is_json() {
                    output::write(output::sanitize_text(&outcome.text()).as_bytes())?;
                }
                outcomes.push(outcome);
            }
        }
        Ok(())
    };
    // Catch Ctrl-C, so that the broker is killed and its data removed on return.
    tokio::select! {
        result = run_cases => result,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
    }?;
    broker.kill().await?;
    let failed = outcomes.iter().filter(|it| !it.passed).count();
    let passed = outcomes.len() - failed;
    let summary = match outcomes.len() {
        0 => "the file's routing is valid; it has no `tests`".to_owned(),
        _ => format!("{passed} passed, {failed} failed"),
    };
    let report = json!({"passed": passed, "failed": failed, "tests": outcomes});
    out.done(&summary, &report)?;
    let failed_tests = output::count(failed as u64, "test");
    ensure!(failed == 0, "{failed_tests} failed");
    Ok(())
}

/// Removes everything from the project that would reach outside the temporary broker.
fn keep_routing(mut project: Project) -> Project {
    let resources = &mut project.resources;
    resources.retain(|key, _| ROUTING.contains(&key.kind.as_str()));
    for resource in resources.values_mut() {
        if let Some(fields) = resource.body.as_object_mut() {
            fields.remove("push");
        }
    }
    project
}

fn fail_on_refusal(changes: &[Change], refused: Refusals) -> Result<()> {
    match refused.into_iter().next() {
        Some((index, error)) => Err(changes[index].failed(error)),
        None => Ok(()),
    }
}

/// Creates the resources, runs one test, and deletes them, so that the next one starts empty.
async fn run_case(
    client: &mut Client,
    project: &Project,
    creations: &[Change],
    case: &Case,
) -> Result<Outcome> {
    fail_on_refusal(creations, attempt(client, creations, &|| ()).await?)?;
    let mut errors = Vec::new();
    for (number, input) in (1..).zip(&case.events) {
        let refusal = run::publish(client, input, number).await?;
        match (&input.refused, refusal) {
            (None, None) => {}
            (Some(code), Some(problem)) if *code == problem.code => {}
            (Some(code), None) => errors.push(format!(
                "event {number} was accepted, not refused with {code}"
            )),
            (_, Some(problem)) => errors.push(format!(
                "event {number} was refused: {}",
                one_line(&problem.to_string().replace("\n ", ";"))
            )),
        }
    }
    let fixture = Fixture::new(project);
    errors.extend(fixture.settle(client).await?);
    errors.extend(fixture.parked(client).await?);
    let resources = project.resources.iter();
    let queues = resources.filter(|(key, _)| key.kind == "queues");
    let queue_kinds =
        BTreeMap::from_iter(queues.map(|(key, it)| (key.full_name(), &it.body["kind"])));
    let mut mismatches = Vec::new();
    for (queue, actual) in fixture.messages(client).await? {
        let expected = case.expected.get(&queue).map_or(&[][..], Vec::as_slice);
        let is_fifo = queue_kinds[&queue] == "fifo";
        mismatches.extend(Mismatch::find(&queue, expected, &actual, is_fifo));
    }
    // Accounts are kept, because they hold the uploaded plugins.
    let deletable = creations.iter().rev().filter(|it| it.kind != ACCOUNTS);
    let deletions = Vec::from_iter(deletable.map(|it| Change::new(&it.key(), Verb::Delete)));
    fail_on_refusal(&deletions, attempt(client, &deletions, &|| ()).await?)?;
    Ok(Outcome {
        name: case.name.clone(),
        environment: None,
        at: project.place(case.at),
        passed: errors.is_empty() && mismatches.is_empty(),
        errors,
        queues: mismatches,
    })
}

impl Outcome {
    fn text(&self) -> String {
        let environment = self.environment.as_ref().map(|it| format!("[{it}] "));
        let name = one_line(&(environment.unwrap_or_default() + &self.name));
        if self.passed {
            return format!("ok      {name}\n");
        }
        let mut lines = self.errors.clone();
        lines.extend(self.queues.iter().flat_map(Mismatch::lines));
        let details = lines.iter().map(|it| format!("    {it}\n"));
        let details = Vec::from_iter(details).concat();
        format!("FAILED  {name} ({})\n{details}", self.at)
    }
}

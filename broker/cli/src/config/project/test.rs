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
use crate::config::key::Key;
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
    // In one group, a delivery is visible as soon as its publish has returned.
    let broker = Process::broker_with(data.path(), &["--groups", "1"]).await?;
    let mut client = Client::new(broker.url())?;
    process::wait_until_ready(&mut client).await?;
    let mut outcomes = Vec::new();
    let all = async {
        for (environment, project) in environments {
            let project = keep_routing(project);
            let (creations, refused) = overwrite(&mut client, &project, Mode::default()).await?;
            check(&creations, refused)?;
            for case in &project.tests {
                let mut outcome = run_case(&mut client, &project, &creations, case).await?;
                outcome.environment.clone_from(&environment);
                if !out.is_json() {
                    output::write(output::harmless(&outcome.text()).as_bytes())?;
                }
                outcomes.push(outcome);
            }
        }
        Ok(())
    };
    // Catch Ctrl-C, so that the broker is killed and its data removed on return.
    tokio::select! {
        result = all => result,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
    }?;
    broker.kill().await?;
    let failed = outcomes.iter().filter(|it| !it.passed).count();
    let passed = outcomes.len() - failed;
    let summary = match outcomes.len() {
        0 => "the file's routing is valid; it has no `tests`".to_owned(),
        _ => format!("{passed} passed, {failed} failed"),
    };
    out.done(
        &summary,
        &json!({"passed": passed, "failed": failed, "tests": outcomes}),
    )?;
    ensure!(
        failed == 0,
        "{} failed",
        output::count(failed as u64, "test")
    );
    Ok(())
}

/// Removes everything from the project that would reach outside the temporary broker.
fn keep_routing(mut project: Project) -> Project {
    project
        .resources
        .retain(|key, _| ROUTING.contains(&key.kind.as_str()));
    for resource in project.resources.values_mut() {
        resource
            .body
            .as_object_mut()
            .and_then(|it| it.remove("push"));
    }
    project
}

fn check(changes: &[Change], refused: Refusals) -> Result<()> {
    let mut errors = refused
        .into_iter()
        .map(|(at, error)| changes[at].failed(error));
    errors.next().map_or(Ok(()), Err)
}

/// Creates the resources, runs one test, and deletes them, so that the next one starts empty.
async fn run_case(
    client: &mut Client,
    project: &Project,
    creations: &[Change],
    case: &Case,
) -> Result<Outcome> {
    check(creations, attempt(client, creations, &|| ()).await?)?;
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
    let kinds = project
        .resources
        .iter()
        .filter(|(key, _)| key.kind == "queues");
    let kinds = BTreeMap::from_iter(kinds.map(|(key, it)| (key.full_name(), &it.body["kind"])));
    let mut queues = Vec::new();
    for (queue, actual) in fixture.messages(client).await? {
        let expected = case.expected.get(&queue).map_or(&[][..], Vec::as_slice);
        queues.extend(Mismatch::find(
            &queue,
            expected,
            &actual,
            kinds[&queue] == "fifo",
        ));
    }
    // Accounts are kept, because they hold the uploaded plugins.
    let created = creations
        .iter()
        .rev()
        .map(Change::key)
        .filter(|it: &Key| it.kind != ACCOUNTS);
    let deletions = Vec::from_iter(created.map(|it| Change::new(&it, Verb::Delete)));
    check(&deletions, attempt(client, &deletions, &|| ()).await?)?;
    Ok(Outcome {
        name: case.name.clone(),
        environment: None,
        at: project.place(case.at),
        passed: errors.is_empty() && queues.is_empty(),
        errors,
        queues,
    })
}

impl Outcome {
    fn text(&self) -> String {
        let environment = self.environment.as_ref().map(|it| format!("[{it}] "));
        let name = one_line(&(environment.unwrap_or_default() + &self.name));
        if self.passed {
            return format!("ok      {name}\n");
        }
        let lines = self
            .errors
            .iter()
            .cloned()
            .chain(self.queues.iter().flat_map(Mismatch::lines));
        let details: String = lines
            .flat_map(|it| ["    ".to_owned(), it, "\n".to_owned()])
            .collect();
        format!("FAILED  {name} ({})\n{details}", self.at)
    }
}

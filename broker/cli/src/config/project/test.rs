//! `millrace test`: runs the tests of a project file in a temporary broker.

mod endpoint;
mod expectation;
mod feeds;
mod run;
mod sandbox;

use anyhow::{Result, ensure};
use serde::Serialize;
use serde_json::json;

use super::file::{Case, Definitions, Input, Project};
use crate::config::key::Key;
use crate::config::listing::{ACCOUNTS, SUBSCRIPTIONS, TOPICS};
use crate::failure::{self, Problem};
use crate::output::{self, Output, one_line};
use expectation::Mismatch;
use feeds::Feed;
use run::Fixture;
use sandbox::Sandbox;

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
    /// Unexpected refusals, events that were parked, and mistakes in the test.
    errors: Vec<String>,
    queues: Vec<Mismatch>,
}

/// Runs the tests of a file in each of these environments.
pub(super) async fn run(environments: Vec<Project>, out: Output) -> Result<()> {
    let mut outcomes = Vec::new();
    let run_cases = async {
        for project in environments {
            outcomes.extend(run_environment(project, out).await?);
        }
        Ok(())
    };
    // Catch Ctrl-C, so that the broker is killed and its data removed on return.
    tokio::select! {
        result = run_cases => result,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
    }?;

    let failed = outcomes.iter().filter(|outcome| !outcome.passed).count();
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

async fn run_environment(mut project: Project, out: Output) -> Result<Vec<Outcome>> {
    // A misspelt name gets a stand-in too, so the user has to see them.
    let stand_ins = Vec::from_iter(project.add_stand_ins().iter().map(Key::to_string));
    if !stand_ins.is_empty() {
        failure::note(&format!(
            "not in the file, so the tests use stand-ins: {}",
            stand_ins.join(", ")
        ));
    }

    let tables = project
        .lookups
        .values()
        .filter_map(|defined| defined.table.as_ref());
    for warning in tables.flat_map(|table| &table.warnings) {
        failure::warn(warning);
    }

    project.use_test_lookups(&Definitions::new());
    let routing = keep_routing(project.clone());
    let mut sandbox = Sandbox::start(&routing).await?;
    sandbox.check(&project).await?;

    let mut has_own_lookups = false;
    let mut outcomes = Vec::new();
    for case in &project.tests {
        // A broker's time never goes back, and each test starts in the present.
        if sandbox.clock.is_ahead() {
            sandbox.stop().await?;
            sandbox = Sandbox::start(&routing).await?;
        }

        if has_own_lookups || !case.lookups.is_empty() {
            let mut variant = routing.clone();
            variant.use_test_lookups(&case.lookups);
            sandbox.prepare(&variant).await?;
            has_own_lookups = !case.lookups.is_empty();
        }

        let outcome = run_case(&mut sandbox, &project, case).await?;
        if !out.is_json() {
            output::write(output::sanitize_text(&outcome.text()).as_bytes())?;
        }
        outcomes.push(outcome);
    }
    sandbox.stop().await?;
    Ok(outcomes)
}

/// Removes everything from the project that would reach outside the temporary broker. Each test
/// adds the pushes that it runs.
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

/// Describes the result of a publish, unless it is the expected one.
fn unexpected_result(input: &Input, refusal: Option<Problem>) -> Option<String> {
    match (&input.refused, refusal) {
        (None, None) => None,
        (Some(code), Some(problem)) if *code == problem.code => None,
        (Some(code), None) => Some(format!("was accepted, not refused with {code}")),
        (_, Some(problem)) => {
            let reason = one_line(&problem.to_string().replace("\n ", ";"));
            Some(format!("was refused: {reason}"))
        }
    }
}

/// Creates the resources, runs one test, and deletes them, so that the next one starts empty.
async fn run_case(sandbox: &mut Sandbox, project: &Project, case: &Case) -> Result<Outcome> {
    sandbox.create_resources().await?;
    let Sandbox { client, clock, .. } = sandbox;
    let mut fixture = Fixture::start(client, project, case).await?;

    let mut errors = Vec::new();
    for (number, input) in (1..).zip(&case.events) {
        fixture.wait(client, clock, input.wait_seconds).await?;
        let refusal = run::publish(client, input, number).await?;
        if let Some(result) = unexpected_result(input, refusal) {
            errors.push(format!("event {number} {result}"));
        }
    }
    fixture.wait(client, clock, case.final_wait_seconds).await?;
    errors.extend(fixture.settle(client, clock).await?);
    errors.extend(fixture.parked(client).await?);
    errors.extend(fixture.feeds.iter().filter_map(Feed::miscount));

    let mut mismatches = Vec::new();
    for (queue, actual) in fixture.into_messages(client).await? {
        let expected = case.expected.get(&queue).map_or(&[][..], Vec::as_slice);
        let key = Key::parse(None, "queues", &queue);
        let config = &project.resources[&key].body;
        if case.runs_push(&key, config) && expected.len() > actual.len() {
            errors.push(format!(
                "queue {queue}: its push publishes its messages, so expect them behind its topic"
            ));
        }
        let awaits_responses = config["push"]["reply"].is_object() && !case.runs_push(&key, config);
        if awaits_responses && actual.len() > expected.len() {
            errors.push(format!(
                "queue {queue}: its messages stay, since the test gives it no `responses`"
            ));
        }
        let is_fifo = config["kind"] == "fifo";
        mismatches.extend(Mismatch::find(&queue, expected, &actual, is_fifo));

        if let Some(name) = expectation::misplaced_field(&case.events, expected, &actual) {
            errors.push(format!(
                "queue {queue}: the test expects no attribute {name:?}, but that is a field of \
                 the data, and is still there: state the expected `data`"
            ));
        }
    }

    sandbox.delete_resources().await?;
    Ok(Outcome {
        name: case.name.clone(),
        environment: project.environment.clone(),
        at: project.place(case.at),
        passed: errors.is_empty() && mismatches.is_empty(),
        errors,
        queues: mismatches,
    })
}

impl Outcome {
    fn text(&self) -> String {
        let environment = self
            .environment
            .as_ref()
            .map(|environment| format!("[{environment}] "));
        let name = one_line(&(environment.unwrap_or_default() + &self.name));
        if self.passed {
            return format!("ok      {name}\n");
        }

        let mut lines = self.errors.clone();
        lines.extend(self.queues.iter().flat_map(Mismatch::lines));
        let details = lines.iter().map(|line| format!("    {line}\n"));
        let details = Vec::from_iter(details).concat();
        format!("FAILED  {name} ({})\n{details}", self.at)
    }
}

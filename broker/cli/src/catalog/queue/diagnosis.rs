//! `millrace queue diagnose` and `attempts`

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use super::endpoint;
use crate::client::Client;
use crate::client::response::{Diagnosis, QueueFinding, decode};
use crate::failure;
use crate::output::{Output, wrapped};

/// Says why a queue grows, or why nothing leaves it.
pub(super) async fn run(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let mut answer = client.get(endpoint(name).then("diagnosis")).await?;
    let findings = answer.get_mut("findings").and_then(Value::as_array_mut);
    for finding in findings.into_iter().flatten() {
        let Ok(commands) = decode::<Vec<String>>(&finding["commands"]) else {
            continue;
        };
        let fix = finding["fix"].as_str().unwrap_or_default();
        finding["fix"] = client.hints.complete_advice(fix, &commands).into();
        finding["commands"] = commands
            .iter()
            .map(|it| client.hints.complete(it))
            .collect();
    }
    let Diagnosis { findings } = decode(&answer)?;
    let told: Vec<_> = findings.iter().map(told).collect();
    out.done(&told.join("\n"), &answer)
}

/// A finding in words, with what to do below.
fn told(finding: &QueueFinding) -> String {
    let said = wrapped(&finding.text, "");
    match finding.fix.as_deref().unwrap_or_default() {
        "" => said,
        fix => format!("{said}\n{}", wrapped(fix, "  ")),
    }
}

#[derive(Deserialize)]
struct Attempts {
    missing_nodes: Vec<u64>,
}

/// Shows the recent attempts of a push queue.
pub(super) async fn attempts(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let response = client.get(endpoint(name).then("attempts")).await?;
    for node in decode::<Attempts>(&response)?.missing_nodes {
        failure::note(&format!("node {node} did not report its attempts"));
    }
    let columns = [
        "at",
        "sequence",
        "attempt",
        "status",
        "duration_ms",
        "error",
        "response",
    ];
    out.items(
        &response,
        &columns,
        &format!("{name} has no push attempts since the broker started"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_to_do_stands_below_what_was_found() {
        let finding = |text: &str, fix: Option<&str>| QueueFinding {
            code: String::new(),
            severity: String::new(),
            text: text.to_owned(),
            fix: fix.map(str::to_owned),
        };
        let full = finding("The queue is full.", Some("Consume messages."));
        assert_eq!(told(&full), "The queue is full.\n  Consume messages.");
        assert_eq!(
            told(&finding("The queue is empty.", None)),
            "The queue is empty."
        );
    }
}

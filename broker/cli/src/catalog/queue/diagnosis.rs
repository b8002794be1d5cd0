//! `millrace queue diagnose` and `attempts`: explain why a queue is not draining.

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use super::endpoint;
use crate::client::Client;
use crate::client::response::{Diagnosis, QueueFinding, decode};
use crate::failure;
use crate::output::{Output, wrapped};

/// The advice in a finding. Brokers up to release 0.3.0 list no commands.
#[derive(Deserialize)]
struct Advice {
    fix: String,
    #[serde(default)]
    commands: Vec<String>,
}

/// Prints the findings for a queue, with this command's connection flags added to their advice.
pub(super) async fn run(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let mut response = client.get(endpoint(name).then("diagnosis")).await?;
    let findings = response.get_mut("findings").and_then(Value::as_array_mut);
    for finding in findings.into_iter().flatten() {
        let Ok(Advice { fix, commands }) = decode(finding) else {
            continue;
        };
        let hints = &client.hints;
        finding["fix"] = hints.complete_advice(&fix, &commands).into();
        if !commands.is_empty() {
            finding["commands"] = commands
                .iter()
                .map(|command| hints.complete(command))
                .collect();
        }
    }

    let Diagnosis { findings } = decode(&response)?;
    let paragraphs: Vec<_> = findings.iter().map(format_finding).collect();
    out.done(&paragraphs.join("\n"), &response)
}

/// Formats a finding, with its advice indented below it.
fn format_finding(finding: &QueueFinding) -> String {
    let text = wrapped(&finding.text, "");
    match finding.fix.as_deref().unwrap_or_default() {
        "" => text,
        fix => format!("{text}\n{}", wrapped(fix, "  ")),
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
        "event_id",
        "attempt",
        "status",
        "duration_ms",
        "error",
        "response",
    ];
    let empty = format!("{name} has no push attempts since the broker started");
    out.items(&response, &columns, &empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_printed_below_its_finding() {
        let finding = |text: &str, fix: Option<&str>| QueueFinding {
            code: String::new(),
            severity: String::new(),
            text: text.to_owned(),
            fix: fix.map(str::to_owned),
        };
        let full = finding("The queue is full.", Some("Consume messages."));
        assert_eq!(
            format_finding(&full),
            "The queue is full.\n  Consume messages."
        );
        assert_eq!(
            format_finding(&finding("The queue is empty.", None)),
            "The queue is empty."
        );
    }
}

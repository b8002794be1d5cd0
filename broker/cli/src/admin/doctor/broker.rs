//! Fetches the broker's own diagnosis, which the console shows too.

use serde::Deserialize;

use super::finding::{Finding, Severity};
use super::older;
use crate::client::response::decode;
use crate::client::{Client, Endpoint, Hints};
use crate::failure::Problem;
use crate::output::count;

#[derive(Deserialize)]
struct Diagnosis {
    findings: Vec<ResourceFinding>,
    unexamined: u64,
    partial: bool,
}

#[derive(Deserialize)]
struct ResourceFinding {
    kind: String,
    name: String,
    code: String,
    severity: String,
    text: String,
    fix: Option<String>,
    #[serde(default)]
    commands: Vec<String>,
}

/// Returns the findings in the broker's order, or a finding that says why they are unavailable.
pub(super) async fn check(client: &mut Client) -> Vec<Finding> {
    let response = client.get(Endpoint::of(["v1", "diagnosis"])).await;
    let is_unknown_route = |problem: &Problem| problem.status == 404;
    let diagnosis = match response.and_then(|json| decode::<Diagnosis>(&json)) {
        Ok(diagnosis) => diagnosis,
        Err(error) if error.downcast_ref().is_some_and(is_unknown_route) => {
            return older::check(client).await;
        }
        Err(error) => return vec![Finding::queues_unchecked(&error)],
    };

    let hints = &client.hints;
    let mut findings = Vec::from_iter(
        diagnosis
            .findings
            .into_iter()
            .map(|finding| convert(finding, hints)),
    );
    if diagnosis.unexamined > 0 {
        let text = format!(
            "not examined: {} that may need attention too",
            count(diagnosis.unexamined, "resource")
        );
        let fix = format!(
            "`{}` shows the busiest queues, and `{}` any one.",
            hints.command("top", &[]),
            hints.command("queue diagnose", &[])
        );
        findings.push(Finding::new(Severity::Info, "unexamined", text, fix));
    }
    if diagnosis.partial {
        let text = "the resources that you may not read were not checked";
        let fix = "Run the doctor with `get` on all of them.";
        findings.push(Finding::new(Severity::Info, "partial", text, fix));
    }
    findings
}

fn convert(finding: ResourceFinding, hints: &Hints) -> Finding {
    let severity = match finding.code.as_str() {
        // Release 0.3.0 reports a pause as a warning.
        "subscription_paused" | "link_paused" => Severity::Info,
        _ => Severity::from_name(&finding.severity),
    };
    // The texts of other kinds already name their resource.
    let text = match finding.kind.as_str() {
        "queue" | "subscription" | "plugin" | "lookup" if finding.code != "alarm_fires" => {
            format!("{}: {}", finding.name, finding.text)
        }
        _ => finding.text,
    };
    let fix = hints.complete_advice(&finding.fix.unwrap_or_default(), &finding.commands);
    Finding::new(severity, &finding.code, text, fix)
}

//! Notes subscriptions whose events bypass a topic's admission.

use serde::Deserialize;

use crate::client::{Client, Endpoint};
use crate::failure;

#[derive(Default, Deserialize)]
struct Diagnosis {
    findings: Vec<Finding>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Finding {
    code: String,
    name: String,
    text: String,
    fix: Option<String>,
    evidence: Evidence,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Evidence {
    /// The topics whose admission is bypassed.
    names: Vec<String>,
}

/// Prints the broker's findings on bypassed admissions for `resource`, which is a topic or
/// `TOPIC/SUBSCRIPTION`. The command has already succeeded, so errors are ignored.
pub(crate) async fn note(client: &mut Client, resource: &str) {
    let diagnosis = client.get_as(Endpoint::of(["v1", "diagnosis"])).await;
    let Diagnosis { findings } = diagnosis.unwrap_or_default();
    for finding in findings {
        let topics = &finding.evidence.names;
        let is_relevant = finding.name == resource || topics.iter().any(|topic| topic == resource);
        if finding.code == "admission_bypassed" && is_relevant {
            let name = finding.name;
            let text = finding.text;
            let fix = finding.fix.unwrap_or_default();
            failure::note(&format!("subscription {name}: {text} {fix}"));
        }
    }
}

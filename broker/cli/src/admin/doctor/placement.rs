//! Reports the warnings of the placement controller. The broker's diagnosis omits the advisory
//! ones, and before release 0.4.0 all of them.

use serde::Deserialize;
use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};

/// Phrases of the warnings that a healthy cluster can have, and that do not fail the command.
const ADVICE: [&str; 4] = [
    "was silent recently",
    "one zone has half of the replicas",
    "surplus data groups stay",
    "some nodes hold no data",
];

#[derive(Deserialize)]
struct Plan {
    balancing: Option<Value>,
    warnings: Vec<String>,
}

/// Returns a finding for each warning. Older brokers and formats have no plan, and so no findings.
pub(super) async fn check(client: &mut Client) -> Vec<Finding> {
    let response = client.get(Endpoint::of(["v1", "cluster", "plan"])).await;
    let Some(plan) = response.ok().and_then(|json| decode::<Plan>(&json).ok()) else {
        return Vec::new();
    };

    let findings = plan.warnings.into_iter().filter_map(|warning| {
        let (code, severity) = match warning.as_str() {
            text if text.starts_with("too few replicas") => ("too_few_replicas", Severity::Warn),
            // The other warnings matter only while balancing is on.
            _ if plan.balancing.is_none() => return None,
            text if ADVICE.iter().any(|part| text.contains(part)) => ("placement", Severity::Info),
            _ => ("placement", Severity::Warn),
        };
        Some(Finding::without_fix(severity, code, warning))
    });
    findings.collect()
}

//! Diagnoses a node of release 0.1.0 or 0.2.0, which lacks `GET /v1/diagnosis`.
//!
//! A package update replaces the CLI before the broker restarts, so health checks meet this
//! case in every upgrade.

mod alarms;
mod nodes;
mod resources;

use anyhow::Result;

use super::finding::{Finding, Severity};
use crate::client::response::Cluster;
use crate::client::{Client, Endpoint};
use crate::failure;

/// Runs all checks that such a node supports, and adds a note on the missing ones.
pub(super) async fn check(client: &mut Client) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut lacks_leader = false;

    // The caller reports a cluster that cannot be read.
    let cluster: Result<Cluster> = client.get_as(Endpoint::of(["v1", "cluster"])).await;
    if let Ok(cluster) = cluster {
        findings = nodes::check(client, &cluster).await;
        lacks_leader = cluster.groups.iter().any(|group| group.leader.is_none());
    }

    // These checks would only time out without a leader.
    if !lacks_leader {
        match resources::queues(client).await {
            Ok(queue_findings) => findings.extend(queue_findings),
            Err(error) if failure::has_code(&error, "forbidden") => {
                let text = "the queues that you may not list or read were not checked";
                findings.push(Finding::without_fix(Severity::Info, "partial", text));
            }
            Err(error) => findings.push(Finding::queues_unchecked(&error)),
        }
        findings.extend(resources::links(client).await);
        findings.extend(alarms::check(client, &findings).await);
    }

    let text = "this node is older than the command, so topics, subscriptions and plugins were \
                checked only through their alarms";
    findings.push(Finding::without_fix(Severity::Info, "partial", text));
    findings
}

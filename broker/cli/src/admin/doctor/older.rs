//! Diagnoses a node of release 0.1.0 or 0.2.0, which cannot diagnose itself as a whole.
//!
//! A package update replaces the command before the broker restarts, so health checks meet this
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
    let (mut findings, mut is_down) = (Vec::new(), false);
    // The caller reports a cluster that cannot be read.
    if let Ok(cluster) = cluster(client).await {
        findings = nodes::check(client, &cluster).await;
        is_down = cluster.groups.iter().any(|it| it.leader.is_none());
    }
    // These checks would only time out without a leader.
    if !is_down {
        match resources::queues(client).await {
            Ok(found) => findings.extend(found),
            Err(error) if failure::has_code(&error, "forbidden") => {
                let text = "the queues that you may not list or read were not checked";
                findings.push(Finding::new(Severity::Info, "partial", text, ""));
            }
            Err(error) => findings.push(Finding::queues_unseen(&error)),
        }
        findings.extend(resources::links(client).await);
        findings.extend(alarms::check(client, &findings).await);
    }
    let text = "this node is older than the command, so topics, subscriptions and plugins were \
                checked only through their alarms";
    findings.push(Finding::new(Severity::Info, "partial", text, ""));
    findings
}

async fn cluster(client: &mut Client) -> Result<Cluster> {
    client.get_as(Endpoint::of(["v1", "cluster"])).await
}

//! What is wrong with the groups and their members.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;

use super::finding::{Finding, Severity};
use super::member;
use crate::client::{Client, Endpoint};

/// Entries that a member may lack: a busy one lacks some at any time.
const LAG_MAX: u64 = 10_000;

/// Asks a node for the cluster.
pub(super) async fn look(client: &mut Client) -> Result<Vec<Finding>> {
    let answer = client.get(Endpoint::of(["v1", "cluster"])).await?;
    let mut findings = judge(&answer);
    findings.extend(member::look(client, &answer).await);
    Ok(findings)
}

fn judge(cluster: &Value) -> Vec<Finding> {
    let groups = cluster["groups"].as_array().into_iter().flatten();
    let mut findings: Vec<_> = groups.flat_map(judge_group).collect();
    // A node that is away is missing in all groups.
    let mut told = BTreeSet::new();
    findings.retain(|finding| told.insert(finding.text.clone()));
    findings.extend(formats(cluster));
    findings
}

fn judge_group(group: &Value) -> Vec<Finding> {
    let id = &group["id"];
    let headless = group["leader"].is_null().then(|| {
        let text = format!("group {id} has no leader: its topics and queues are unavailable");
        let fix = "Start the missing nodes; `millrace cluster status` lists them.";
        Finding::new(Severity::Bad, "no_leader", text, fix)
    });
    let members = || group["members"].as_array().into_iter().flatten();
    let index = |member: &Value| member["match_index"].as_u64().unwrap_or(0);
    let last = members().map(index).max().unwrap_or(0);
    let judge = |member| judge_member(id, member, last - index(member));
    headless
        .into_iter()
        .chain(members().filter_map(judge))
        .collect()
}

fn judge_member(group: &Value, member: &Value, lag: u64) -> Option<Finding> {
    let node = &member["node"];
    if member["reachable"] == false {
        let text = format!("node {node} is unreachable from the other nodes");
        let fix = format!(
            "Restart it. If its disk is lost: `millrace cluster replace {node}=HOST:PORT`."
        );
        return Some(Finding::new(Severity::Bad, "node_away", text, fix));
    }
    let text = format!("node {node} is {lag} entries behind in group {group}");
    let fix = "Wait for it to catch up; if it does not, check its disk and load. Until then the cluster \
         may not survive the loss of another node.";
    (lag > LAG_MAX).then(|| Finding::new(Severity::Warn, "member_behind", text, fix))
}

/// An upgrade that has not come to its end.
fn formats(cluster: &Value) -> Option<Finding> {
    let newest = |node: &Value| node["format_version_max"].as_u64();
    let nodes = cluster["nodes"].as_array()?;
    let (least, most) = (
        nodes.iter().filter_map(newest).min()?,
        nodes.iter().filter_map(newest).max()?,
    );
    let text = format!("some nodes support formats up to {least}, others up to {most}");
    let fix =
        "Upgrade the older nodes: the cluster uses a new format only when all nodes support it.";
    (least < most).then(|| Finding::new(Severity::Warn, "versions_differ", text, fix))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn codes(cluster: &Value) -> Vec<String> {
        let findings = judge(cluster).into_iter();
        findings.map(|finding| finding.code).collect()
    }

    #[test]
    fn a_group_without_a_leader_a_silent_node_and_a_slow_one_are_found() {
        let member = |node: u64, index: u64, reachable: bool| json!({"node": node, "match_index": index, "reachable": reachable});
        let group = |id: u64, leader: Option<u64>, members: &[Value]| json!({"id": id, "leader": leader, "members": members});
        let nodes = json!([{"format_version_max": 1}, {"format_version_max": null}]);
        let three = [member(1, 9, true), member(2, 8, true), member(3, 0, true)];
        let well = json!({"nodes": nodes, "groups": [group(0, Some(1), &three)]});
        assert_eq!(codes(&well), [""; 0]);
        let late = [
            member(1, 50_000, true),
            member(2, 7, true),
            member(3, 5, false),
        ];
        let nodes = json!([{"format_version_max": 1}, {"format_version_max": 2}]);
        let alone = [member(1, 0, true), member(3, 0, false)];
        let groups = [group(0, None, &alone), group(1, Some(1), &late)];
        let ill = json!({"nodes": nodes, "groups": groups});
        let expected = ["no_leader", "node_away", "member_behind", "versions_differ"];
        assert_eq!(codes(&ill), expected);
    }
}

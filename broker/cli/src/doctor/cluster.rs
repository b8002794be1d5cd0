//! What is wrong with the groups and their members.

use std::collections::BTreeSet;

use anyhow::Result;

use super::finding::{Finding, Severity};
use super::{member, placement};
use crate::client::{Client, Endpoint};
use crate::response::{Cluster, Group, Member, decode};

/// Entries that a member may lack: a busy one lacks some at any time.
const LAG_MAX: u64 = 10_000;

/// Asks a node for the cluster.
pub(super) async fn look(client: &mut Client) -> Result<Vec<Finding>> {
    let cluster = decode(&client.get(Endpoint::of(["v1", "cluster"])).await?)?;
    let mut findings = judge(&cluster);
    // The plan would repeat a failure, after waiting for the missing nodes.
    if findings.iter().all(|it| it.severity != Severity::Bad) {
        findings.extend(placement::look(client).await);
    }
    findings.extend(member::look(client, &cluster).await?);
    Ok(findings)
}

fn judge(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::from_iter(leaderless(cluster));
    for group in &cluster.groups {
        findings.extend(
            group
                .halted
                .iter()
                .map(|it| Finding::new(Severity::Bad, "group_halted", it.clone(), "")),
        );
        let index = |member: &Member| member.match_index.unwrap_or(0);
        let last = group.members.iter().map(index).max().unwrap_or(0);
        findings.extend(
            group
                .members
                .iter()
                .filter_map(|it| judge_member(cluster, group.id, it, last - index(it))),
        );
    }
    // A node that is away is missing in all groups.
    let mut told = BTreeSet::new();
    findings.retain(|finding| told.insert(finding.text.clone()));
    findings.extend(formats(cluster));
    findings.extend(cluster.on_hold.then(|| {
        let text = "the cluster is on hold: nothing expires, and pushes, schedules and links wait";
        Finding::new(
            Severity::Warn,
            "on_hold",
            text,
            "Run `millrace cluster end-hold` to resume.",
        )
    }));
    findings.extend(cluster.groups.first().and_then(even_voters));
    findings
}

fn leaderless(cluster: &Cluster) -> Option<Finding> {
    let groups = cluster
        .groups
        .iter()
        .filter(|it| it.leader.is_none() && it.halted.is_none());
    let text = match &Vec::from_iter(groups.map(|it| it.id.to_string()))[..] {
        [] => return None,
        [id] => format!("group {id} has no leader: its topics and queues are unavailable"),
        ids => format!(
            "groups {} have no leader: their topics and queues are unavailable",
            ids.join(", ")
        ),
    };
    let fix = "Start the missing nodes. If they are lost for good, or all are running, keep all \
               data directories and follow \"Disaster recovery\" in the manual.";
    Some(Finding::new(Severity::Bad, "no_leader", text, fix))
}

fn even_voters(group: &Group) -> Option<Finding> {
    let voters = group
        .members
        .iter()
        .filter(|it| !["learner", "observer"].contains(&it.state.as_str()))
        .count();
    let text = format!(
        "{voters} voting nodes survive no more failures than {}",
        voters.checked_sub(1)?
    );
    (voters % 2 == 0).then(|| Finding::new(Severity::Info, "even_voters", text, "Add a node."))
}

fn judge_member(cluster: &Cluster, group: u32, member: &Member, lag: u64) -> Option<Finding> {
    let node = member.node;
    if member.reachable == Some(false) {
        let address = cluster
            .nodes
            .iter()
            .find(|it| it.node == node)
            .and_then(|it| it.address.as_deref());
        let at = address.map(|it| format!(" at {it}")).unwrap_or_default();
        let text = format!("node {node} is unreachable from the other nodes{at}");
        let mut fix = String::new();
        // Without a majority a replacement fails, and every data directory may be needed.
        if cluster.groups.iter().all(|it| it.leader.is_some()) {
            fix = format!(
                "Start it if it is stopped. If it has lost its data, the others refuse it until \
                 you run `millrace cluster replace {node}={}`.",
                address.unwrap_or("HOST:PORT")
            );
        }
        return Some(Finding::new(Severity::Bad, "node_away", text, fix));
    }
    let text = format!("node {node} is {lag} entries behind in group {group}");
    let fix = "Wait for it to catch up; if it does not, check its disk and load. Until then the \
               cluster may not survive the loss of another node.";
    (lag > LAG_MAX).then(|| Finding::new(Severity::Warn, "member_behind", text, fix))
}

/// An upgrade that has not come to its end.
fn formats(cluster: &Cluster) -> Option<Finding> {
    let newest = || cluster.nodes.iter().filter_map(|it| it.format_version_max);
    let (least, most) = (newest().min()?, newest().max()?);
    let text = format!("some nodes support formats up to {least}, others up to {most}");
    let fix =
        "Upgrade the older nodes: the cluster uses a new format only when all nodes support it.";
    (least < most).then(|| Finding::new(Severity::Warn, "versions_differ", text, fix))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn codes(nodes: &Value, groups: &[Value]) -> Vec<String> {
        let cluster = json!({"node": 1, "format_version": 1, "nodes": nodes, "groups": groups});
        let findings = judge(&decode(&cluster).expect("a cluster")).into_iter();
        findings.map(|finding| finding.code).collect()
    }

    #[test]
    fn a_group_without_a_leader_a_silent_node_and_a_slow_one_are_found() {
        let member = |node: u64, index: u64, reachable: bool| {
            json!({
                "node": node, "state": "follower", "match_index": index, "reachable": reachable,
            })
        };
        let group = |id: u64, leader: Option<u64>, members: &[Value]| {
            json!({
                "id": id, "leader": leader, "term": 1, "members": members,
            })
        };
        let node = |node: u64, max: Option<u16>| json!({"node": node, "format_version_max": max});
        let nodes = json!([node(1, Some(1)), node(2, None)]);
        let three = [member(1, 9, true), member(2, 8, true), member(3, 0, true)];
        assert_eq!(codes(&nodes, &[group(0, Some(1), &three)]), [""; 0]);
        let late = [
            member(1, 50_000, true),
            member(2, 7, true),
            member(3, 5, false),
        ];
        let nodes = json!([node(1, Some(1)), node(2, Some(2))]);
        let alone = [member(1, 0, true), member(3, 0, false)];
        let groups = [group(0, None, &alone), group(1, Some(1), &late)];
        let expected = [
            "no_leader",
            "node_away",
            "member_behind",
            "versions_differ",
            "even_voters",
        ];
        assert_eq!(codes(&nodes, &groups), expected);
    }
}

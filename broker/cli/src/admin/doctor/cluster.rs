//! Checks the number of voters, and whether all nodes support the same formats.

use anyhow::Result;

use super::finding::{Finding, Severity};
use crate::client::response::{Cluster, Group, Member};
use crate::client::{Client, Endpoint};

pub(super) async fn check(client: &mut Client) -> Result<Vec<Finding>> {
    let cluster = client.get_as(Endpoint::of(["v1", "cluster"])).await?;
    Ok(evaluate(&cluster))
}

fn evaluate(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::from_iter(formats(cluster));
    findings.extend(cluster.groups.first().and_then(even_voters));
    findings
}

fn even_voters(group: &Group) -> Option<Finding> {
    let is_voter = |member: &&Member| !["learner", "observer"].contains(&member.state.as_str());
    let voters = group.members.iter().filter(is_voter).count();
    if voters == 0 || voters % 2 == 1 {
        return None;
    }
    let one_fewer = voters - 1;
    let text = format!("{voters} voting nodes survive no more failures than {one_fewer}");
    Some(Finding::new(
        Severity::Info,
        "even_voters",
        text,
        "Add a node.",
    ))
}

/// Reports an unfinished upgrade.
fn formats(cluster: &Cluster) -> Option<Finding> {
    let newest_formats = || {
        cluster
            .nodes
            .iter()
            .filter_map(|node| node.format_version_max)
    };
    let lowest = newest_formats().min()?;
    let highest = newest_formats().max()?;

    let text = format!("some nodes support formats up to {lowest}, others up to {highest}");
    let fix =
        "Upgrade the older nodes: the cluster uses a new format only when all nodes support it.";
    (lowest < highest).then(|| Finding::new(Severity::Warn, "versions_differ", text, fix))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::client::response::decode;

    fn codes(nodes: &Value, groups: &[Value]) -> Vec<String> {
        let cluster = json!({"node": 1, "format_version": 1, "nodes": nodes, "groups": groups});
        let findings = evaluate(&decode(&cluster).expect("a cluster")).into_iter();
        findings.map(|finding| finding.code).collect()
    }

    #[test]
    fn an_unfinished_upgrade_and_even_voters_are_found() {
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
        let expected = ["versions_differ", "even_voters"];
        assert_eq!(codes(&nodes, &groups), expected);
    }
}

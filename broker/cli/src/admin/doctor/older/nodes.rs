//! Checks the groups and nodes of an older cluster.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::admin::doctor::finding::{Finding, Severity};
use crate::admin::doctor::node::{CERTIFICATE_FIX, CERTIFICATE_LEFT_MIN, CLOCK_OFFSET_MAX};
use crate::client::response::{Cluster, Group, Live, decode};
use crate::client::{Client, Endpoint, Hints};

/// The most log entries that a healthy replica may lack. Under load it always lacks some.
const LAG_MAX: u64 = 10_000;

/// With a smaller share of its disk free, a node soon refuses events.
const DISK_FREE_MIN: f64 = 0.05;

#[derive(Deserialize)]
struct Stats {
    up: Option<f64>,
    disk_free_ratio: Option<f64>,
    clock_offset_seconds: Option<f64>,
    certificate_seconds: Option<f64>,
}

/// Checks the groups by the cluster's status, and each running node by its live stats.
pub(super) async fn check(client: &mut Client, cluster: &Cluster) -> Vec<Finding> {
    let mut findings = evaluate(cluster, &client.hints);

    let watched = Vec::from_iter(
        cluster
            .nodes
            .iter()
            .map(|node| format!("node:{}", node.node)),
    );
    let endpoint = Endpoint::of(["v1", "live"]).query("watch", Some(watched.join(",")));
    let response = client.get(endpoint).await;
    let Ok(Live::<Stats> { objects, .. }) = response.and_then(|json| decode(&json)) else {
        // The request fails if a node has just been removed.
        return findings;
    };

    for (name, stats) in objects {
        if let Some(stats) = stats
            && stats.up.is_some_and(|up| up > 0.0)
        {
            findings.extend(check_stats(&name.replace(':', " "), &stats, &client.hints));
        }
    }
    findings
}

/// Finds halted and leaderless groups, unreachable nodes, and replicas that lag.
fn evaluate(cluster: &Cluster, hints: &Hints) -> Vec<Finding> {
    let mut findings = Vec::new();
    for reason in cluster
        .groups
        .iter()
        .filter_map(|group| group.halted.as_ref())
    {
        findings.push(Finding::without_fix(Severity::Bad, "group_halted", reason));
    }
    findings.extend(leaderless(cluster));

    // A node is a member of several groups, but is reported once.
    let unreachable: BTreeSet<_> = cluster
        .groups
        .iter()
        .flat_map(|group| &group.members)
        .filter(|member| member.reachable == Some(false))
        .map(|member| member.node)
        .collect();
    for node in unreachable {
        findings.push(unreachable_node(cluster, node, hints));
    }

    findings.extend(cluster.groups.iter().flat_map(lagging_members));
    findings
}

/// One finding for all groups without a leader, apart from the halted ones.
fn leaderless(cluster: &Cluster) -> Option<Finding> {
    let group_ids: Vec<_> = cluster
        .groups
        .iter()
        .filter(|group| group.leader.is_none() && group.halted.is_none())
        .map(|group| group.id.to_string())
        .collect();

    let text = match &group_ids[..] {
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

fn unreachable_node(cluster: &Cluster, node: u64, hints: &Hints) -> Finding {
    let member = cluster.nodes.iter().find(|member| member.node == node);
    let address = member.and_then(|member| member.address.as_deref());
    let at = address
        .map(|address| format!(" at {address}"))
        .unwrap_or_default();
    let text = format!("node {node} is unreachable from the other nodes{at}");

    // Without a majority a replacement fails, and every data directory may be needed.
    let has_majority = cluster.groups.iter().all(|group| group.leader.is_some());
    let fix = has_majority.then(|| {
        let address = address.unwrap_or("HOST:PORT");
        let replace = hints.command(&format!("cluster replace {node}={address}"), &[]);
        format!(
            "Start it if it is stopped. If it has lost its data, the others refuse it until you \
             run `{replace}`."
        )
    });
    Finding::new(Severity::Bad, "node_away", text, fix.unwrap_or_default())
}

/// Finds the members that are far behind the most advanced one. Unreachable ones are left out.
fn lagging_members(group: &Group) -> impl Iterator<Item = Finding> {
    let highest_index = group
        .members
        .iter()
        .filter_map(|member| member.match_index)
        .max();
    let reachable = group
        .members
        .iter()
        .filter(|member| member.reachable != Some(false));
    reachable.filter_map(move |member| {
        let node = member.node;
        let lag = highest_index? - member.match_index.unwrap_or(0);
        let text = format!("node {node} is {lag} entries behind in group {}", group.id);
        let fix = "Wait for it to catch up; if it does not, check its disk and load. Until then \
                   the cluster may not survive the loss of another node.";
        (lag > LAG_MAX).then(|| Finding::new(Severity::Warn, "member_behind", text, fix))
    })
}

/// Checks the statistics that a running node reports to the others.
fn check_stats(name: &str, stats: &Stats, hints: &Hints) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |severity, code, text: String, fix: &str| {
        findings.push(Finding::new(severity, code, text, fix));
    };

    let seconds_left = stats.certificate_seconds.unwrap_or(f64::MAX);
    if seconds_left <= 0.0 {
        let text = format!("a certificate of {name} has expired");
        add(Severity::Bad, "certificate_ends", text, CERTIFICATE_FIX);
    } else if seconds_left < CERTIFICATE_LEFT_MIN {
        let days = seconds_left / 86_400.0;
        let text = format!("a certificate of {name} expires in {days:.0} days");
        add(Severity::Warn, "certificate_ends", text, CERTIFICATE_FIX);
    }

    if let Some(free) = stats.disk_free_ratio
        && free < DISK_FREE_MIN
    {
        let text = format!("{:.1} % of the disk of {name} is free", free * 100.0);
        let top = hints.command("top", &[]);
        let fix = format!("Events are refused once the disk is full. `{top}` shows what grows.");
        add(Severity::Warn, "disk_low", text, &fix);
    }

    let offset = stats.clock_offset_seconds.unwrap_or(0.0);
    if offset.abs() > CLOCK_OFFSET_MAX {
        let text = format!("the clock of {name} differs from the queried node's by {offset:.0} s");
        let fix = "Synchronize both clocks with NTP: signed requests and delays depend on them.";
        add(Severity::Warn, "clock_offset", text, fix);
    }

    findings
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn codes(findings: Vec<Finding>) -> Vec<String> {
        findings.into_iter().map(|it| it.code).collect()
    }

    #[test]
    fn a_missing_leader_an_unreachable_node_and_a_slow_one_are_found_once() {
        let group = |leader: Option<u64>, indexes: [u64; 3], away: u64| {
            let members = Vec::from_iter((1..).zip(indexes).map(|(node, index): (u64, u64)| {
                json!({"node": node, "state": "", "match_index": index, "reachable": node != away})
            }));
            json!({"id": 1, "leader": leader, "term": 1, "members": members})
        };
        let found = |groups: &[Value]| {
            let cluster = json!({"format_version": 1, "nodes": [], "groups": groups});
            let cluster = decode(&cluster).expect("a cluster");
            codes(evaluate(&cluster, &Hints::default()))
        };
        assert_eq!(found(&[group(Some(1), [9, 8, 0], 0)]), [""; 0]);
        let groups = [group(None, [0; 3], 3), group(Some(1), [50_000, 7, 5], 3)];
        assert_eq!(found(&groups), ["no_leader", "node_away", "member_behind"]);
    }

    #[test]
    fn a_node_is_judged_by_its_statistics() {
        let found = |stats: &Value| {
            let stats = decode(stats).expect("numbers");
            codes(check_stats("node 2", &stats, &Hints::default()))
        };
        let healthy = json!({"disk_free_ratio": 0.2, "clock_offset_seconds": 1});
        assert_eq!(found(&healthy), [""; 0]);
        let sick = json!({
            "disk_free_ratio": 0.01, "clock_offset_seconds": -60, "certificate_seconds": 86_400,
        });
        assert_eq!(
            found(&sick),
            ["certificate_ends", "disk_low", "clock_offset"]
        );
    }
}

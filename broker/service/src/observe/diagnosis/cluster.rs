//! The findings for groups, nodes and the account as a whole.

use std::collections::BTreeSet;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::{NodeStats, Object, Stats};
use millrace_model::ports::ClusterStatus;
use millrace_model::{Advice, CliCommand};

use super::findings::finding;
use super::nodes::NodeFacts;
use super::symptoms;
use crate::Observe;

impl Observe<'_> {
    fn node_stats(self, node: u64) -> NodeStats {
        let values = self.state.watch.now(StatsKey::Node(node));
        values
            .and_then(|values| NodeStats::read(&values))
            .unwrap_or_default()
    }

    /// Examines the groups and nodes. A caller who may not read the cluster (`sees_all` is false)
    /// learns only what stops their own resources.
    pub(super) fn examine_cluster(
        self,
        status: &ClusterStatus,
        sees_all: bool,
    ) -> Vec<ResourceFinding> {
        let mut findings = Vec::from_iter(leaderless(status, sees_all));
        if let Some(on_hold) = hold(status) {
            findings.push(on_hold.about(Object::Group, "0"));
        }

        if !sees_all {
            let leaders =
                BTreeSet::from_iter(status.groups.iter().filter_map(|group| group.leader));
            for (node, disk_finding) in symptoms::of_serving_disks(status, &leaders) {
                findings.push(disk_finding.about(Object::Node, &node.to_string()));
            }
            return findings;
        }

        for (group, reason) in &status.halted {
            let text = reason.clone();
            let halted = finding(Cause::GroupHalted, Severity::Bad, text, Evidence::default());
            findings.push(halted.about(Object::Group, &group.to_string()));
        }

        findings.extend(symptoms::of_all_nodes(status));
        for node in status.health.nodes() {
            let facts = NodeFacts {
                node,
                status,
                stats: self.node_stats(node),
                now: self.context.clock().now().0 / 1_000,
            };
            for node_finding in facts.findings() {
                findings.push(node_finding.about(Object::Node, &node.to_string()));
            }
        }
        findings
    }

    /// Reports that the account has reached its storage limit.
    pub(super) fn account_full(self) -> Option<ResourceFinding> {
        let refusal = self.messaging().check_storage().err()?;
        if refusal.code() != "account_full" {
            return None;
        }

        let name = self.context.account().to_string();
        let text = format!("account {name} refuses new events: {refusal}");
        let fix = "Consume or purge queues, reduce topic retention, or ask an operator to raise \
                   the account's `stored_bytes`.";
        let finding =
            finding(Cause::AccountFull, Severity::Bad, text, Evidence::default()).with(fix);
        Some(ResourceFinding {
            kind: "account",
            name,
            finding,
        })
    }
}

/// Reports that the cluster is on hold.
pub(super) fn hold(status: &ClusterStatus) -> Option<Finding> {
    if !status.is_held {
        return None;
    }

    let text =
        "the cluster is on hold: nothing expires, and pushes, schedules, timers and links wait";
    let on_hold = finding(
        Cause::OnHold,
        Severity::Warn,
        text.to_owned(),
        Evidence::default(),
    );
    let fix = Advice::new("Run {} to resume.", [CliCommand::new("cluster end-hold")]);
    Some(on_hold.with(fix))
}

/// Reports all groups without a leader in one finding. A halted group has a finding of its own.
fn leaderless(status: &ClusterStatus, sees_all: bool) -> Option<ResourceFinding> {
    let groups: Vec<_> = status
        .groups
        .iter()
        .filter(|group| !sees_all || !symptoms::is_stopped_by_damage(status, group))
        .filter(|group| group.leader.is_none() && !status.halted.contains_key(&group.id))
        .map(|group| group.id)
        .collect();
    let names = Vec::from_iter(groups.iter().map(ToString::to_string));
    let first = names.first()?.clone();

    let mut text = match names.len() {
        1 => format!("group {first} has no leader: its topics and queues are unavailable"),
        _ => format!(
            "groups {} have no leader: their topics and queues are unavailable",
            names.join(", ")
        ),
    };

    // A recovery is the last resort, so it is advised only if some group has no other explanation.
    let obstacles: Option<Vec<_>> = groups
        .iter()
        .map(|group| status.health.election_obstacle(*group))
        .collect();
    let fix = match obstacles.as_deref() {
        Some([obstacle, ..]) => {
            if sees_all {
                text = format!("{text}, and {}", obstacle.text);
            }
            "Most nodes are running and have their data. Fix their disks or their network, and \
             they elect a leader by themselves."
        }
        _ => {
            "Start the missing nodes. If they are lost for good, or all are running and this lasts \
             for minutes, keep all data directories and follow \"Disaster recovery\" in the manual."
        }
    };

    let evidence = Evidence {
        names,
        ..Evidence::default()
    };
    let no_leader = finding(Cause::NoLeader, Severity::Bad, text, evidence);
    Some(no_leader.with(fix).about(Object::Group, &first))
}

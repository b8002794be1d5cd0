//! The findings for groups, nodes and the account as a whole.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::{Figures, NodeFigures, Object};
use millrace_model::ports::Status;
use millrace_model::{Advice, CliCommand};

use super::findings::finding;
use super::nodes::{NodeFacts, disk_full, own_disk};
use crate::Observe;

/// How long fresh reports may take. This node's own can wait for a stalled disk.
const CONFIRM_MAX: Duration = Duration::from_secs(2);

impl Observe<'_> {
    /// The findings for groups and nodes. The last reports are seconds old, so those that call a
    /// node silent or stalled are confirmed first: it may just have come back.
    pub(super) async fn examine_cluster(
        self,
        status: &Status,
        sees_all: bool,
    ) -> Vec<ResourceFinding> {
        let findings = self.cluster_findings(status, sees_all);
        let is_doubtful = |it: &ResourceFinding| {
            matches!(it.finding.code, Cause::NodeUnsteady | Cause::DiskStalled)
                && it.finding.severity <= Severity::Warn
        };
        if !findings.iter().any(is_doubtful) {
            return findings;
        }
        if let Ok(reports) = tokio::time::timeout(CONFIRM_MAX, self.state.reports.reports()).await {
            self.state.node_health.add(&reports);
        }
        self.cluster_findings(status, sees_all)
    }

    fn node_stats(self, node: u64) -> NodeFigures {
        let stats = self.state.watch.now(StatsKey::Node(node));
        stats
            .and_then(|it| NodeFigures::read(&it))
            .unwrap_or_default()
    }

    pub(super) fn is_disk_full(self, node: u64) -> bool {
        let stats = self.node_stats(node);
        stats.up == 1 && stats.disk_used >= NodeFigures::DISK_FULL
    }

    /// A caller who may not read the cluster learns only what stops their own resources.
    fn cluster_findings(self, status: &Status, sees_all: bool) -> Vec<ResourceFinding> {
        let mut all = Vec::from_iter(leaderless(status));
        let own = own_disk(status);
        all.extend(own.map(|it| it.about(Object::Node, &status.node.to_string())));
        all.extend(hold(status).map(|it| it.about(Object::Group, "0")));
        if !sees_all {
            let leaders = BTreeSet::from_iter(status.groups.iter().filter_map(|it| it.leader));
            let full = leaders
                .into_iter()
                .filter(|it| *it != status.node && self.is_disk_full(*it));
            all.extend(full.map(|it| disk_full(it).about(Object::Node, &it.to_string())));
            return all;
        }
        for (group, why) in &status.halted {
            let (text, evidence) = (why.clone(), Evidence::default());
            let halted = finding(Cause::GroupHalted, Severity::Bad, text, evidence);
            all.push(halted.about(Object::Group, &group.to_string()));
        }
        let members = || status.groups.iter().flat_map(|it| &it.members);
        for node in BTreeSet::from_iter(members().map(|it| it.node)) {
            let facts = NodeFacts {
                node,
                status,
                stats: self.node_stats(node),
                health: self.state.node_health.of(node),
                now: self.context.clock().now().0 / 1_000,
            };
            let about = |it: Finding| it.about(Object::Node, &node.to_string());
            all.extend(facts.causes().map(about));
            if members().any(|it| it.node == node && it.reachable == Some(false)) {
                all.push(away(status, node));
            } else {
                all.extend(facts.findings().map(about));
            }
        }
        all
    }
}

pub(super) fn hold(status: &Status) -> Option<Finding> {
    let text =
        "the cluster is on hold: nothing expires, and pushes, schedules, timers and links wait";
    let held = finding(
        Cause::OnHold,
        Severity::Warn,
        text.to_owned(),
        Evidence::default(),
    );
    let fix = Advice::new("Run {} to resume.", [CliCommand::new("cluster end-hold")]);
    status.is_held.then(|| held.with(fix))
}

impl Observe<'_> {
    pub(super) fn account_full(self) -> Option<ResourceFinding> {
        let refusal = self.messaging().check_storage().err();
        let refusal = refusal.filter(|it| it.code() == "account_full")?;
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

fn leaderless(status: &Status) -> Option<ResourceFinding> {
    let groups = status.groups.iter().filter(|it| it.leader.is_none());
    let groups = groups.filter(|it| !status.halted.contains_key(&it.id));
    let names = Vec::from_iter(groups.map(|it| it.id.to_string()));
    let first = names.first()?.clone();
    let text = match names.len() {
        1 => format!("group {first} has no leader: its topics and queues are unavailable"),
        _ => format!(
            "groups {} have no leader: their topics and queues are unavailable",
            names.join(", ")
        ),
    };
    let fix = "Start the missing nodes. If they are lost for good, or all are running, keep all \
               data directories and follow \"Disaster recovery\" in the manual.";
    let evidence = Evidence {
        names,
        ..Evidence::default()
    };
    let found = finding(Cause::NoLeader, Severity::Bad, text, evidence);
    Some(found.with(fix).about(Object::Group, &first))
}

fn away(status: &Status, node: u64) -> ResourceFinding {
    let address = status.addresses.get(&node);
    let at = address.map(|it| format!(" at {it}")).unwrap_or_default();
    let text = format!("node {node} is unreachable from the other nodes{at}");
    let mut found = finding(Cause::NodeAway, Severity::Bad, text, Evidence::default());
    // Without a majority a replacement fails, and every data directory may be needed.
    if status.groups.iter().all(|it| it.leader.is_some()) {
        let address = address.map_or("HOST:PORT", String::as_str);
        found = found.with(Advice::new(
            "Start it if it is stopped. If it has lost its data, the others refuse it until you \
             run {}.",
            [CliCommand::new(&format!(
                "cluster replace {node}={address}"
            ))],
        ));
    }
    found.about(Object::Node, &node.to_string())
}

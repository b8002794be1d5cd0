//! The findings for groups, nodes and the account as a whole.

use std::collections::BTreeSet;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::{Figures, NodeFigures, Object};
use millrace_model::ports::Status;
use millrace_model::{Advice, CliCommand};

use super::findings::finding;
use super::nodes::NodeFacts;
use super::symptoms;
use crate::Observe;

impl Observe<'_> {
    fn node_stats(self, node: u64) -> NodeFigures {
        let stats = self.state.watch.now(StatsKey::Node(node));
        stats
            .and_then(|it| NodeFigures::read(&it))
            .unwrap_or_default()
    }

    /// A caller who may not read the cluster learns only what stops their own resources.
    pub(super) fn examine_cluster(self, status: &Status, sees_all: bool) -> Vec<ResourceFinding> {
        let mut all = Vec::from_iter(leaderless(status));
        all.extend(hold(status).map(|it| it.about(Object::Group, "0")));
        if !sees_all {
            let leaders = BTreeSet::from_iter(status.groups.iter().filter_map(|it| it.leader));
            let disks = symptoms::of_serving_disks(status, &leaders);
            all.extend(disks.map(|(node, found)| found.about(Object::Node, &node.to_string())));
            return all;
        }
        for (group, why) in &status.halted {
            let (text, evidence) = (why.clone(), Evidence::default());
            let halted = finding(Cause::GroupHalted, Severity::Bad, text, evidence);
            all.push(halted.about(Object::Group, &group.to_string()));
        }
        all.extend(symptoms::of_all_nodes(status));
        for node in status.health.nodes() {
            let facts = NodeFacts {
                node,
                status,
                stats: self.node_stats(node),
                now: self.context.clock().now().0 / 1_000,
            };
            let about = |it: Finding| it.about(Object::Node, &node.to_string());
            all.extend(facts.findings().map(about));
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

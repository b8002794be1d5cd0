//! The findings for groups, nodes and the account as a whole.

use std::collections::BTreeSet;

use millrace_model::Watch;
use millrace_model::board::Thing;
use millrace_model::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::metric::{Figures, NodeFigures, Object};
use millrace_model::ports::Status;

use super::findings::{Fix, finding};
use super::throughput::number;
use crate::Observe;

/// With a larger share of its disk in use, in millionths, a node soon refuses events.
const DISK_USED_MAX: u64 = 950_000;

/// A caller who may not read the cluster learns only what stops their own resources.
pub(super) fn findings(
    status: &Status,
    watch: &dyn Watch,
    sees_cluster: bool,
) -> Vec<ResourceFinding> {
    let mut all = Vec::from_iter(leaderless(status));
    let own = status.node.to_string();
    if status.storage_full {
        let text = format!("node {own} is rejecting events because its disk is full");
        let fix = "Consume or purge queues, reduce topic retention, or add disk space.";
        let full = finding(Cause::DiskFull, Severity::Bad, text, Evidence::default());
        all.push(full.with(fix).about(Object::Node, &own));
    }
    all.extend(hold(status).map(|it| it.about(Object::Group, "0")));
    if !sees_cluster {
        return all;
    }
    for (group, why) in &status.halted {
        let halted = finding(
            Cause::GroupHalted,
            Severity::Bad,
            why.clone(),
            Evidence::default(),
        );
        all.push(halted.about(Object::Group, &group.to_string()));
    }
    let members = || status.groups.iter().flat_map(|it| &it.members);
    for node in BTreeSet::from_iter(members().map(|it| it.node)) {
        if members().any(|it| it.node == node && it.reachable == Some(false)) {
            all.push(away(status, node));
        } else if !(status.storage_full && node == status.node) {
            all.extend(disk_low(watch, node));
        }
    }
    all
}

pub(super) fn hold(status: &Status) -> Option<Finding> {
    let text = "the cluster is on hold: nothing expires, and pushes, schedules and links wait";
    let held = finding(
        Cause::OnHold,
        Severity::Warn,
        text.to_owned(),
        Evidence::default(),
    );
    status
        .is_held
        .then(|| held.with("Run `millrace cluster end-hold` to resume."))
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
        found = found.with(format!(
            "Start it if it is stopped. If it has lost its data, the others refuse it until you \
             run `millrace cluster replace {node}={}`.",
            address.map_or("HOST:PORT", String::as_str)
        ));
    }
    found.about(Object::Node, &node.to_string())
}

fn disk_low(watch: &dyn Watch, node: u64) -> Option<ResourceFinding> {
    let stats = NodeFigures::read(&watch.now(Thing::Node(node))?)?;
    let free = 1.0 - number(stats.disk_used) / 1e6;
    let text = format!("{:.1} % of the disk of node {node} is free", free * 100.0);
    let fix = "Events are refused once the disk is full. `millrace top` shows what grows.";
    let evidence = Evidence {
        ratio: Some(free),
        ..Evidence::default()
    };
    let found = finding(Cause::DiskLow, Severity::Warn, text, evidence).with(fix);
    (stats.up == 1 && stats.disk_used > DISK_USED_MAX)
        .then(|| found.about(Object::Node, &node.to_string()))
}

//! The findings for the symptoms that the health model reports, each with its fix.

use std::collections::BTreeSet;

use millrace_model::admin::health::{Condition, Symptom};
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::ports::{ClusterStatus, GroupStatus};
use millrace_model::{Advice, CliCommand};

use super::findings::finding;

/// One finding for each kind of symptom of each node, and one for each cut connection.
pub(super) fn of_all_nodes(status: &ClusterStatus) -> Vec<ResourceFinding> {
    let mut findings: Vec<ResourceFinding> = Vec::new();
    let mut disputed = BTreeSet::new();
    for node in status.health.nodes() {
        let mut listed = BTreeSet::new();
        for symptom in status.health.symptoms(node) {
            let Some(found) = to_finding(status, node, symptom) else {
                continue;
            };
            // A dispute concerns its group, and blames no node.
            if let (Condition::Disputed, Some(group)) = (symptom.condition, symptom.group) {
                if disputed.insert(group) {
                    findings.push(found.about(Object::Group, &group.to_string()));
                }
                continue;
            }

            let is_new = match symptom.group {
                // The leaders of groups with one offset share its text.
                Some(_) if found.code != Cause::GroupTimeOffset => listed.insert(symptom.condition),
                _ => findings
                    .iter()
                    .all(|known| known.finding.text != found.text),
            };
            if is_new {
                findings.push(found.about(Object::Node, &node.to_string()));
            }
        }
    }
    findings
}

/// Whether all replicas of a group have stopped at damaged rows, which their findings explain.
pub(super) fn is_stopped_by_damage(status: &ClusterStatus, group: &GroupStatus) -> bool {
    let has_stopped = |node| {
        let replica = status.health.replica(group.id, node);
        replica.has(Condition::Halted) && replica.has(Condition::Unrepaired)
    };
    !group.members.is_empty() && group.members.iter().all(|member| has_stopped(member.node))
}

/// The full and stalled disks of this node and of `leaders`, which stop any caller's requests.
pub(super) fn of_serving_disks(
    status: &ClusterStatus,
    leaders: &BTreeSet<u64>,
) -> impl Iterator<Item = (u64, Finding)> {
    let others = leaders
        .iter()
        .copied()
        .filter(|leader| *leader != status.node);
    [status.node]
        .into_iter()
        .chain(others)
        .flat_map(move |node| {
            let of_disk = status.health.symptoms(node).iter().filter(|symptom| {
                matches!(
                    symptom.condition,
                    Condition::FullDisk | Condition::StalledDisk
                )
            });
            of_disk.filter_map(move |symptom| Some((node, to_finding(status, node, symptom)?)))
        })
}

fn to_finding(status: &ClusterStatus, node: u64, symptom: &Symptom) -> Option<Finding> {
    let (code, severity) = classify(symptom)?;
    let mut evidence = Evidence {
        names: vec![node.to_string()],
        cause: Some(symptom.text.clone()),
        ..Evidence::default()
    };
    if symptom.condition == Condition::Disputed {
        evidence.names.clear();
    }
    match code {
        Cause::DiskStalled | Cause::ClockOffset | Cause::GroupTimeOffset => {
            evidence.seconds = symptom.amount;
        }
        Cause::MemberBehind => evidence.messages = symptom.amount,
        _ => {}
    }

    let node_finding = finding(code, severity, symptom.text.clone(), evidence);
    Some(match fix(status, node, symptom.condition) {
        Some(advice) => node_finding.with(advice),
        None => node_finding,
    })
}

fn classify(symptom: &Symptom) -> Option<(Cause, Severity)> {
    use Condition as C;

    Some(match symptom.condition {
        C::Silent => (Cause::NodeAway, Severity::Bad),
        C::RolledBack => (Cause::NodeRolledBack, Severity::Bad),
        C::Conflict => (Cause::ReplicaConflict, Severity::Bad),
        C::Outvoted | C::Disputed => (Cause::ReplicasDiffer, Severity::Bad),
        C::CutOff | C::LosesPackets | C::Unreachable => (Cause::NodesCutOff, Severity::Bad),
        C::Resigned => (Cause::NodesCutOff, Severity::Warn),
        C::WrongClock | C::ClockInDoubt => (Cause::ClockOffset, Severity::Bad),
        C::TimeUnsynced => (Cause::GroupTimeOffset, Severity::Bad),
        C::TimeConverging => (Cause::GroupTimeOffset, Severity::Info),
        C::StalledDisk => (Cause::DiskStalled, Severity::Bad),
        C::FullDisk => (Cause::DiskFull, Severity::Bad),
        C::SlowSyncs | C::SlowDisk | C::VerySlowDisk => (Cause::DiskSlow, Severity::Warn),
        C::PluginRestarts => (Cause::PluginsRestart, Severity::Warn),
        C::Unrepaired => (Cause::DataDamaged, Severity::Bad),
        C::Damaged => (Cause::DataDamaged, Severity::Warn),
        C::Repaired => (Cause::DataDamaged, Severity::Info),
        C::Unresponsive => (Cause::NodeUnsteady, Severity::Warn),
        // A busy machine has these effects too, so they do not fail the doctor.
        C::Unsteady | C::FailedTransfer => (Cause::NodeUnsteady, Severity::Info),
        // A new replica has no known lag for a moment.
        C::Behind if symptom.amount.is_none() => return None,
        C::Behind | C::Joining | C::NoAppends => (Cause::MemberBehind, Severity::Warn),
        // These pass by themselves, or belong to the finding of a group or another node.
        C::Probation
        | C::Loading
        | C::Stopping
        | C::Late
        | C::NoVote
        | C::Halted
        | C::OtherCatalog
        | C::MissesPeer => {
            return None;
        }
    })
}

#[expect(clippy::too_many_lines, reason = "a table: one arm for each condition")]
fn fix(status: &ClusterStatus, node: u64, condition: Condition) -> Option<Advice> {
    use Condition as C;
    let address = status
        .addresses
        .get(&node)
        .map_or("HOST:PORT", String::as_str);
    let replace = CliCommand::new(&format!("cluster replace {node}={address}"));
    // Without a majority a replacement fails, and every data directory may be needed.
    let can_replace =
        status.groups.iter().all(|group| group.leader.is_some()) && status.health.can_replace(node);

    Some(match condition {
        C::Silent if can_replace => Advice::new(
            "Start it if it is stopped. If it has lost its data, the others refuse it until you \
             run {}.",
            [replace],
        ),
        C::RolledBack | C::Conflict | C::Outvoted | C::Disputed => {
            status.health.remedy(node, address, condition)?
        }
        C::CutOff => "Check the firewall rules, routes and MTU between their peer addresses. \
                      Meanwhile a group works if one of its nodes reaches a majority."
            .into(),
        C::Unreachable => "Check the firewall rules and routes towards that address, and that the \
                           node listens on it (--peer-listen)."
            .into(),
        C::LosesPackets | C::Resigned => {
            "Check that the MTU of its network interface fits the whole path to the other nodes, \
             including any tunnel, and that no packets are lost. It then recovers by itself."
                .into()
        }
        C::WrongClock => {
            "Synchronize the clocks with NTP; no restart is needed. If this clock is the right \
             one, hurry: the cluster follows the others, and messages can expire early."
                .into()
        }
        C::ClockInDoubt => {
            "Synchronize the clocks with NTP; no restart is needed. Meanwhile nothing expires \
             early."
                .into()
        }
        C::TimeUnsynced => Advice::new(
            "If the clocks are wrong, correct them. Once they are right, run {}, before any \
             restart. That shortens no lease or retention.",
            [CliCommand::new("cluster sync-time")],
        ),
        C::TimeConverging => "The offset shrinks by 29 minutes a day. `expirytime`, `deliverat` \
                              and schedules already mean real time."
            .into(),
        C::StalledDisk => "Check the disk and the kernel log of that machine. The node resumes by \
                           itself when the disk does."
            .into(),
        C::FullDisk => "Add disk space, or delete other files on that disk. If the broker's data \
                        fills it, consume or purge queues, or reduce topic retention. Groups \
                        accept events while most of their nodes have space."
            .into(),
        C::SlowSyncs | C::SlowDisk | C::VerySlowDisk => {
            "Check for other load on the disk. Network disks are often this slow.".into()
        }
        C::Unrepaired => "It keeps trying, so keep it running, start any missing nodes, and free \
                          disk space. If that fails and another node is intact, replace this one. \
                          If none is, delete any messages that failing receives name. Otherwise \
                          restore a backup, or follow \"Disaster recovery\" in the manual, with \
                          --salvage."
            .into(),
        C::PluginRestarts => {
            "Each start takes milliseconds. Raise --plugin-memory-bytes-max: 1,000 small jq rules \
             need about 400 MiB. For over 10,000, also raise the system's vm.max_map_count."
                .into()
        }
        C::Damaged => "Keep it running until the repair ends. Then check its disk.".into(),
        C::Repaired => {
            "Check the disk and the kernel log of that machine, and replace a failing disk.".into()
        }
        C::Unresponsive | C::Unsteady | C::FailedTransfer => {
            "Check the network for lost packets, and the load of that machine.".into()
        }
        C::Behind | C::Joining | C::NoAppends => {
            "Wait for it to catch up; if it does not, check its disk and load. Until then the \
             cluster may not survive the loss of another node."
                .into()
        }
        _ => return None,
    })
}

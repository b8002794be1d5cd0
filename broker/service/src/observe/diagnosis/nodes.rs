//! The findings for nodes that are up: their disks, clocks, certificates and versions.

use std::time::Duration;

use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::NodeFigures;
use millrace_model::ports::Status;
use millrace_model::{Advice, CliCommand, FormatVersion};

use super::findings::{counted, finding};
use super::throughput::number;
use crate::observe::reports::node_health::Health;

/// With a larger share of its disk in use, in millionths, a node soon refuses events.
const DISK_USED_MAX: u64 = 950_000;

/// A write that takes longer counts as stalled.
const WRITE_MAX: Duration = Duration::from_secs(5);

/// Slowest mean sync, in microseconds: each publish waits for one.
const SYNC_MAX: u64 = 50_000;

/// Largest clock offset, in seconds. Signed requests and times of events need no more.
const CLOCK_OFFSET_MAX: u64 = 5;

const DAY: u64 = 86_400;

/// How long before its end a certificate should be replaced.
const CERTIFICATE_LEFT_MIN: u64 = 14 * DAY;

/// Log entries that a replica may lack: a busy one lacks some at any time.
const LAG_MAX: u64 = 10_000;

/// The same for a node that is not ready. Its report may be some seconds old.
const UNREADY_LAG_MAX: u64 = 64;

/// The facts about one node.
pub(super) struct NodeFacts<'s> {
    pub(super) node: u64,
    pub(super) status: &'s Status,
    pub(super) stats: NodeFigures,
    pub(super) health: Health,
    /// In seconds since 1970.
    pub(super) now: u64,
}

impl NodeFacts<'_> {
    /// The findings of a node that the others reach.
    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        let reported = [self.disk_low(), self.disk_slow(), self.clock()];
        let reported = reported.map(|it| it.filter(|_| self.stats.up == 1));
        let others = [self.unsteady(), self.behind(), self.older(), self.held()];
        reported.into_iter().chain(others).flatten()
    }

    /// The findings that can explain why the others do not reach a node.
    pub(super) fn causes(&self) -> impl Iterator<Item = Finding> {
        let writing = Duration::from_micros(self.health.writing_micros);
        let stalled = disk_stalled(self.node, writing).filter(|_| self.node != self.status.node);
        [stalled, self.certificate()].into_iter().flatten()
    }

    fn disk_low(&self) -> Option<Finding> {
        if self.node == self.status.node && self.status.storage_full {
            return None;
        }
        if self.node != self.status.node && self.stats.disk_used >= NodeFigures::DISK_FULL {
            return Some(disk_full(self.node));
        }
        let (node, free) = (self.node, 1.0 - number(self.stats.disk_used) / 1e6);
        let text = format!("{:.1} % of the disk of node {node} is free", free * 100.0);
        let fix = Advice::new(
            "Events are refused once the disk is full. {} shows what grows.",
            [CliCommand::new("top")],
        );
        let evidence = Evidence {
            ratio: Some(free),
            ..Evidence::default()
        };
        let found = finding(Cause::DiskLow, Severity::Warn, text, evidence);
        (DISK_USED_MAX..NodeFigures::DISK_FULL)
            .contains(&self.stats.disk_used)
            .then(|| found.with(fix))
    }

    fn disk_slow(&self) -> Option<Finding> {
        let (node, micros) = (self.node, self.health.sync_micros);
        let text = format!(
            "node {node} waits {} ms for its disk at each publish",
            micros / 1_000
        );
        let fix = "Check for other load on the disk. Network disks are often this slow.";
        let found = finding(Cause::DiskSlow, Severity::Warn, text, Evidence::default());
        (micros > SYNC_MAX).then(|| found.with(fix))
    }

    fn clock(&self) -> Option<Finding> {
        let (node, own) = (self.node, self.status.node);
        let seconds = self.stats.clock_offset / 1_000_000;
        let text = format!("the clocks of node {node} and node {own} differ by {seconds} s");
        let fix = "Synchronize both clocks with NTP: signed requests and delays depend on them.";
        let found = finding(Cause::ClockOffset, Severity::Warn, text, lasting(seconds));
        (seconds > CLOCK_OFFSET_MAX).then(|| found.with(fix))
    }

    fn certificate(&self) -> Option<Finding> {
        let (node, ends) = (self.node, self.stats.certificate_ends);
        let left = ends.saturating_sub(self.now);
        let (severity, when) = match left {
            _ if ends == 0 => return None,
            // A certificate is still valid during its last second.
            _ if self.now > ends => (Severity::Bad, "has expired".to_owned()),
            0..DAY => (Severity::Warn, "expires within a day".to_owned()),
            DAY..CERTIFICATE_LEFT_MIN => (
                Severity::Warn,
                format!("expires in {} days", left.div_ceil(DAY)),
            ),
            _ => return None,
        };
        let text = format!("a certificate of node {node} {when}");
        let fix = "Replace it; the broker reloads the file without a restart.";
        Some(finding(Cause::CertificateEnds, severity, text, lasting(left)).with(fix))
    }

    fn unsteady(&self) -> Option<Finding> {
        let (node, own, gaps) = (self.node, self.status.node, self.health.gaps);
        let (severity, what) = match self.health.is_silent {
            true => (Severity::Warn, "does not respond to".to_owned()),
            // A busy machine has this effect too, so it does not fail the doctor.
            false if gaps > 1 => (
                Severity::Info,
                format!("stopped responding {gaps} times to"),
            ),
            false => return None,
        };
        let text = format!("node {node} {what} node {own}, although it is running");
        let fix = "Check the network between them for lost packets, and the load of both machines.";
        Some(finding(Cause::NodeUnsteady, severity, text, Evidence::default()).with(fix))
    }

    fn behind(&self) -> Option<Finding> {
        let lags = self.status.groups.iter().filter_map(|group| {
            let last = group.members.iter().filter_map(|it| it.match_index).max()?;
            let own = group.members.iter().find(|it| it.node == self.node)?;
            Some((
                last - own.match_index.unwrap_or(0),
                group.id,
                own.match_index,
            ))
        });
        // The node itself measures its lag in time, which also covers few but large entries.
        let is_unready = self.stats.up == 1 && self.stats.ready == 0;
        let most = if is_unready { UNREADY_LAG_MAX } else { LAG_MAX };
        let lags = lags.filter(|(lag, _, at)| *lag > most || (is_unready && at.is_none()));
        let (lag, group, _) = lags.max()?;
        let text = format!(
            "node {} is {lag} entries behind in group {group}",
            self.node
        );
        let fix = "Wait for it to catch up; if it does not, check its disk and load. Until then \
                   the cluster may not survive the loss of another node.";
        Some(finding(Cause::MemberBehind, Severity::Warn, text, counted(lag)).with(fix))
    }

    /// Only this node knows whether its binary could use a newer format.
    fn held(&self) -> Option<Finding> {
        let own = self.status.nodes.iter().find(|it| it.node == self.node)?;
        let (most, newest) = (own.range?.1, FormatVersion::MAX);
        if self.node != self.status.node || most >= newest || self.status.nodes.len() == 1 {
            return None;
        }
        let mut clauses = vec![format!(
            "`--format-version-max` keeps node {} at format {most}, although it supports {newest}",
            self.node
        )];
        for peer in self
            .status
            .nodes
            .iter()
            .filter(|peer| peer.node != self.node)
        {
            if let Some((_, format)) = peer.range.filter(|(_, format)| *format < newest) {
                clauses.push(format!("node {} stops at format {format}", peer.node));
            }
        }
        let text = clauses.join("; ");
        let fix = "Once all nodes run this version and no downgrade is planned, restart each \
                   without that setting.";
        Some(finding(Cause::FormatHeld, Severity::Info, text, Evidence::default()).with(fix))
    }

    fn older(&self) -> Option<Finding> {
        let known = || {
            self.status
                .nodes
                .iter()
                .filter_map(|it| Some((it.node, it.range?.1)))
        };
        let newest = known().map(|(_, format)| format).max()?;
        let (node, own) = known().find(|(node, own)| *node == self.node && *own < newest)?;
        let text = format!("node {node} supports formats up to {own}, others up to {newest}");
        let fix = "Upgrade it: the cluster uses a new format only when all nodes support it.";
        Some(
            finding(
                Cause::VersionsDiffer,
                Severity::Warn,
                text,
                Evidence::default(),
            )
            .with(fix),
        )
    }
}

/// The faults of this node's disk. They need no report, which a stalled disk can delay.
pub(super) fn own_disk(status: &Status) -> impl Iterator<Item = Finding> {
    let full = status.storage_full.then(|| disk_full(status.node));
    disk_stalled(status.node, status.writing_for)
        .into_iter()
        .chain(full)
}

pub(super) fn disk_full(node: u64) -> Finding {
    let text = format!("node {node} is rejecting events because its disk is full");
    let fix = "Consume or purge queues, reduce topic retention, or add disk space. Nodes that \
               have space take over the groups that this one leads.";
    let evidence = Evidence {
        names: vec![node.to_string()],
        ..Evidence::default()
    };
    finding(Cause::DiskFull, Severity::Bad, text, evidence).with(fix)
}

fn disk_stalled(node: u64, writing: Duration) -> Option<Finding> {
    let seconds = writing.as_secs();
    let text = format!("the disk of node {node} has not completed a write for {seconds} s");
    let fix = "Check the disk and the kernel log of that machine. The node resumes by itself when \
               the disk does.";
    let evidence = Evidence {
        names: vec![node.to_string()],
        ..lasting(seconds)
    };
    let found = finding(Cause::DiskStalled, Severity::Bad, text, evidence);
    (writing >= WRITE_MAX).then(|| found.with(fix))
}

fn lasting(seconds: u64) -> Evidence {
    Evidence {
        seconds: Some(seconds),
        ..Evidence::default()
    }
}

//! The early warnings for nodes: their disk space, clocks, certificates and versions.

use millrace_model::admin::health::Condition;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::NodeStats;
use millrace_model::ports::ClusterStatus;
use millrace_model::{Advice, CliCommand, FormatVersion};

use super::findings::finding;
use super::throughput::number;

/// With a larger share of its disk in use, in millionths, a node soon refuses events.
const DISK_USED_MAX: u64 = 950_000;

/// The same for a small disk, of which the reserves take a larger share.
const SHORT_DISK_USED_MAX: u64 = 750_000;

/// Largest clock offset, in seconds. Signed requests and times of events need no more.
const CLOCK_OFFSET_MAX: u64 = 5;

const DAY: u64 = 86_400;

/// How long before its end a certificate should be replaced.
const CERTIFICATE_LEFT_MIN: u64 = 14 * DAY;

/// The facts about one node.
pub(super) struct NodeFacts<'s> {
    pub(super) node: u64,
    pub(super) status: &'s ClusterStatus,
    pub(super) stats: NodeStats,
    /// In seconds since 1970.
    pub(super) now: u64,
}

impl NodeFacts<'_> {
    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        // An expired certificate can explain why a node is silent.
        let mut findings = vec![self.certificate()];
        if self.status.health.has_reported(self.node) {
            findings.extend([self.disk_low(), self.clock(), self.older(), self.held()]);
        }
        findings.into_iter().flatten()
    }

    /// Warns of a disk that is nearly full. A full one has a finding of its own.
    fn disk_low(&self) -> Option<Finding> {
        let node = self.node;
        if self.status.health.node(node).has(Condition::FullDisk) {
            return None;
        }
        let used_max = if self.status.health.is_short_of_space(node) {
            SHORT_DISK_USED_MAX
        } else {
            DISK_USED_MAX
        };
        if !(used_max..NodeStats::DISK_FULL).contains(&self.stats.disk_used) {
            return None;
        }

        let free = 1.0 - number(self.stats.disk_used) / 1e6;
        let text = format!("{:.1} % of the disk of node {node} is free", free * 100.0);
        let fix = Advice::new(
            "Events are refused once the disk is full. {} shows what grows.",
            [CliCommand::new("top")],
        );
        let evidence = Evidence {
            ratio: Some(free),
            ..Evidence::default()
        };
        Some(finding(Cause::DiskLow, Severity::Warn, text, evidence).with(fix))
    }

    fn clock(&self) -> Option<Finding> {
        let seconds = self.stats.clock_offset / 1_000_000;
        if seconds <= CLOCK_OFFSET_MAX {
            return None;
        }

        // A larger offset has a finding that names the wrong clock.
        let node = self.node;
        let local = self.status.node;
        let is_judged = [node, local].into_iter().any(|number| {
            let health = self.status.health.node(number);
            health.has(Condition::WrongClock) || health.has(Condition::ClockInDoubt)
        });
        if is_judged {
            return None;
        }

        let text = format!("the clocks of node {node} and node {local} differ by {seconds} s");
        let fix = "Synchronize both clocks with NTP: signed requests and delays depend on them.";
        Some(finding(Cause::ClockOffset, Severity::Warn, text, lasting(seconds)).with(fix))
    }

    fn certificate(&self) -> Option<Finding> {
        let node = self.node;
        let ends = self.stats.certificate_ends;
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

    /// Reports that a setting keeps the local node at an older format. Only that node knows
    /// whether its binary could use a newer one.
    fn held(&self) -> Option<Finding> {
        let member = self
            .status
            .nodes
            .iter()
            .find(|member| member.node == self.node)?;
        let (_, allowed) = member.range?;
        let newest = FormatVersion::MAX;
        if self.node != self.status.node || allowed >= newest || self.status.nodes.len() == 1 {
            return None;
        }

        let mut clauses = vec![format!(
            "`--format-version-max` keeps node {} at format {allowed}, although it supports \
             {newest}",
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

    /// Reports that other nodes support a newer format than this one.
    fn older(&self) -> Option<Finding> {
        let formats = self
            .status
            .nodes
            .iter()
            .filter_map(|member| Some((member.node, member.range?.1)));
        let newest = formats.clone().map(|(_, format)| format).max()?;
        let (node, format) = formats
            .clone()
            .find(|(node, format)| *node == self.node && *format < newest)?;

        let text = format!("node {node} supports formats up to {format}, others up to {newest}");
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

fn lasting(seconds: u64) -> Evidence {
    Evidence {
        seconds: Some(seconds),
        ..Evidence::default()
    }
}

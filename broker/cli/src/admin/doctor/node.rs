//! Checks single nodes: readiness, clock, disk, certificates and version.

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::finding::{Finding, Severity};
use crate::client::response::decode;
use crate::client::{Client, Endpoint, Hints};
use crate::failure::Problem;

/// The largest acceptable clock offset, in seconds. Signed requests and event times tolerate this.
pub(super) const CLOCK_OFFSET_MAX: f64 = 5.0;

/// The longest acceptable average time of a log sync, in seconds. Each publish waits for one.
const SYNC_MAX: f64 = 0.05;

/// The most journals that healthy tables have. The broker removes old ones when there are four.
const JOURNALS_MAX: f64 = 5.0;

/// How long it is reported that a node has reached its limit of connections, in seconds.
const CONNECTION_LIMIT_AGE_MAX: f64 = 600.0;

/// File systems that do not keep data, and when they lose it.
const EPHEMERAL: [(&str, &str); 3] = [
    ("tmpfs", "at a reboot"),
    ("ramfs", "at a reboot"),
    ("overlayfs", "when its container is removed"),
];

/// Certificates should be replaced this many seconds before they expire.
pub(super) const CERTIFICATE_LEFT_MIN: f64 = 14.0 * 86_400.0;

pub(super) const CERTIFICATE_FIX: &str =
    "Replace it; the broker reloads the file without a restart.";

/// The data that was collected from one node. A bundle contains it unchanged.
#[derive(Debug, Default, Serialize)]
pub(super) struct NodeReport {
    /// The `host:port` at which the node was queried.
    name: String,
    version: String,
    /// How far the node's clock is ahead of this machine's, in seconds.
    offset: i64,
    /// The reasons why the node is not ready.
    reasons: Vec<String>,
    /// The metrics, in the text format of Prometheus.
    metrics: String,
}

#[derive(Deserialize)]
struct OpenApi {
    info: Info,
}

#[derive(Deserialize)]
struct Info {
    version: String,
}

/// Fetches a node's readiness, clock, version and metrics.
pub(super) async fn fetch(client: &mut Client) -> Result<NodeReport> {
    let ready = client.probe("readyz").await?;
    let clock = ready.date.context("the response has no Date header")?;
    let offset = clock.duration_since(Timestamp::now()).as_secs();
    let reasons = if ready.status.is_success() {
        Vec::new()
    } else {
        reasons(decode(&ready.json()?)?)
    };
    let description = client.probe("openapi.json").await?.json()?;
    let metrics = client.get_text(Endpoint::of(["metrics"])).await?;
    Ok(NodeReport {
        name: client.authority().to_owned(),
        version: decode::<OpenApi>(&description)?.info.version,
        offset,
        reasons,
        metrics,
    })
}

/// Extracts the reasons from the response of a node that is not ready.
fn reasons(problem: Problem) -> Vec<String> {
    if problem.errors.is_empty() {
        return vec![problem.detail];
    }
    problem
        .errors
        .into_iter()
        .map(|cause| cause.detail)
        .collect()
}

/// Creates the finding for a node that does not respond.
pub(super) fn silent(client: &Client, error: &anyhow::Error) -> Finding {
    let text = format!("{} is not responding: {error:#}", client.authority());
    let text = text.lines().next().unwrap_or_default().to_owned();
    let fix = "Check that the broker is running and that this is its client address. If its log \
               names the limit of connections, close some or raise its limit of open files.";
    Finding::new(Severity::Bad, "node_silent", text, fix)
}

/// Checks each node, and whether all run the same version.
pub(super) fn evaluate(nodes: &[NodeReport], hints: &Hints) -> Vec<Finding> {
    let mut findings: Vec<_> = nodes
        .iter()
        .flat_map(|node| check_node(node, hints))
        .collect();
    if let Some(first) = nodes.first()
        && let Some(other) = nodes.iter().find(|node| node.version != first.version)
    {
        let NodeReport { name, version, .. } = other;
        let text = format!("{name} runs version {version}, others {}", first.version);
        let fix = "Run the same version on all nodes.";
        findings.push(Finding::new(Severity::Warn, "versions_differ", text, fix));
    }
    findings
}

fn check_node(node: &NodeReport, hints: &Hints) -> Vec<Finding> {
    let name = &node.name;
    let not_ready = node.reasons.iter().map(|reason| {
        let status = hints.command("cluster status", &[]);
        let fix = format!("`{status}` shows the state of each group.");
        Finding::new(Severity::Bad, "not_ready", format!("{name}: {reason}"), fix)
    });
    let clock = (node.offset.abs() as f64 > CLOCK_OFFSET_MAX).then(|| {
        let text = format!(
            "the clock of {name} differs from this machine's by {} s",
            node.offset
        );
        let fix = "Synchronize both clocks with NTP: signed requests and delays depend on them.";
        Finding::new(Severity::Warn, "clock_offset", text, fix)
    });
    let findings = not_ready.chain(clock).chain(check_metrics(node, hints));
    let findings = findings.chain(check_connections(node));
    findings.chain(check_storage(node)).collect()
}

/// A node at its limit of connections accepts the doctor only after a client has left.
fn check_connections(node: &NodeReport) -> Option<Finding> {
    let series = "millrace_http_connection_limit_timestamp_seconds";
    let reached_at = samples(&node.metrics, series).next()?;
    let node_time = Timestamp::now().as_second() + node.offset;
    if node_time as f64 - reached_at > CONNECTION_LIMIT_AGE_MAX {
        return None;
    }

    let text = format!(
        "{} has reached its limit of connections in the last ten minutes",
        node.name
    );
    let fix = "New clients and probes wait meanwhile. Use fewer connections, or add nodes. A limit \
               of open files below 65,536 can lower that of connections, so raise it and restart.";
    Some(Finding::new(Severity::Warn, "connection_limit", text, fix))
}

/// Checks the data directory of a node.
fn check_storage(node: &NodeReport) -> Vec<Finding> {
    let name = &node.name;
    let metric = |series: &str| samples(&node.metrics, series).sum::<f64>();
    let mut findings = Vec::new();
    for (filesystem, when) in EPHEMERAL {
        let series = format!("millrace_data_ephemeral{{filesystem=\"{filesystem}\"}}");
        if metric(&series) > 0.0 {
            let text = format!("{name} stores its data on {filesystem} and loses all of it {when}");
            let fix = "Unless this is a test broker, put `--data` on a disk or a volume.";
            // This is often intended, so it does not fail the command.
            findings.push(Finding::new(Severity::Info, "data_ephemeral", text, fix));
        }
    }
    let journals = metric("millrace_tables_journals");
    if journals > JOURNALS_MAX {
        let text = format!("{name} has {journals} table journals of 64 MB or more each");
        let fix = "They use disk space and slow down startup. Check for a slow or full disk.";
        findings.push(Finding::new(Severity::Warn, "journals_pile_up", text, fix));
    }
    findings
}

/// Checks a node's metrics for disk, certificate, push and internal errors.
fn check_metrics(node: &NodeReport, hints: &Hints) -> Vec<Finding> {
    let name = &node.name;
    let metric = |series: &str| samples(&node.metrics, series).sum::<f64>();
    let problems = |code| metric(&format!("millrace_http_problems_total{{code=\"{code}\"}}"));
    let syncs = metric("millrace_log_sync_duration_seconds_count").max(1.0);
    let mean_sync_seconds = metric("millrace_log_sync_duration_seconds_sum") / syncs;
    let failing_queues = metric("millrace_push_queues_failing");
    let expiry_series = "millrace_certificate_expires_timestamp_seconds";
    let first_expiry = samples(&node.metrics, expiry_series).fold(f64::MAX, f64::min);
    let seconds_left = first_expiry - Timestamp::now().as_second() as f64;
    let days = seconds_left / 86_400.0;

    let mut findings = Vec::new();
    let mut add = |severity, code, text: &str, fix: &str| {
        findings.push(Finding::new(severity, code, format!("{name} {text}"), fix));
    };

    if metric("millrace_log_full") > 0.0 {
        let text = "is rejecting events because its disk is full";
        let fix = "Consume or purge queues, reduce topic retention, or add disk space.";
        add(Severity::Bad, "disk_full", text, fix);
    }
    if mean_sync_seconds > SYNC_MAX {
        let text = format!(
            "waits {:.0} ms for its disk at each publish",
            mean_sync_seconds * 1e3
        );
        let fix = "Check for other load on the disk. Network disks are often this slow.";
        add(Severity::Warn, "disk_slow", &text, fix);
    }

    if seconds_left <= 0.0 {
        let text = "has an expired certificate, which clients reject";
        add(Severity::Bad, "certificate_ends", text, CERTIFICATE_FIX);
    } else if seconds_left < CERTIFICATE_LEFT_MIN {
        let text = format!("has a certificate that expires in {days:.0} days");
        add(Severity::Warn, "certificate_ends", &text, CERTIFICATE_FIX);
    }

    if failing_queues > 0.0 {
        let text = if failing_queues < 2.0 {
            "cannot push the messages of a queue to its endpoint".to_owned()
        } else {
            format!("cannot push the messages of {failing_queues} queues to their endpoints")
        };
        let fix = "Its log shows each queue and the endpoint's response.";
        add(Severity::Warn, "push_fails", &text, fix);
    }
    if problems("internal") > 0.0 {
        let text = "has had internal errors since it started";
        let bundle = hints.command("doctor bundle", &[]);
        let fix = format!("See its log. Please report them, and attach the file from `{bundle}`.");
        add(Severity::Warn, "bug", text, &fix);
    }
    findings
}

/// Returns the values of `series`, which is a metric's name with or without labels.
fn samples<'t>(metrics: &'t str, series: &str) -> impl Iterator<Item = f64> + use<'t> {
    let series = series.to_owned();
    metrics.lines().filter_map(move |line| {
        let rest = line.strip_prefix(&*series)?;
        // Anything else continues the name of another metric.
        if !rest.starts_with([' ', '{']) {
            return None;
        }
        let (_, value) = rest.rsplit_once(' ')?;
        value.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(nodes: &[NodeReport]) -> Vec<String> {
        let findings = evaluate(nodes, &Hints::default()).into_iter();
        findings.map(|finding| finding.code).collect()
    }

    #[test]
    fn clocks_metrics_and_versions_are_checked() {
        let healthy = "\
millrace_log_full 0
millrace_tables_journals 4
millrace_data_ephemeral{filesystem=\"tmpfs\"} 0
millrace_log_sync_duration_seconds_count 100
millrace_log_sync_duration_seconds_sum 0.1
millrace_http_problems_total{code=\"internal\"} 0
millrace_http_problems_total{code=\"not_found\"} 7
";
        let report = |version: &str, offset, metrics: &str| NodeReport {
            version: version.to_owned(),
            offset,
            metrics: metrics.to_owned(),
            ..NodeReport::default()
        };
        let nodes = [report("1", 1, healthy), report("1", -1, healthy)];
        assert_eq!(codes(&nodes), [""; 0]);
        let unhealthy = "\
millrace_log_full 1
millrace_tables_journals 6
millrace_data_ephemeral{filesystem=\"overlayfs\"} 1
millrace_log_sync_duration_seconds_count 100
millrace_log_sync_duration_seconds_sum 9
millrace_http_problems_total{code=\"internal\"} 2
millrace_push_queues_failing 1
millrace_certificate_expires_timestamp_seconds{certificate=\"peers\"} 12
";
        let expected = [
            "clock_offset",
            "disk_full",
            "disk_slow",
            "certificate_ends",
            "push_fails",
            "bug",
            "data_ephemeral",
            "journals_pile_up",
            "versions_differ",
        ];
        let nodes = [report("1", 60, unhealthy), report("2", 0, healthy)];
        assert_eq!(codes(&nodes), expected);
    }
}

//! What is wrong with single nodes: clock, disk, certificates, and the program itself.

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::finding::{Finding, Severity};
use crate::client::response::decode;
use crate::client::{Client, Endpoint, Hints};
use crate::failure::Problem;

/// Clocks may differ so much, in seconds. Signed requests and times of events need no more.
pub(super) const CLOCK_OFFSET_MAX: f64 = 5.0;

/// Slowest sync of the log on average, in seconds: each publish waits for one.
const SYNC_MAX: f64 = 0.05;

/// Most journals of healthy tables: the broker removes old ones when there are four.
const JOURNALS_MAX: f64 = 5.0;

/// File systems that do not keep data, and when they lose it.
const EPHEMERAL: [(&str, &str); 3] = [
    ("tmpfs", "at a reboot"),
    ("ramfs", "at a reboot"),
    ("overlayfs", "when its container is removed"),
];

/// Certificates are to be replaced so long before their end, in seconds.
pub(super) const CERTIFICATE_LEFT_MIN: f64 = 14.0 * 86_400.0;

pub(super) const CERTIFICATE_FIX: &str =
    "Replace it; the broker reloads the file without a restart.";

/// What a node tells of itself.
#[derive(Debug, Default, Serialize)]
pub(super) struct View {
    /// Where it was asked.
    name: String,
    version: String,
    /// How far its clock is ahead of the one here, in seconds.
    offset: i64,
    /// Why it cannot serve.
    reasons: Vec<String>,
    /// In the text format of Prometheus.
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

/// Asks a node for its readiness, clock, version and metrics.
pub(super) async fn look(client: &mut Client) -> Result<View> {
    let ready = client.probe("readyz").await?;
    let clock = ready.date.context("the response has no Date header")?;
    let offset = clock.duration_since(Timestamp::now()).as_secs();
    let reasons = match ready.status.is_success() {
        true => Vec::new(),
        false => reasons(decode(&ready.json()?)?),
    };
    let description = client.probe("openapi.json").await?.json()?;
    let metrics = client.get_text(Endpoint::of(["metrics"])).await?;
    Ok(View {
        name: client.authority().to_owned(),
        version: decode::<OpenApi>(&description)?.info.version,
        offset,
        reasons,
        metrics,
    })
}

/// Why a node is not ready: one reason, or several.
fn reasons(problem: Problem) -> Vec<String> {
    if problem.errors.is_empty() {
        return vec![problem.detail];
    }
    problem.errors.into_iter().map(|it| it.detail).collect()
}

/// A node that does not answer.
pub(super) fn silent(client: &Client, error: &anyhow::Error) -> Finding {
    let text = format!("{} is not responding: {error:#}", client.authority());
    let text = text.lines().next().unwrap_or_default().to_owned();
    let fix = "Check that the broker is running and that this is its client address.";
    Finding::new(Severity::Bad, "node_silent", text, fix)
}

/// What is wrong with these nodes.
pub(super) fn judge(nodes: &[View], hints: &Hints) -> Vec<Finding> {
    let mut findings: Vec<_> = nodes.iter().flat_map(|it| judge_one(it, hints)).collect();
    let first = nodes.first().map(|node| node.version.as_str());
    if let Some(other) = nodes.iter().find(|node| Some(&*node.version) != first) {
        let first = first.unwrap_or_default();
        let text = format!(
            "{} runs version {}, others {first}",
            other.name, other.version
        );
        let fix = "Run the same version on all nodes.";
        findings.push(Finding::new(Severity::Warn, "versions_differ", text, fix));
    }
    findings
}

fn judge_one(node: &View, hints: &Hints) -> Vec<Finding> {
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
    let findings = not_ready.chain(clock).chain(measured(node, hints));
    findings.chain(storage(node)).collect()
}

/// Findings about the data directory of a node.
fn storage(node: &View) -> Vec<Finding> {
    let name = &node.name;
    let metric = |series: &str| samples(&node.metrics, series).sum::<f64>();
    let mut findings = Vec::new();
    for (filesystem, when) in EPHEMERAL {
        if metric(&format!(
            "millrace_data_ephemeral{{filesystem=\"{filesystem}\"}}"
        )) > 0.0
        {
            let text = format!("{name} stores its data on {filesystem} and loses all of it {when}");
            let fix = "Unless this is a test broker, put `--data` on a disk or a volume.";
            // Often intended, so the command does not fail.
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

/// What the metrics of a node say.
fn measured(node: &View, hints: &Hints) -> Vec<Finding> {
    let name = &node.name;
    let metric = |series: &str| samples(&node.metrics, series).sum::<f64>();
    let problems = |code| metric(&format!("millrace_http_problems_total{{code=\"{code}\"}}"));
    let syncs = metric("millrace_log_sync_duration_seconds_count").max(1.0);
    let sync = metric("millrace_log_sync_duration_seconds_sum") / syncs;
    let failing = metric("millrace_push_queues_failing");
    let ends = samples(
        &node.metrics,
        "millrace_certificate_expires_timestamp_seconds",
    );
    let left = ends.fold(f64::MAX, f64::min) - Timestamp::now().as_second() as f64;
    let days = left / 86_400.0;
    let mut findings = Vec::new();
    let mut add = |severity, code, text: &str, fix: &str| {
        findings.push(Finding::new(severity, code, format!("{name} {text}"), fix));
    };
    if metric("millrace_log_full") > 0.0 {
        let text = "is rejecting events because its disk is full";
        let fix = "Consume or purge queues, reduce topic retention, or add disk space.";
        add(Severity::Bad, "disk_full", text, fix);
    }
    if sync > SYNC_MAX {
        let text = format!("waits {:.0} ms for its disk at each publish", sync * 1e3);
        let fix = "Check for other load on the disk. Network disks are often this slow.";
        add(Severity::Warn, "disk_slow", &text, fix);
    }
    if left <= 0.0 {
        let text = "has an expired certificate, which clients reject";
        add(Severity::Bad, "certificate_ends", text, CERTIFICATE_FIX);
    } else if left < CERTIFICATE_LEFT_MIN {
        let text = format!("has a certificate that expires in {days:.0} days");
        add(Severity::Warn, "certificate_ends", &text, CERTIFICATE_FIX);
    }
    if failing > 0.0 {
        let text = if failing < 2.0 {
            "cannot push the messages of a queue to its endpoint".to_owned()
        } else {
            format!("cannot push the messages of {failing} queues to their endpoints")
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

/// The values of a metric, or of the series that begins so.
fn samples<'t>(metrics: &'t str, series: &str) -> impl Iterator<Item = f64> + use<'t> {
    let series = series.to_owned();
    metrics.lines().filter_map(move |line| {
        let rest = line.strip_prefix(&*series)?;
        let is_whole = rest.starts_with([' ', '{']);
        let (_, value) = rest.rsplit_once(' ').filter(|_| is_whole)?;
        value.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(nodes: &[View]) -> Vec<String> {
        let findings = judge(nodes, &Hints::default()).into_iter();
        findings.map(|finding| finding.code).collect()
    }

    #[test]
    fn a_node_is_judged_by_its_clock_its_metrics_and_its_version() {
        let well = "\
millrace_log_full 0
millrace_tables_journals 4
millrace_data_ephemeral{filesystem=\"tmpfs\"} 0
millrace_log_sync_duration_seconds_count 100
millrace_log_sync_duration_seconds_sum 0.1
millrace_http_problems_total{code=\"internal\"} 0
millrace_http_problems_total{code=\"not_found\"} 7
";
        let view = |version: &str, offset, metrics: &str| View {
            version: version.to_owned(),
            offset,
            metrics: metrics.to_owned(),
            ..View::default()
        };
        assert_eq!(codes(&[view("1", 1, well), view("1", -1, well)]), [""; 0]);
        let ill = "\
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
        assert_eq!(codes(&[view("1", 60, ill), view("2", 0, well)]), expected);
    }
}

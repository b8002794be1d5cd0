//! `millrace doctor`: diagnoses a cluster, and suggests fixes.
//!
//! The broker diagnoses its own resources. The CLI adds the checks that need a view from
//! outside, such as clock offsets, or that older releases lack.
//!
//! `broker` fetches the broker's diagnosis, or `older` makes one for releases without it.
//! `cluster`, `node`, `placement` and `plugins` add their checks, and all return the types of
//! `finding`. `bundle` writes a file for support, from a `snapshot` of responses that `redact` has
//! cleaned.

mod broker;
mod bundle;
mod cluster;
mod finding;
mod node;
mod older;
mod placement;
mod plugins;
mod redact;
mod snapshot;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::client::{Client, ClientArgs};
use crate::failure::{self, Verdict};
use crate::output::Output;
use finding::{Finding, Severity};

#[derive(Debug, Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Additional node to check; repeatable
    #[arg(long, global = true, value_name = "URL")]
    node: Vec<String>,
    #[command(subcommand)]
    verb: Option<DoctorVerb>,
}

#[derive(Debug, Subcommand)]
enum DoctorVerb {
    /// Write a diagnostic bundle to a file
    ///
    /// The bundle contains the configuration, cluster state, metrics and the logs given with --log.
    /// It contains no events. Secrets and plugin configuration are masked, but review it before you
    /// share it.
    Bundle(bundle::BundleArgs),
}

pub(crate) async fn run(args: DoctorArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    client.keep_node().await?;
    let nodes = args.node.iter().map(|url| args.client.open_node(url));
    let nodes = nodes.collect::<Result<_>>()?;
    match args.verb {
        Some(DoctorVerb::Bundle(bundle)) => bundle.write(client, nodes, out).await,
        None => examine(client, nodes, out).await,
    }
}

/// The codes of the broker's findings that concern the whole cluster.
const CLUSTER_CODES: &[&str] = &[
    "group_halted",
    "disk_stalled",
    "certificate_ends",
    "nodes_cut_off",
    "node_rolled_back",
    "replica_conflict",
    "replicas_differ",
    "no_leader",
    "disk_full",
    "node_away",
    "data_damaged",
    "clock_offset",
    "group_time_offset",
];

/// Merges the broker's findings with those of the CLI's own checks, and prints them.
async fn examine(mut client: Client, mut nodes: Vec<Client>, out: Output) -> Result<()> {
    let cluster_check = cluster::check(&mut client).await;
    // Without a quorum, a node cannot confirm that a permission is missing.
    let is_forbidden = cluster_check
        .as_ref()
        .is_err_and(|error| ["forbidden", "no_quorum"].contains(&failure::code(error)));
    let mut cli_findings = if is_forbidden {
        Vec::new()
    } else {
        cluster_check?
    };

    let mut findings = broker::check(&mut client).await;
    if is_forbidden {
        let text = "the nodes were not checked: that needs `cluster:get`";
        findings.push(Finding::without_fix(Severity::Info, "partial", text));
        return report(out, findings);
    }

    let has_code = |code: &str| findings.iter().any(|finding| finding.code == code);
    let is_down = has_code("no_leader") || has_code("group_halted");
    // These checks would only time out on the missing nodes.
    if !has_code("node_away") && !has_code("nodes_cut_off") && !is_down {
        cli_findings.extend(placement::check(&mut client).await);
    }
    if !is_down {
        cli_findings.extend(plugins::check(&mut client).await);
    }

    nodes.insert(0, client);
    let mut reports = Vec::new();
    for node in &mut nodes {
        match node::fetch(node).await {
            Ok(report) => reports.push(report),
            Err(error) => cli_findings.push(node::silent(node, &error)),
        }
    }
    cli_findings.extend(node::evaluate(&reports, &nodes[0].hints));

    // Drop the CLI's findings that repeat a finding of the broker.
    cli_findings.retain(|finding| {
        let broker_has_code = has_code(&finding.code);
        let is_duplicate = match finding.code.as_str() {
            "push_fails" | "disk_slow" => broker_has_code,
            "placement" | "too_few_replicas" => broker_has_code && finding.needs_action(),
            "versions_differ" => broker_has_code && finding.text.starts_with("some nodes"),
            "disk_full" | "certificate_ends" => {
                broker_has_code && finding.text.starts_with(nodes[0].authority())
            }
            // Scripts may depend on this code, so JSON output keeps it.
            "not_ready" => !out.is_json() && is_down && finding.text.contains("group "),
            _ => false,
        };
        !is_duplicate
    });

    // The problems of nodes go before those of queues, which they may have caused.
    let is_about_cluster = |finding: &&Finding| CLUSTER_CODES.contains(&finding.code.as_str());
    let after_cluster = findings.iter().take_while(is_about_cluster).count();
    findings.splice(after_cluster..after_cluster, cli_findings);

    if is_down && out.is_json() {
        let text = "cannot check the queues of a group without a leader";
        findings.push(Finding::without_fix(Severity::Bad, "queues_unseen", text));
    }
    report(out, findings)
}

/// Prints the findings, the most severe first, and fails if any of them needs action.
fn report(out: Output, mut findings: Vec<Finding>) -> Result<()> {
    findings.sort_by_key(|finding| finding.severity);
    let lines: Vec<_> = findings.iter().map(ToString::to_string).collect();
    let text = match lines.as_slice() {
        [] => "no problems found".to_owned(),
        lines => lines.join("\n"),
    };
    out.done(&text, &json!({ "findings": findings }))?;
    match findings
        .iter()
        .filter(|finding| finding.needs_action())
        .count()
    {
        0 => Ok(()),
        1 => Err(Verdict::new(1, "1 problem needs attention".to_owned()).into()),
        count => Err(Verdict::new(1, format!("{count} problems need attention")).into()),
    }
}

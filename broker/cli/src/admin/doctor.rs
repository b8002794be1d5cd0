//! `millrace doctor …`: what is wrong with a cluster, and what to do about it.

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
use crate::failure::Judged;
use crate::output::Output;
use finding::Finding;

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

/// Runs a `doctor` command.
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

/// Looks at everything.
async fn examine(mut client: Client, mut nodes: Vec<Client>, out: Output) -> Result<()> {
    let own = cluster::look(&mut client).await;
    // Without a majority, a node cannot confirm that a right is missing.
    let is_forbidden = own
        .as_ref()
        .is_err_and(|it| ["forbidden", "no_quorum"].contains(&crate::failure::code(it)));
    let mut own = if is_forbidden { Vec::new() } else { own? };
    let mut findings = broker::look(&mut client).await;
    if is_forbidden {
        let text = "the nodes were not checked: that needs `cluster:get`";
        findings.push(Finding::new(finding::Severity::Info, "partial", text, ""));
        return tell(out, findings);
    }
    let is_down = findings
        .iter()
        .any(|it| ["no_leader", "group_halted"].contains(&it.code.as_str()));
    // These would wait for the missing nodes, only to repeat their failure.
    if !findings.iter().any(|it| it.code == "node_away") && !is_down {
        own.extend(placement::look(&mut client).await);
    }
    if !is_down {
        own.extend(plugins::look(&mut client).await);
    }
    nodes.insert(0, client);
    let mut seen = Vec::new();
    for node in &mut nodes {
        match node::look(node).await {
            Ok(view) => seen.push(view),
            Err(error) => own.push(node::silent(node, &error)),
        }
    }
    own.extend(node::judge(&seen, &nodes[0].hints));
    own.retain(|it| {
        let is_listed = findings.iter().any(|listed| listed.code == it.code);
        match it.code.as_str() {
            "push_fails" | "disk_slow" => !is_listed,
            "placement" | "too_few_replicas" => !(is_listed && it.asks()),
            "versions_differ" => !(is_listed && it.text.starts_with("some nodes")),
            "disk_full" | "certificate_ends" => {
                !(is_listed && it.text.starts_with(nodes[0].authority()))
            }
            // Scripts may still look for this code.
            "not_ready" => out.is_json() || !(is_down && it.text.contains("group ")),
            _ => true,
        }
    });
    // A sick node explains more than a sick queue does.
    let cluster_codes = [
        "group_halted",
        "disk_stalled",
        "certificate_ends",
        "no_leader",
        "disk_full",
        "node_away",
    ];
    let after_cluster = findings
        .iter()
        .take_while(|it| cluster_codes.contains(&it.code.as_str()))
        .count();
    findings.splice(after_cluster..after_cluster, own);
    if is_down && out.is_json() {
        let text = "cannot check the queues of a group without a leader";
        findings.push(Finding::new(
            finding::Severity::Bad,
            "queues_unseen",
            text,
            "",
        ));
    }
    tell(out, findings)
}

/// Prints the findings, the worst first. With any that asks for action, the command fails.
fn tell(out: Output, mut findings: Vec<Finding>) -> Result<()> {
    findings.sort_by_key(|finding| finding.severity);
    let lines: Vec<_> = findings.iter().map(ToString::to_string).collect();
    let text = match lines.as_slice() {
        [] => "no problems found".to_owned(),
        lines => lines.join("\n"),
    };
    out.done(&text, &json!({ "findings": findings }))?;
    match findings.iter().filter(|finding| finding.asks()).count() {
        0 => Ok(()),
        1 => Err(Judged::new(1, "1 problem needs attention".to_owned()).into()),
        some => Err(Judged::new(1, format!("{some} problems need attention")).into()),
    }
}

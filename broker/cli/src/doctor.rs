//! `millrace doctor …`: what is wrong with a cluster, and what to do about it.

mod alarms;
mod bundle;
mod cluster;
mod finding;
mod links;
mod member;
mod node;
mod picture;
mod placement;
mod plugins;
mod queue;
mod redact;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::ClientArgs;
use crate::client::Client;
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
    let (client, out) = args.client.open()?;
    let nodes = args.node.iter().map(|url| args.client.open_node(url));
    let nodes = nodes.collect::<Result<_>>()?;
    match args.verb {
        Some(DoctorVerb::Bundle(bundle)) => bundle.write(client, nodes, out).await,
        None => examine(client, nodes, out).await,
    }
}

/// Looks at everything.
async fn examine(mut client: Client, mut nodes: Vec<Client>, out: Output) -> Result<()> {
    let mut findings = cluster::look(&mut client).await?;
    nodes.insert(0, client);
    let mut seen = Vec::new();
    for node in &mut nodes {
        match node::look(node).await {
            Ok(view) => seen.push(view),
            Err(error) => findings.push(node::silent(node, &error)),
        }
    }
    findings.extend(node::judge(&seen));
    match queue::worst(&mut nodes[0]).await {
        Ok(found) => findings.extend(found),
        // The other findings may say why: nobody tells of queues without a majority of the nodes.
        Err(error) => findings.push(queue::unseen(&error)),
    }
    findings.extend(links::look(&mut nodes[0]).await);
    findings.extend(plugins::look(&mut nodes[0]).await);
    let firing = alarms::look(&mut nodes[0], &findings).await?;
    findings.extend(firing);
    if !out.is_json()
        && findings
            .iter()
            .any(|it| ["no_leader", "group_halted"].contains(&it.code.as_str()))
    {
        // These only repeat that cause. Scripts may still look for their codes.
        findings.retain(|it| {
            it.code != "queues_unseen" && !(it.code == "not_ready" && it.text.contains("group "))
        });
    }
    for finding in &mut findings {
        finding.fix = nodes[0].hints.complete(&finding.fix);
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

//! `millrace cluster scrub`: removes deleted bytes from the files of the nodes.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Args;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::output::Output;
use crate::resource::Fields;

/// The units of `--within` in seconds, from the largest.
const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

#[derive(Debug, Args)]
pub(crate) struct ScrubArgs {
    /// Remove everything that has been deleted so far
    #[arg(long)]
    now: bool,
    /// Wait until all running nodes are clean; exit with 1 if one that is down is not
    #[arg(long, requires = "now")]
    wait: bool,
    /// From now on, remove deleted bytes within this time, such as 7d or 12h
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    within: Option<u64>,
    /// Stop repeating scrubs, and cancel the one in progress
    #[arg(long, conflicts_with_all = ["now", "within"])]
    off: bool,
}

#[derive(Deserialize)]
struct Scrubs {
    within_seconds: Option<u64>,
    ordered_at: Option<String>,
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    node: u64,
    state: String,
    clean_as_of: Option<String>,
    obstacle: Option<String>,
}

impl Scrubs {
    /// The nodes that are not clean as of `time`.
    fn unclean(&self, time: Timestamp) -> impl Iterator<Item = &Node> {
        let nodes = self.nodes.iter();
        nodes.filter(move |node| parse_time(node.clean_as_of.as_deref()) < Some(time))
    }
}

pub(super) async fn run(client: &mut Client, out: Output, args: ScrubArgs) -> Result<()> {
    let response = if args.now || args.off || args.within.is_some() {
        let body = Fields::default()
            .with("now", args.now.then_some(true))
            .with("within_seconds", args.within)
            .with("off", args.off.then_some(true));
        client.post(endpoint(), &body).await?
    } else {
        client.get(endpoint()).await?
    };
    if !args.wait {
        return show(out, &response);
    }

    let ordered: Scrubs = decode(&response)?;
    let Some(ordered_at) = parse_time(ordered.ordered_at.as_deref()) else {
        bail!("the scrub was cancelled");
    };
    let response = wait(client, ordered_at).await?;
    show(out, &response)?;

    let scrubs: Scrubs = decode(&response)?;
    match scrubs.unclean(ordered_at).next() {
        None => Ok(()),
        Some(_) if scrubs.ordered_at.is_none() => bail!("the scrub was cancelled"),
        Some(Node { node, .. }) => {
            bail!("node {node} is down and not clean yet: it scrubs when it is started")
        }
    }
}

/// Returns the status once no running node has anything left to do for the scrub of `ordered_at`.
async fn wait(client: &mut Client, ordered_at: Timestamp) -> Result<Value> {
    let mut noted_nodes = BTreeSet::new();
    let poll = async || {
        let response = match client.get(endpoint()).await {
            Ok(response) => response,
            // The scrub outlasts a restart or an election.
            Err(error) if failure::is_transient(&error) => {
                return Ok((Value::Null, Some(Progress::default())));
            }
            Err(error) => return Err(error),
        };

        let scrubs: Scrubs = decode(&response)?;
        let mut is_running = false;
        for node in scrubs.unclean(ordered_at) {
            is_running |= scrubs.ordered_at.is_some() && node.state != "down";
            if let Some(obstacle) = &node.obstacle
                && noted_nodes.insert(node.node)
            {
                failure::note(&format!("node {} is blocked: {obstacle}", node.node));
            }
        }
        Ok((response, is_running.then(Progress::default)))
    };

    let wait = Wait {
        hint: Some("waiting; `millrace cluster scrub` shows each node".to_owned()),
        ..Wait::default()
    };
    wait_for_job(wait, poll).await
}

fn show(out: Output, response: &Value) -> Result<()> {
    let scrubs: Scrubs = decode(response)?;
    let setting = match scrubs.within_seconds {
        Some(seconds) => format!("deleted bytes leave all files within {}", text(seconds)),
        None => "scrubs do not repeat; --within sets a deadline for deleted bytes".to_owned(),
    };

    let nodes: Vec<Value> = decode(&response["nodes"])?;
    let mut columns = vec!["node", "state", "clean_as_of"];
    if scrubs.within_seconds.is_some() {
        columns.push("overdue");
    }
    if scrubs.nodes.iter().any(|node| node.obstacle.is_some()) {
        columns.push("obstacle");
    }
    out.headed_rows(&setting, &nodes, &columns, response)
}

fn endpoint() -> Endpoint {
    Endpoint::of(["v1", "cluster", "scrub"])
}

fn parse_time(text: Option<&str>) -> Option<Timestamp> {
    text?.parse().ok()
}

/// Parses a whole number with one of the [`UNITS`].
fn seconds(text: &str) -> Result<u64, &'static str> {
    let in_unit = |(unit, seconds): &(&str, u64)| {
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        count.checked_mul(*seconds)
    };
    let seconds = UNITS.iter().find_map(in_unit);
    seconds.ok_or("expected a whole number with the unit d, h, m or s, such as 7d")
}

/// The inverse of [`seconds`].
fn text(seconds: u64) -> String {
    let mut units = UNITS.into_iter();
    let exact = units.find(|(_, length)| seconds.is_multiple_of(*length));
    let (unit, length) = exact.expect("every time is whole in seconds");
    format!("{}{unit}", seconds / length)
}

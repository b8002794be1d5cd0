//! `millrace cluster …`

mod replace;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use hyper::Method;
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::address::member;
use crate::client::{Client, Endpoint, Payload};
use crate::output::{self, Output};
use crate::{ClientArgs, moving};

/// Interval between two looks at a node that catches up.
const LOOK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: ClusterVerb,
}

#[derive(Debug, Subcommand)]
enum ClusterVerb {
    /// Show the groups, their leaders and their members
    Status,
    /// Add a node that is waiting to join
    ///
    /// First start the node with an empty data directory, listing itself and some existing members
    /// in --cluster. It becomes a voter once it has caught up.
    Add {
        /// Number and peer address of the node
        #[arg(value_name = "N=HOST:PORT", value_parser = member)]
        member: (u64, String),
        /// Maximum time to wait for the node to catch up, in seconds; 0 returns immediately
        #[arg(long, value_name = "S", default_value_t = 600)]
        wait: u64,
    },
    /// Remove a node, running or not
    Remove {
        /// Node number
        node: u64,
    },
    /// Rebuild a node that has lost its data
    ///
    /// Run this against a different node. It removes the node, clears its data directory, and adds
    /// it again once its broker is running.
    Replace(replace::ReplaceArgs),
    /// Transfer leadership to a node
    Transfer {
        /// Node number
        node: u64,
        /// Group to transfer [default: all groups]
        #[arg(long, value_name = "N")]
        group: Option<u32>,
    },
    /// Move a queue to another data group without downtime
    ///
    /// Queues that share its dead-letter queue move with it.
    Move {
        /// Name of the queue
        queue: String,
        /// Number of the target group
        group: u32,
        /// Maximum time to wait for the move, in seconds; 0 returns immediately
        #[arg(long, value_name = "S", default_value_t = 3_600)]
        wait: u64,
    },
}

/// Runs a `cluster` command.
pub(crate) async fn run(args: ClusterArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    match args.verb {
        ClusterVerb::Status => {}
        ClusterVerb::Add { member, wait } => add(&mut client, member, wait).await?,
        ClusterVerb::Remove { node } => {
            let endpoint = Endpoint::of(["v1", "cluster", "members", &node.to_string()]);
            client.delete(endpoint).await?;
        }
        ClusterVerb::Replace(args) => replace::run(&mut client, args).await?,
        ClusterVerb::Transfer { node, group } => {
            let body = group.map_or_else(
                || json!({ "node": node }),
                |group| json!({ "node": node, "group": group }),
            );
            post(
                &mut client,
                Endpoint::of(["v1", "cluster", "transfer"]),
                &body,
            )
            .await?;
        }
        ClusterVerb::Move { queue, group, wait } => {
            return moving::run(&mut client, out, &queue, group, wait).await;
        }
    }
    status(&mut client, out).await
}

async fn post(client: &mut Client, endpoint: Endpoint, body: &Value) -> Result<()> {
    let headers = [("content-type", "application/json")];
    let body = Payload::json(body);
    client.send(Method::POST, endpoint, &headers, body).await?;
    Ok(())
}

async fn show(client: &mut Client) -> Result<Value> {
    client.get(Endpoint::of(["v1", "cluster"])).await
}

async fn status(client: &mut Client, out: Output) -> Result<()> {
    let answer = show(client).await?;
    if out.is_json() {
        return out.object(&answer);
    }
    let rows: Vec<_> = members(&answer).into_iter().map(marked).collect();
    out.rows(
        &json!({ "items": rows }),
        "items",
        &[
            "group",
            "leader",
            "term",
            "node",
            "state",
            "match_index",
            "format",
            "supports",
        ],
        "the cluster has no groups yet: not all initial members have connected",
    )
}

async fn add(client: &mut Client, member: (u64, String), wait: u64) -> Result<()> {
    take_in(client, &member).await?;
    match wait {
        0 => Ok(()),
        wait => join(client, member.0, Instant::now() + Duration::from_secs(wait)).await,
    }
}

/// Adds a waiting node as a member. The node then begins to catch up.
async fn take_in(client: &mut Client, (node, address): &(u64, String)) -> Result<()> {
    let body = json!({ "node": node, "address": address });
    post(client, Endpoint::of(["v1", "cluster", "members"]), &body).await
}

/// Waits until a new member has caught up.
async fn join(client: &mut Client, node: u64, deadline: Instant) -> Result<()> {
    let bar = output::progress(0, "entries", "catching up");
    let caught_up = catch_up(client, node, deadline, &bar).await;
    bar.finish_and_clear();
    if !caught_up? {
        bail!("node {node} was added but has not caught up yet; see `millrace cluster status`");
    }
    Ok(())
}

/// Whether the node votes in every group before `deadline`.
async fn catch_up(
    client: &mut Client,
    node: u64,
    deadline: Instant,
    bar: &ProgressBar,
) -> Result<bool> {
    loop {
        let rows = members(&show(client).await?);
        let index = |row: &&Value| row["match_index"].as_u64().unwrap_or(0);
        let of_leader = |row: &&Value| row["node"] == row["leader"];
        let own = |row: &&Value| row["node"] == node;
        bar.set_length(rows.iter().filter(of_leader).map(|row| index(&row)).sum());
        bar.set_position(rows.iter().filter(own).map(|row| index(&row)).sum());
        let own: Vec<_> = rows.iter().filter(own).collect();
        let votes = own.iter().all(|row| row["state"] != "learner");
        if !own.is_empty() && votes {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            return Ok(false);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The row of a member, whose state says so when the leader does not hear from it.
fn marked(mut row: Value) -> Value {
    if row["reachable"] == false {
        let state = row["state"].as_str().unwrap_or_default();
        row["state"] = json!(format!("{state}, unreachable"));
    }
    row
}

/// One row for each member of each group.
fn members(answer: &Value) -> Vec<Value> {
    let none = Vec::new();
    let mut rows = Vec::new();
    for group in answer["groups"].as_array().unwrap_or(&none) {
        for member in group["members"].as_array().unwrap_or(&none) {
            let mut row = member.clone();
            row["group"] = group["id"].clone();
            row["leader"] = group["leader"].clone();
            row["term"] = group["term"].clone();
            row["format"] = answer["format_version"].clone();
            row["supports"] = supported(answer, &row["node"]);
            rows.push(row);
        }
    }
    rows
}

/// The formats that a node supports, for people; `null` when that is not known.
fn supported(answer: &Value, node: &Value) -> Value {
    let mut nodes = answer["nodes"].as_array().into_iter().flatten();
    let node = nodes.find(|one| one["node"] == *node);
    let range = node.and_then(|node| {
        let end = |key: &str| node[key].as_u64();
        Some((end("format_version_min")?, end("format_version_max")?))
    });
    range.map_or(Value::Null, |(min, max)| json!(format!("{min}–{max}")))
}

//! `millrace cluster`: shows the Raft groups, and changes their members.

mod can_stop;
mod moves;
mod placement;
mod replace;
mod scrub;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::address::{Member, member};
use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::{Cluster, decode};
use crate::client::{Client, Endpoint, Group};
use crate::output::Output;
use crate::resource::Fields;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterVerb {
    /// Show the groups, their leaders and their members
    Status,
    /// Show where the groups are placed, and what the controller would do next
    ///
    /// Changes nothing. While balancing is off, it shows what turning it on would do.
    Plan {
        /// Show the recent steps instead
        #[arg(long)]
        history: bool,
    },
    /// Check whether a node can stop without making a group refuse writes
    ///
    /// Exits with 0 if it can. Otherwise it names each such group and the reason, and exits with 1.
    /// It reserves nothing, so stop one node at a time.
    CanStop(can_stop::CanStopArgs),
    /// Turn balancing on, or change its settings
    ///
    /// The controller then keeps a fixed number of replicas of each data group, spreads them over
    /// nodes and zones, and replaces those of dead nodes. Surplus replicas are deleted. Balancing
    /// can be paused, but not turned off; preview it with `millrace cluster plan`.
    Balance(placement::BalanceArgs),
    /// Move all replicas off a node, and remove the node
    ///
    /// Requires balancing. Stop the node's broker afterwards.
    Drain(placement::DrainArgs),
    /// Add a node that is waiting to join
    ///
    /// First start the node with an empty data directory, listing itself and some existing members
    /// in --cluster. It becomes a voter once it has caught up.
    Add {
        /// Number and peer address of the node
        #[arg(value_name = "N=HOST:PORT", value_parser = member)]
        member: Member,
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
    /// Stop the node's broker and run this on its machine, with --server set to a healthy node. The
    /// command removes the node, clears its data directory, and adds it again once you have started
    /// its broker.
    Replace(replace::ReplaceArgs),
    /// Transfer leadership to a node
    Transfer {
        /// Node number
        node: u64,
        /// Group to transfer [default: all groups]
        #[arg(long, value_name = "N")]
        group: Option<u32>,
    },
    /// Move a queue or topic to another data group without downtime
    ///
    /// Queues that share a dead-letter queue move together. With balancing on, so do the resources
    /// that transactions and queue limits tie to it.
    Move(moves::MoveArgs),
    /// Resume expiry, pushes, schedules and links after `millrace serve --hold`
    ///
    /// Messages whose retention or expiry time has passed are deleted at once.
    EndHold,
    /// Make `expirytime`, `deliverat` and schedules mean real time after a clock was corrected
    ///
    /// Run it when the clocks are right and `millrace doctor` reports an offset of a group's time.
    /// No time jumps, so no lease, retention or deduplication window is cut short.
    SyncTime,
    /// Remove deleted bytes from the files of all nodes, or show how clean they are
    ///
    /// A scrub copies all live data to new files while the nodes keep serving, one node at a time.
    /// Without options, the command shows the setting and the time as of which each node is clean.
    Scrub(scrub::ScrubArgs),
}

pub(crate) async fn run(args: Group<ClusterVerb>) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    match args.verb {
        ClusterVerb::Status => {}
        ClusterVerb::Plan { history } => return placement::plan(&mut client, out, history).await,
        ClusterVerb::CanStop(args) => return can_stop::run(&mut client, out, args).await,
        ClusterVerb::Balance(args) => return placement::balance(&mut client, out, args).await,
        ClusterVerb::Drain(args) => return placement::drain(&mut client, out, args).await,
        ClusterVerb::Add { member, wait } => add(&mut client, &member, wait).await?,
        ClusterVerb::Remove { node } => {
            let endpoint = Endpoint::of(["v1", "cluster", "members", &node.to_string()]);
            client.delete(endpoint).await?;
        }
        ClusterVerb::Replace(args) => replace::run(&mut client, args).await?,
        ClusterVerb::Transfer { node, group } => {
            let body = Fields::default().with("node", Some(node));
            let endpoint = Endpoint::of(["v1", "cluster", "transfer"]);
            client.post(endpoint, &body.with("group", group)).await?;
        }
        ClusterVerb::EndHold => {
            client
                .delete(Endpoint::of(["v1", "cluster", "hold"]))
                .await?;
            return out.done(
                "expiry, pushes, schedules and links are running",
                &json!({ "on_hold": false }),
            );
        }
        ClusterVerb::SyncTime => return sync_time(&mut client, out).await,
        ClusterVerb::Scrub(args) => return scrub::run(&mut client, out, args).await,
        ClusterVerb::Move(args) => return moves::run(&mut client, out, args).await,
    }

    // The verbs that change the membership or a leader end by showing the result.
    status(&mut client, out).await
}

async fn sync_time(client: &mut Client, out: Output) -> Result<()> {
    let endpoint = Endpoint::of(["v1", "cluster", "sync-time"]);
    let response = client.post(endpoint, &json!({})).await?;

    let groups: Vec<Value> = decode(&response["groups"])?;
    if groups.iter().all(|group| group["offset_seconds"] == 0) {
        return out.done("all groups keep real time", &response);
    }

    let sentence = "`expirytime` and `deliverat` of new events, and schedules, mean real time. \
                    Timestamps, the times of searches, rewinds and replays, and plugins' timers \
                    keep these offsets, and a group's time runs 2 % slow or fast until its \
                    offset is gone:";
    out.headed_rows(sentence, &groups, &["group", "offset_seconds"], &response)
}

async fn fetch(client: &mut Client) -> Result<Value> {
    client.get(Endpoint::of(["v1", "cluster"])).await
}

async fn status(client: &mut Client, out: Output) -> Result<()> {
    let response = fetch(client).await?;
    if out.is_json() {
        return out.object(&response);
    }

    let cluster: Cluster = decode(&response)?;
    for reason in cluster
        .groups
        .iter()
        .filter_map(|group| group.halted.as_deref())
    {
        crate::failure::note(reason);
    }
    let sicknesses = cluster
        .nodes
        .iter()
        .filter_map(|node| node.sickness.as_deref());
    for sickness in BTreeSet::from_iter(sicknesses) {
        crate::failure::warn(sickness);
    }
    if cluster.on_hold {
        crate::failure::note("the cluster is on hold until `millrace cluster end-hold`");
    }

    let rows = member_rows(&cluster);
    let columns = [
        "group",
        "leader",
        "term",
        "node",
        "address",
        "state",
        "match_index",
        "format",
        "supports",
    ];
    let empty = "the cluster has no groups yet: not all initial members have connected";
    out.items(&json!({ "items": rows }), &columns, empty)
}

async fn add(client: &mut Client, member: &Member, wait: u64) -> Result<()> {
    add_member(client, member).await?;
    if wait == 0 {
        return Ok(());
    }
    let deadline = Instant::now() + Duration::from_secs(wait);
    wait_until_voter(client, member.node, deadline).await
}

/// Adds a waiting node as a member. The node then begins to catch up.
async fn add_member(client: &mut Client, member: &Member) -> Result<()> {
    let body = json!({ "node": member.node, "address": member.address });
    let endpoint = Endpoint::of(["v1", "cluster", "members"]);
    client.post(endpoint, &body).await.map(drop)
}

/// Waits until a new member votes in every group that needs it.
async fn wait_until_voter(client: &mut Client, node: u64, deadline: Instant) -> Result<()> {
    let poll = async || {
        let cluster: Cluster = decode(&fetch(client).await?)?;

        // Progress compares the node's log positions with the leaders', summed over all groups.
        let mut progress = Progress::default();
        let mut is_member = false;
        let mut is_learner = false;
        for group in &cluster.groups {
            for member in &group.members {
                let index = member.match_index.unwrap_or(0);
                if group.leader == Some(member.node) {
                    progress.total += index;
                }
                if member.node == node {
                    progress.done += index;
                    is_member = true;
                    is_learner |= member.state == "learner";
                }
            }
        }

        let is_voter = is_member && !is_learner && placement::is_replicated(client).await?;
        Ok((is_voter, (!is_voter).then_some(progress)))
    };

    let wait = Wait {
        label: Some("catching up"),
        deadline: Some(deadline),
        hint: None,
    };
    if !wait_for_job(wait, poll).await? {
        bail!("node {node} was added but has not caught up yet; see `millrace cluster status`");
    }
    Ok(())
}

/// Builds a row for each member of each group.
fn member_rows(cluster: &Cluster) -> Vec<Value> {
    let mut rows = Vec::new();
    for group in &cluster.groups {
        for member in &group.members {
            let node = cluster.nodes.iter().find(|node| node.node == member.node);
            let state = match member.reachable {
                Some(false) if node.is_some_and(|node| node.sickness.is_some()) => "sick",
                Some(false) => "unreachable",
                _ => &member.state,
            };
            let formats =
                node.and_then(|node| node.format_version_min.zip(node.format_version_max));

            rows.push(json!({
                "group": group.id, "leader": group.leader, "term": group.term, "node": member.node,
                "state": state, "match_index": member.match_index, "format": cluster.format_version,
                "address": node.map(|node| &node.address),
                "supports": formats.map(|(min, max)| format!("{min}–{max}")),
            }));
        }
    }
    rows
}

//! `millrace cluster plan`, `balance` and `drain`: inspect and steer the placement controller.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use indicatif::HumanBytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::output::{Output, count};
use crate::resource::Fields;

/// The group that holds the catalog. All other groups are data groups.
const CATALOG_GROUP: u32 = 0;
const CATALOG_REPLICAS: usize = 3;

const NODE_COLUMNS: [&str; 8] = [
    "node", "address", "zone", "state", "groups", "leads", "stored", "free",
];
const STEP_COLUMNS: [&str; 6] = ["at", "action", "group", "from", "to", "reason"];
/// How long a drain waits for a broker that does not respond.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct BalanceArgs {
    /// Replicas of each data group: 1, 3 or 5 [initially: 3]
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Number of data groups, up to 32; 0 follows the nodes' cores [initially: 0]
    #[arg(long, value_name = "N")]
    groups: Option<u32>,
    /// Silence after which a node's replicas are rebuilt elsewhere, 10 to 604800 [initially: 900]
    #[arg(long, value_name = "S")]
    dead_after_seconds: Option<u32>,
    /// Start no new moves; those in progress finish
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// End a pause
    #[arg(long)]
    resume: bool,
    /// Limit of each copy of a replica's data to another node; 0 for none [initially: 0]
    #[arg(long, value_name = "MIB")]
    copy_mib_per_second: Option<u32>,
    /// Abandon the move of this group's replica, and keep the old one
    #[arg(long, value_name = "GROUP")]
    cancel_move: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// Node number
    node: u64,
    /// End a drain that has not finished, and keep the node
    #[arg(long, conflicts_with = "wait")]
    cancel: bool,
    /// Maximum time to wait for the removal, in seconds; 0 returns immediately
    #[arg(long, value_name = "S", default_value_t = 3_600)]
    wait: u32,
}

#[derive(Deserialize)]
struct Plan {
    balancing: Option<Balancing>,
    nodes: Vec<PlannedNode>,
    groups: Vec<PlannedGroup>,
    #[serde(default)]
    moves: Vec<Value>,
    steps: Vec<PlacementStep>,
    warnings: Vec<String>,
    copies: Option<usize>,
    #[serde(default)]
    sicknesses: Vec<String>,
    history: Vec<PastStep>,
}

#[derive(Deserialize)]
struct PastStep {
    at: String,
    step: PlacementStep,
}

#[derive(Clone, Copy, Deserialize)]
struct Balancing {
    replicas: u32,
    groups: u32,
    dead_after_seconds: u32,
    paused: bool,
}

#[derive(Deserialize)]
struct PlannedNode {
    node: u64,
    address: String,
    zone: Option<String>,
    health: String,
    draining: bool,
    disk: Disk,
}

#[derive(Deserialize)]
struct Disk {
    size: u64,
    free: u64,
}

#[derive(Deserialize)]
struct PlannedGroup {
    group: u32,
    leader: Option<u64>,
    nodes: Vec<u64>,
    joining: Vec<u64>,
    leaving: Vec<u64>,
    bytes: u64,
}

#[derive(Deserialize)]
struct PlacementStep {
    action: String,
    group: u32,
    from: Vec<u64>,
    to: Vec<u64>,
    reason: String,
}

impl Plan {
    /// The fewest complete replicas that any data group has on running nodes. This estimates
    /// `copies` for a broker up to release 0.4.0, which does not count them.
    fn responding_replicas(&self) -> Option<usize> {
        let counts = self.data_groups().map(|group| {
            let complete = group
                .nodes
                .iter()
                .filter(|node| !group.joining.contains(node));
            complete.filter(|node| self.is_responding(**node)).count()
        });
        counts.min()
    }

    fn is_responding(&self, number: u64) -> bool {
        self.nodes
            .iter()
            .any(|node| node.node == number && matches!(node.health.as_str(), "up" | "recovering"))
    }

    fn data_groups(&self) -> impl Iterator<Item = &PlannedGroup> {
        self.groups
            .iter()
            .filter(|group| group.group != CATALOG_GROUP)
    }

    /// Returns the data groups that have a replica on `node`, even one that is leaving it.
    fn groups_on(&self, node: u64) -> impl Iterator<Item = &PlannedGroup> {
        self.data_groups()
            .filter(move |group| group.nodes.contains(&node) || group.leaving.contains(&node))
    }
}

async fn fetch_plan(client: &mut Client) -> Result<Value> {
    client.get(Endpoint::of(["v1", "cluster", "plan"])).await
}

/// Returns whether every group has all the replicas that the controller can give it. This is always
/// true while balancing is off.
pub(super) async fn is_replicated(client: &mut Client) -> Result<bool> {
    let plan: Plan = match fetch_plan(client).await {
        Ok(response) => decode(&response)?,
        // Older brokers and formats have no plan.
        Err(error) => return Ok(!failure::is_transient(&error)),
    };
    let Some(balancing) = plan.balancing else {
        return Ok(true);
    };

    // A group cannot have more replicas than there are nodes that stay in the cluster.
    let remaining_nodes = plan.nodes.iter().filter(|node| !node.draining).count();
    Ok(plan.groups.iter().all(|group| {
        let replicas = if group.group == CATALOG_GROUP {
            CATALOG_REPLICAS
        } else {
            balancing.replicas as usize
        };
        group.leader.is_some()
            && group.joining.is_empty()
            && group.nodes.len() >= replicas.min(remaining_nodes)
    }))
}

/// Prints the controller's plan, or with `history` the steps that it has taken.
pub(super) async fn plan(client: &mut Client, out: Output, history: bool) -> Result<()> {
    let response = fetch_plan(client).await?;
    if !history || out.is_json() {
        return print(out, &response);
    }

    let plan: Plan = decode(&response)?;
    let rows: Vec<_> = plan
        .history
        .iter()
        .map(|past| step_row(&past.step, &past.at))
        .collect();
    let empty = "the controller has taken no steps";
    out.items(&json!({ "items": rows }), &STEP_COLUMNS, empty)
}

/// Changes the settings that `args` names, and prints the resulting plan.
pub(super) async fn balance(client: &mut Client, out: Output, args: BalanceArgs) -> Result<()> {
    let body = Fields::default()
        .with("replicas", args.replicas)
        .with("groups", args.groups)
        .with("copy_mib_per_second", args.copy_mib_per_second)
        .with("dead_after_seconds", args.dead_after_seconds)
        .with("paused", (args.pause || args.resume).then_some(args.pause));

    if let Some(group) = args.cancel_move {
        let endpoint = Endpoint::of(["v1", "cluster", "balancing", "cancel"]);
        client.post(endpoint, &json!({ "group": group })).await?;
    }

    let endpoint = Endpoint::of(["v1", "cluster", "balancing"]);
    print(out, &client.post(endpoint, &body).await?)
}

/// Starts or cancels the drain of a node. Unless `--wait` is 0, waits until the controller has
/// moved all replicas off the node and removed it.
pub(super) async fn drain(client: &mut Client, out: Output, args: DrainArgs) -> Result<()> {
    let node = args.node;
    let endpoint = Endpoint::of(["v1", "cluster", "members", &node.to_string(), "drain"]);
    let report_state = |state: &str| {
        let json = json!({ "node": node, "state": state });
        out.done(&format!("node {node} is {state}"), &json)
    };

    if args.cancel {
        client.delete(endpoint).await?;
        return report_state("active");
    }

    let plan: Plan = decode(&client.post(endpoint, &json!({})).await?)?;
    for warning in &plan.warnings {
        failure::note(warning);
    }
    if plan.balancing.is_some_and(|balancing| balancing.paused) {
        failure::note("the drain starts after `millrace cluster balance --resume`");
    }
    if args.wait == 0 {
        return report_state("draining");
    }

    let total = plan.groups_on(node).count() as u64;
    let mut responded_at = Instant::now();
    // Each poll returns whether the node has been removed, and how many groups have left it.
    let poll = async || {
        let plan: Plan = match fetch_plan(client).await {
            // The drain moves leaders, possibly the controller's.
            Err(error) if failure::is_transient(&error) && responded_at.elapsed() < OUTAGE_MAX => {
                return Ok((false, Some(Progress { done: 0, total })));
            }
            response => decode(&response?)?,
        };
        responded_at = Instant::now();

        let done = total.saturating_sub(plan.groups_on(node).count() as u64);
        match plan.nodes.iter().find(|member| member.node == node) {
            None => Ok((true, None)),
            Some(member) if member.draining => Ok((false, Some(Progress { done, total }))),
            Some(_) => bail!("the drain of node {node} was cancelled"),
        }
    };

    let wait = Wait {
        label: Some("draining"),
        deadline: Some(Instant::now() + Duration::from_secs(args.wait.into())),
        hint: Some(format!(
            "to keep the node: millrace cluster drain {node} --cancel"
        )),
    };
    if !wait_for_job(wait, poll).await? {
        bail!("node {node} is still draining; see `millrace cluster plan`");
    }
    report_state("removed")
}

/// Prints a plan: the nodes, the moves in progress, the next steps, and the warnings.
fn print(out: Output, response: &Value) -> Result<()> {
    if out.is_json() {
        return out.object(response);
    }

    let plan: Plan = decode(response)?;
    let print_table = |heading: &str, rows: &[Value], columns: &[&str]| {
        out.headed_rows(heading, rows, columns, response)
    };
    let nodes: Vec<_> = plan
        .nodes
        .iter()
        .map(|node| node_row(&plan, node))
        .collect();
    print_table(&describe_balancing(plan.balancing), &nodes, &NODE_COLUMNS)?;

    let is_moving = |group: &&PlannedGroup| !group.joining.is_empty() || !group.leaving.is_empty();
    let moves: Vec<_> = plan.groups.iter().filter(is_moving).map(move_row).collect();
    if !moves.is_empty() {
        print_table("Moves in progress:", &moves, &["group", "from", "to"])?;
    }
    if !plan.moves.is_empty() {
        let columns = ["resource", "from", "to"];
        print_table("Moving between groups:", &plan.moves, &columns)?;
    }

    let heading = if plan.steps.is_empty() {
        "No further steps."
    } else if plan.balancing.is_some() {
        "Next steps:"
    } else {
        "`millrace cluster balance` would take these steps:"
    };
    // Future steps have no time, which is the first column.
    let steps: Vec<_> = plan.steps.iter().map(|step| step_row(step, "")).collect();
    print_table(heading, &steps, &STEP_COLUMNS[1..])?;

    if let Some(copies) = plan.copies.or_else(|| plan.responding_replicas()) {
        let noun = if copies == 1 { "copy" } else { "copies" };
        let sentence = format!("Each data group has at least {copies} {noun} on running nodes.");
        out.done(&sentence, response)?;
    }
    for warning in plan.sicknesses.iter().chain(&plan.warnings) {
        out.done(&format!("warning: {warning}"), response)?;
    }
    Ok(())
}

fn describe_balancing(balancing: Option<Balancing>) -> String {
    let Some(balancing) = balancing else {
        return "Balancing is off: every node holds every group.".to_owned();
    };
    let state = if balancing.paused { "paused" } else { "on" };
    let groups = count(balancing.groups.into(), "data group");
    let replicas = count(balancing.replicas.into(), "replica");
    let seconds = balancing.dead_after_seconds;
    format!("Balancing is {state}: {groups} with {replicas}. A node is dead after {seconds} s.")
}

fn move_row(group: &PlannedGroup) -> Value {
    json!({ "group": group.group, "from": list(&group.leaving), "to": list(&group.joining) })
}

fn node_row(plan: &Plan, node: &PlannedNode) -> Value {
    let groups = || plan.groups_on(node.node);
    let led_groups = groups().filter(|group| group.leader == Some(node.node));
    let stored_bytes = groups().map(|group| group.bytes).sum();

    let mut state = node.health.clone();
    if node.draining {
        state += ", draining";
    }

    json!({
        "node": node.node,
        "address": node.address,
        "zone": node.zone,
        "state": state,
        "groups": list(groups().map(|group| group.group)),
        "leads": list(led_groups.map(|group| group.group)),
        "stored": HumanBytes(stored_bytes).to_string(),
        "free": (node.disk.size > 0).then(|| HumanBytes(node.disk.free).to_string()),
    })
}

fn step_row(step: &PlacementStep, at: &str) -> Value {
    json!({
        "at": at, "action": step.action, "group": step.group,
        "from": list(&step.from), "to": list(&step.to), "reason": step.reason,
    })
}

fn list(numbers: impl IntoIterator<Item = impl ToString>) -> String {
    let numbers: Vec<_> = numbers
        .into_iter()
        .map(|number| number.to_string())
        .collect();
    numbers.join(" ")
}

//! `millrace cluster can-stop`: whether all groups would accept writes without a node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use serde::Deserialize;

use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Problem};
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct CanStopArgs {
    /// Node number
    node: u64,
    /// Wait until it can stop, for at most S seconds [default: 600]
    #[arg(long, value_name = "S", num_args = 0..=1, default_missing_value = "600")]
    wait: Option<u32>,
}

#[derive(Deserialize)]
struct Verdict {
    can_stop: bool,
    obstacles: Vec<Obstacle>,
}

#[derive(Deserialize)]
struct Obstacle {
    group: u32,
    reason: String,
}

pub(super) async fn run(client: &mut Client, out: Output, args: CanStopArgs) -> Result<()> {
    let node = args.node.to_string();
    let poll = async || {
        let response = client
            .get(Endpoint::of([
                "v1", "cluster", "members", &node, "can-stop",
            ]))
            .await;
        let is_final = match &response {
            Ok(body) => decode::<Verdict>(body)?.can_stop,
            // The node that was restarted last may not respond yet.
            Err(error) => !failure::is_transient(error),
        };
        Ok((response, (!is_final).then(Progress::default)))
    };
    let wait = Wait {
        label: None,
        deadline: Some(Instant::now() + Duration::from_secs(args.wait.unwrap_or(0).into())),
        hint: args
            .wait
            .map(|_| format!("waiting; `millrace cluster can-stop {node}` says why")),
    };

    let response = wait_for_job(wait, poll)
        .await?
        .map_err(explain_older_broker)?;
    let verdict: Verdict = decode(&response)?;
    if verdict.can_stop {
        let sentence = format!("node {node} can stop: every group accepts writes without it");
        return out.done(&sentence, &response);
    }

    if out.is_json() {
        out.object(&response)?;
    }
    bail!(
        "node {node} cannot stop now: {}",
        describe(&verdict.obstacles)
    )
}

fn explain_older_broker(error: anyhow::Error) -> anyhow::Error {
    let is_unknown_route =
        |problem: &Problem| problem.status == 404 && problem.code != "node_not_found";
    if error.downcast_ref().is_some_and(is_unknown_route) {
        return anyhow::anyhow!(
            "this broker is too old for the check: ask an upgraded node with --server, or wait \
             until /readyz of every node responds with 200"
        );
    }
    error
}

/// Names each reason once, since a sick node usually affects many groups.
fn describe(obstacles: &[Obstacle]) -> String {
    let mut groups_by_reason = BTreeMap::<&str, Vec<String>>::new();
    for Obstacle { group, reason } in obstacles {
        groups_by_reason
            .entry(reason)
            .or_default()
            .push(group.to_string());
    }

    let clauses = groups_by_reason.iter().map(|(reason, groups)| {
        let noun = if groups.len() == 1 { "group" } else { "groups" };
        format!(
            "{noun} {} cannot do without it ({reason})",
            groups.join(", ")
        )
    });
    Vec::from_iter(clauses).join("; ")
}

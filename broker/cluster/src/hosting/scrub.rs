//! Carries out the scrubs that the catalog orders, on this node.
//!
//! The node first catches up on all deletions ([`catch_up`]), and retires its log. When the time to
//! copy has come, it takes the cluster's turn ([`standing`]), and lets the store replace its files.
//! Only the result is stored, so a restart begins again.

mod catch_up;
mod standing;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::scrub::{Cut, ScrubCommand};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Command, Proposal};
use millrace_store::spill::{Scrub, ScrubProgress};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::group::Group;
use crate::node::{Node, request};
use crate::raft::spill;
use catch_up::CatchUp;
use standing::{Abandoned, Standing};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// While the node accepts or leases events, the pause after a step is this many times its duration.
const BUSY_REST_FACTOR: u32 = 3;

/// The same after a step that has failed.
const FAILURE_REST_FACTOR: u32 = 10;

/// How long a leader delays its purge for a running follower, which would then need a snapshot.
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(600);

/// Orders the repeated scrubs while this node leads the catalog. Never ends.
pub(crate) async fn repeat(node: Arc<Node>) {
    loop {
        sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
        let at = node.peers().wall_clock.now();
        let is_due = node.catalog().scrubs.is_cut_due(at);
        if !is_due || !node.meta().is_leader() || node.is_clock_in_doubt() {
            continue;
        }

        let command = CatalogCommand::Scrub(ScrubCommand::Repeat { at });
        if let Err(unavailable) = node.meta().propose(Proposal::bare(command.into())).await {
            tracing::debug!(%unavailable, "could not order a scrub");
        }
    }
}

/// Runs one scrub after the other. Never ends.
pub(crate) async fn run(node: Arc<Node>) {
    let own = &node.membership().own;
    let incarnation = own.incarnation.to_string();
    loop {
        sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
        let Some(cut) = node.catalog().scrubs.pending_cut(own.node, &incarnation) else {
            continue;
        };

        let began = Instant::now();
        let mut standing = Standing::new(&node, cut);
        match carry_out(&node, cut, &mut standing).await {
            Ok(()) => {
                tracing::info!(as_of = %cut.at, took = ?began.elapsed(), "scrubbed all files");
            }
            Err(Abandoned) => standing.withdraw().await,
        }
    }
}

async fn carry_out(node: &Node, cut: Cut, standing: &mut Standing<'_>) -> Result<(), Abandoned> {
    let mut catch_up = CatchUp::new(node);
    while let Err(obstacle) = catch_up.advance().await {
        standing.pause(obstacle).await?;
    }

    let scrub = Arc::new(Mutex::new(Scrub::new(Arc::clone(node.log()))));
    while take_step(node, &scrub, standing).await? != ScrubProgress::Retired {}

    // A node that was never clean has no time to lose.
    while standing.was_clean() && node.peers().wall_clock.now() < cut.copy_at {
        standing.idle().await?;
    }
    for group in node.groups() {
        prepare_purge(node, &group, standing).await?;
    }

    loop {
        standing.await_turn().await?;
        if take_step(node, &scrub, standing).await? == ScrubProgress::Done {
            break;
        }
    }
    drop(scrub);
    standing.finish().await
}

/// Takes a step, and the pause that is due after it.
async fn take_step(
    node: &Node,
    scrub: &Arc<Mutex<Scrub>>,
    standing: &mut Standing<'_>,
) -> Result<ScrubProgress, Abandoned> {
    let began = Instant::now();
    let traffic_before = traffic(node);
    let step = spill::scrub(node.spiller(), scrub);
    let progress = match standing.keeping_turn(step).await {
        Ok(progress) => progress,
        Err(fault) => {
            tracing::debug!(%fault, "a step of the scrub failed");
            let rest = POLL_INTERVAL.max(began.elapsed() * FAILURE_REST_FACTOR);
            standing.keeping_turn(sleep(rest)).await;
            ScrubProgress::Waiting(fault.to_string())
        }
    };

    if let ScrubProgress::Waiting(obstacle) = &progress {
        standing.pause(obstacle.clone()).await?;
        return Ok(progress);
    }
    standing.advance().await;
    if progress == ScrubProgress::Advanced && traffic(node) != traffic_before {
        let rest = began.elapsed() * BUSY_REST_FACTOR;
        standing.keeping_turn(sleep(rest)).await;
    }
    Ok(progress)
}

fn traffic(node: &Node) -> u64 {
    let of_group = |group: Arc<Group>| group.view().traffic.load(Ordering::Relaxed);
    node.groups().map(of_group).sum()
}

/// Waits until the group can purge its entries in the retired segments without harm.
async fn prepare_purge(
    node: &Node,
    group: &Group,
    standing: &mut Standing<'_>,
) -> Result<(), Abandoned> {
    let id = group.id();
    let last_retired = || group.log().last_in_retired_segments();

    // Truncated entries hold their segment until the log is purged beyond them, which an idle group
    // would never be.
    while last_retired() > Some(group.view().applied.load(Ordering::Acquire)) {
        let is_ticked = !node.awaits_hold.load(Ordering::Relaxed)
            && request::commit(node, id, Proposal::bare(Command::Tick))
                .await
                .is_ok();
        if is_ticked {
            standing.idle().await?;
        } else {
            standing
                .pause(format!("group {id} commits nothing"))
                .await?;
        }
    }

    let deadline = Instant::now() + FOLLOWER_PATIENCE;
    while let Some(follower) = lagging_follower(group, last_retired())
        && Instant::now() < deadline
    {
        let obstacle = format!("node {follower} is catching up in group {id}");
        standing.pause(obstacle).await?;
    }
    Ok(())
}

/// Returns a running member that lacks the entry `index`. Only the leader knows of one.
fn lagging_follower(group: &Group, index: Option<u64>) -> Option<u64> {
    let mut members = group.status().members.into_iter();
    let member =
        members.find(|member| member.reachable == Some(true) && member.match_index < index);
    Some(member?.node)
}

//! Restores a replica's damaged rows from any intact replica, while it keeps its vote and its log.
//!
//! 1. The replica hands over the leadership, and suspends applying (`raft::apply::suspension`).
//! 2. The other replica takes a snapshot, at or after the last entry that was applied here.
//! 3. The snapshot is staged and verified like one from a leader. Only then it replaces the rows.
//! 4. The replica applies the later entries from its own log, and resumes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::Fault;
use millrace_model::admin::health::Condition;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use crate::group::{Group, members};
use crate::node::Node;
use crate::raft::apply::Applier;
use crate::raft::incoming_snapshot::{self, IncomingSnapshot};
use crate::raft::snapshot::Snapshot;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::forward::{self, Reply, Request};
use crate::routing::route::Route;

/// The timeout of a request to the other replica. Before some chunks, it reads all its rows.
const RESPONSE_MAX: Duration = Duration::from_secs(60);

/// How long this replica may take to learn that the snapshot's last entry is committed.
const COMMIT_MAX: Duration = Duration::from_secs(5);

/// The interval at which a suspended replica checks whether Raft has elected it.
const HAND_OVER_INTERVAL: Duration = Duration::from_millis(500);

/// Tries each intact replica. Without one, the rows stay, and serve for as long as they can.
/// Returns the obstacle, as a sentence for the operator.
pub(super) async fn attempt(node: &Node, group: &Arc<Group>) -> Result<(), String> {
    let lane = group.applier();
    if lane.tables().has_failed_on_damage() {
        let suspended = lane.call_blocking(|applier| Ok(applier.suspend())).await;
        suspended.map_err(|fault| fault.to_string())?;
    }

    let mut restored = Err("no reachable node has an intact copy of its rows".to_owned());
    for peer in intact_peers(node, group) {
        let result = restore_from(node, group, peer).await;
        restored = result.map_err(|fault| format!("no copy came from node {peer}: {fault}"));
        if restored.is_ok() {
            tracing::info!(group = %group.id(), peer, "restored the rows from another replica");
            break;
        }
    }

    let caught_up = catch_up(group).await;
    restored.and(caught_up.map_err(|fault| fault.to_string()))
}

/// The other replicas that are intact and current, the leader last.
fn intact_peers(node: &Node, group: &Group) -> Vec<u64> {
    let health = node.health(&node.statuses());
    let status = group.status();
    let mut peers = Vec::from_iter(status.members.iter().map(|member| member.node));
    peers.retain(|peer| {
        *peer != node.options().node
            && node.peers().reaches(*peer)
            && health.replica(group.id(), *peer).is_copy()
    });
    peers.sort_by_key(|peer| status.leader == Some(*peer));
    peers
}

async fn restore_from(node: &Node, group: &Arc<Group>, peer: u64) -> Result<(), Fault> {
    // A transfer lets the requests in flight finish. If it fails, `stand_aside` takes over.
    if group.is_leader() {
        let _ = members::transfer(group, peer, members::TRANSFER_MAX).await;
    }
    let lane = group.applier();
    let at_least = lane.call_blocking(|applier| Ok(applier.suspend())).await?;

    let request = PlacementRequest::OpenCopy {
        group: group.id(),
        at_least,
    };
    let (Reply::Placement(PlacementReply::Copy { id, applied }), _) =
        ask(node, peer, request).await?
    else {
        return Err(failed("the response is not a snapshot"));
    };
    let received = receive(node, group, peer, id, applied).await;
    if received.is_err() && node.peers().reaches(peer) {
        let _ = ask(node, peer, PlacementRequest::CloseExport(id)).await;
    }

    let Snapshot { meta, snapshot } = received?;
    let receiver = lane.clone();
    lane.call_blocking(move |applier| applier.restore(meta, snapshot.into_staging(&receiver)?))
        .await
}

/// Stages the snapshot `id` of `peer`, which ends with the entry `applied`.
async fn receive(
    node: &Node,
    group: &Group,
    peer: u64,
    id: u64,
    applied: u64,
) -> Result<Snapshot, Fault> {
    // The rows must never be ahead of the log. A replica that lags gets the leader's snapshot.
    let wait = group.raft().wait(Some(COMMIT_MAX));
    let committed = wait.applied_index_at_least(Some(applied), "a restoration");
    let metrics = committed
        .await
        .map_err(|_| failed("this node's log has not reached it"))?;

    let arriving = IncomingSnapshot::default();
    let receiver = group.receiving();
    receiver.begin(&arriving, metrics.current_term).await?;
    loop {
        let (_, chunk) = ask(node, peer, PlacementRequest::ReadExport(id)).await?;
        if chunk.is_empty() {
            return incoming_snapshot::finish(&arriving).await;
        }
        incoming_snapshot::push(&arriving, chunk).await?;
    }
}

async fn ask(node: &Node, peer: u64, request: PlacementRequest) -> Result<(Reply, Bytes), Fault> {
    let request = Request::Placement(request);
    let deadline = Instant::now() + RESPONSE_MAX;
    let asked = forward::send_read(node.peers(), peer, &request, deadline).await;
    asked.map_err(failed)
}

async fn catch_up(group: &Group) -> Result<(), Fault> {
    while !group.applier().call_blocking(Applier::catch_up).await? {}
    Ok(())
}

fn failed(reason: impl std::fmt::Display) -> Fault {
    Fault::new("copy the rows", reason)
}

/// Keeps requests away from the replica while it is suspended. It still stands for election, since
/// it may have the longest log, and then hands over. Runs for as long as the replica does.
pub(super) async fn stand_aside(node: Arc<Node>, group: Arc<Group>, route: Arc<Route>) {
    let mut suspensions = group.view().is_suspended.subscribe();
    loop {
        let is_suspended = *suspensions.borrow_and_update();
        if group.leadership().set_suspended(is_suspended) {
            route.refresh();
            group.view().waiters.wake_all();
        }

        if is_suspended {
            hand_over(&node, &group).await;
            let _ = timeout(HAND_OVER_INTERVAL, suspensions.changed()).await;
        } else if suspensions.changed().await.is_err() {
            return;
        }
    }
}

/// Starts a transfer to the best voter that can apply entries, if Raft has elected this node.
async fn hand_over(node: &Node, group: &Group) {
    let own = node.options().node;
    let metrics = group.raft().metrics().borrow_watched().clone();
    if metrics.current_leader != Some(own) {
        return;
    }

    let health = node.health(&node.statuses());
    let replica = |voter: &u64| health.replica(group.id(), *voter);
    let voters = metrics.membership_config.membership().voter_ids();
    let successor = voters
        .filter(|voter| *voter != own && group.is_reachable(*voter))
        .filter(|voter| !replica(voter).has(Condition::Halted))
        .min_by_key(|voter| (!replica(voter).is_copy(), replica(voter).rank()));
    if let Some(to) = successor
        && let Err(fatal) = group.raft().trigger().transfer_leader(to).await
    {
        tracing::warn!(group = %group.id(), %fatal, "leadership transfer failed");
    }
}

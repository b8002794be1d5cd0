//! Tracks the leaders of groups that have no replica on this node.
//!
//! With balancing on, each node keeps one long poll open at every other node. It returns when that
//! node gains or loses a group, or one of its groups adopts a catalog revision.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use millrace_model::GroupId;
use millrace_transport::next_tick;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::group::Group;
use crate::node::Node;
use crate::routing::forward::placement::{Claim, PlacementReply, PlacementRequest};
use crate::routing::forward::{self, Reply, Request};
use crate::routing::route::Route;

/// A poll returns within this time without a change, which refreshes the groups' progress.
const POLL_MAX: Duration = Duration::from_secs(1);
const RESPONSE_MAX: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(100);
const MEMBERS_INTERVAL: Duration = Duration::from_millis(500);

/// Polls all other members. Never ends.
pub(crate) async fn run(node: Arc<Node>) {
    // Without balancing, only a replica that was set apart may not know its leader.
    let is_needed = || {
        let own = &node.membership().own;
        node.is_balanced() || own.divergences().keys().any(|id| own.is_set_apart(*id))
    };
    let mut layouts = node.meta().view().layout.subscribe();
    let _ = layouts.wait_for(|_| is_needed()).await;

    // This node counts as polled, so that it never polls itself.
    let mut polled = BTreeSet::from([node.options().node]);
    let mut polls = FuturesUnordered::new();
    loop {
        for peer in node.membership().members.get().keys() {
            if polled.insert(*peer) {
                polls.push(poll(&node, *peer));
            }
        }
        tokio::select! {
            Some(departed) = polls.next() => polled.retain(|peer| *peer != departed),
            () = sleep_until(next_tick(MEMBERS_INTERVAL)) => {}
        }
    }
}

/// Follows the claims of `peer`, and returns its number when it has left the cluster.
async fn poll(node: &Node, peer: u64) -> u64 {
    let mut seen = None;
    let mut claimed = Vec::new();
    while node.membership().members.get().contains_key(&peer) {
        let request = Request::Placement(PlacementRequest::Claims { seen: seen.take() });
        let reply =
            forward::send_read(node.peers(), peer, &request, Instant::now() + RESPONSE_MAX).await;
        if let Ok((Reply::Placement(PlacementReply::Claims { counter, claims }), _)) = reply {
            seen = Some(counter);
            record(node, peer, &mut claimed, &claims);
        } else {
            record(node, peer, &mut claimed, &[]);
            sleep(RETRY).await;
        }
    }

    record(node, peer, &mut claimed, &[]);
    peer
}

/// Records the `claims` of `peer` in the routes, and withdraws those that it no longer makes.
/// `claimed` holds the groups of its previous claims, and is replaced by the current ones.
fn record(node: &Node, peer: u64, claimed: &mut Vec<GroupId>, claims: &[Claim]) {
    let current = claims.iter().map(|claim| claim.status.id).collect();
    let mut lost = std::mem::replace(claimed, current);
    lost.retain(|group| !claimed.contains(group));

    for group in claimed.iter().chain(&lost) {
        if let Some(route) = node.possible_routes().get(group.0 as usize) {
            let claim = claims.iter().find(|claim| claim.status.id == route.id());
            route.set_claim(peer, claim.cloned());
        }
    }
}

/// Responds to a peer's poll with the groups that this node leads, as soon as the counter of
/// changes differs from `seen`, or the poll's time is up.
pub(crate) async fn claims(node: &Node, seen: Option<u64>) -> PlacementReply {
    let mut changes = node.claim_changes.subscribe();
    let _ = timeout_at(
        next_tick(POLL_MAX),
        changes.wait_for(|counter| Some(*counter) != seen),
    )
    .await;

    let counter = *changes.borrow();
    let claims = node
        .groups()
        .filter(|group| group.is_leader())
        .map(|group| claim_of(node, &group))
        .collect();
    PlacementReply::Claims { counter, claims }
}

/// The claim of this node to lead `group`.
fn claim_of(node: &Node, group: &Group) -> Claim {
    let mut status = group.status();
    // Raft's metrics can lag behind the leadership for a moment.
    status.leader = Some(node.options().node);
    Claim {
        status,
        revision: *group.view().revision.borrow(),
        kept_bytes: group.view().kept_bytes.load(Ordering::Relaxed),
    }
}

/// Passes the changes of a local replica on to its route, and to the peers' polls. Never ends.
pub(crate) async fn announce(node: Arc<Node>, group: Arc<Group>, route: Arc<Route>) {
    let mut leader = group.leadership().subscribe();
    let mut revision = group.view().revision.subscribe();
    let mut was_leader = false;
    loop {
        route.note_adopted(*revision.borrow_and_update());

        // The peers need to know only of a group that this node leads, or has just lost.
        let is_leader = group.is_leader();
        if was_leader || is_leader {
            node.claim_changes.send_modify(|counter| *counter += 1);
        }
        was_leader = is_leader;

        tokio::select! {
            _ = leader.changed() => {}
            _ = revision.changed() => {}
        }
    }
}

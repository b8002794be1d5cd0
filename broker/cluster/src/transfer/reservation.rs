//! Reserves disk space for a move on the target's nodes, before the source is frozen.
//!
//! A move cannot be undone after the freeze. With its space allocated, it finishes even if events
//! or other programs fill the disk.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::{Feature, GroupId, Query, QueryResponse, Revision, Unavailable};
use millrace_store::log::Reservation;
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::node::Node;
use crate::routing::forward::{self, Reply, Request};

/// Timeout for a member's reply. A slower member is skipped: either the majority does not need it,
/// or the move waits for it anyway.
const REPLY_MAX: Duration = Duration::from_millis(500);

/// How long one request waits for the segments.
const ALLOCATION_MAX: Duration = Duration::from_millis(200);
const POLL: Duration = Duration::from_millis(5);

/// The space for a copy of `bytes`, including the unused ends of segments and the receives and
/// acks that are written between its parts.
pub(crate) fn with_overhead(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 8)
}

/// Reserves the sum of the `footprints` in `home` on the nodes of group `to`.
///
/// # Errors
/// A node lacks the space, or is still allocating it.
pub(crate) async fn make(
    node: &Node,
    home: &Group,
    revision: Revision,
    to: GroupId,
    footprints: impl IntoIterator<Item = Query>,
) -> Result<(), Unavailable> {
    let catalog = node.catalog();
    if !catalog.has(Feature::MoveQueries) {
        return Ok(());
    }

    let mut bytes = 0;
    for query in footprints {
        if let QueryResponse::Footprint(footprint) = home.query(query).await? {
            bytes += with_overhead(footprint.bytes);
        }
    }

    // Only the reachable nodes with a replica of the target are asked.
    let local = node.options().node;
    let mut members = Vec::from_iter(node.membership().members.get().keys().copied());
    members.retain(|member| catalog.layout.assigns(to, *member) != Some(false));
    members.retain(|member| *member == local || node.peers().reaches(*member));

    let deadline = Instant::now() + REPLY_MAX;
    let requests = members.into_iter().map(|member| async move {
        if member == local {
            return grant(node, revision, bytes).await;
        }
        let request = Request::Reserve { revision, bytes };
        match forward::ask(node.peers(), member, &request, Vec::new(), deadline).await {
            Ok((Reply::Unavailable(refusal), _)) => Err(refusal.into()),
            _ => Ok(()),
        }
    });
    join_all(requests).await.into_iter().collect()
}

/// Reserves space on this node.
///
/// # Errors
/// As [`make`].
pub(crate) async fn grant(node: &Node, revision: Revision, bytes: u64) -> Result<(), Unavailable> {
    let deadline = Instant::now() + ALLOCATION_MAX;
    loop {
        match node.log().reserve(revision.0, bytes)? {
            Reservation::Ready => return Ok(()),
            Reservation::Refused => return Err(Unavailable::StorageFull),
            Reservation::Pending if Instant::now() < deadline => sleep(POLL).await,
            Reservation::Pending => {
                let reason = "disk space for the move is being allocated";
                return Err(Unavailable::NotReady(reason.into()));
            }
        }
    }
}

/// Releases the space of moves that have ended, and claims it again after a restart.
pub(crate) async fn maintain(node: Arc<Node>) {
    let mut revisions = node.meta().view().revision.subscribe();
    loop {
        revisions.borrow_and_update();
        let catalog = node.catalog();
        let moves = Vec::from_iter(catalog.moving().map(|(_, moving)| moving));
        let is_open =
            |id| id > catalog.revision.0 || moves.iter().any(|moving| moving.revision.0 == id);

        node.log().retain_reservations(is_open);
        let is_here = |group| catalog.layout.assigns(group, node.options().node) != Some(false);
        for moving in moves
            .iter()
            .filter(|moving| moving.handover_started && is_here(moving.to))
        {
            node.log().reserve_surplus(moving.revision.0);
        }

        // A delayed request can reserve space for a move that has ended.
        let changed = tokio::time::timeout(Duration::from_secs(10), revisions.changed()).await;
        if matches!(changed, Ok(Err(_))) {
            return;
        }
    }
}
